package copies

import "github.com/skshohagmiah/bucketdb/internal/pace"

// Pacer holds the repairs that share it to one rate. It is safe for concurrent use.
type Pacer = pace.Pacer

// NewPacer returns a Pacer for a positive rate in bytes per second.
func NewPacer(rate int64) *Pacer { return pace.New(rate, 0) }
