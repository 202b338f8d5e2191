package meta

import (
	"errors"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ErrDamaged is in the chain of every error that damage to a database causes.
var ErrDamaged = errors.New("the metadata store is damaged")

func damaged(cause error) error {
	if errors.Is(cause, ErrDamaged) {
		return cause
	}
	return object.Errorf(object.KindCorrupt, "%w: %w", ErrDamaged, cause)
}

// health is what is known to be wrong with a database. Damage never ends while it is open.
type health struct {
	// flaw is the first damage that was found. Reads still either fail or are right.
	flaw atomic.Pointer[error]
	// fatal is the first damage that could make a read wrong. All calls fail from then on.
	fatal atomic.Pointer[error]
	// onDamage, unless nil, is called with the first damage.
	onDamage func(error)
}

// noteFlaw records damage that every read detects, and returns it as a KindCorrupt error.
func (h *health) noteFlaw(cause error) error {
	err := damaged(cause)
	if h.flaw.CompareAndSwap(nil, &err) && h.onDamage != nil {
		h.onDamage(err)
	}
	return err
}

// noteFatal records damage that can hide keys, and returns it as a KindCorrupt error.
func (h *health) noteFatal(cause error) error {
	err := damaged(cause)
	h.fatal.CompareAndSwap(nil, &err)
	return h.noteFlaw(err)
}

func (h *health) damage() error     { return stored(&h.flaw) }
func (h *health) unreadable() error { return stored(&h.fatal) }

func stored(p *atomic.Pointer[error]) error {
	if err := p.Load(); err != nil {
		return *err
	}
	return nil
}

// Damage returns a KindCorrupt error once the database is known to be damaged, and nil before.
func (db *DB) Damage() error { return db.lines.damage() }

// Damage is that of the partition's database.
func (p *Partition) Damage() error { return p.db.Damage() }

// Unreadable returns the damage for which the partition's database refuses all calls, or nil.
func (p *Partition) Unreadable() error { return p.db.lines.unreadable() }

// ReportDamage records that the partition's database lacks commits that were durable.
func (p *Partition) ReportDamage(cause error) { _ = p.db.lines.noteFlaw(cause) }
