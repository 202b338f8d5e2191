// Package fragmenthint encodes which partitions have the names of a split directory.
package fragmenthint

import (
	"fmt"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/namehash"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// Prefer is the preference (RFC 7240) with which a request by key asks for Header.
	Prefer = "bucketdb-fragments"
	// Header lists the fragments of the key's directory, as INDEX/WAYS=PARTITION,... A directory that is
	// not split has none.
	Header = "Bucketdb-Fragments"
	// maxFragments bounds a hint, since proxies limit the size of headers.
	maxFragments = 256
)

// Fragment is the partition of the names whose hash modulo Ways is Index.
type Fragment struct {
	Index, Ways uint64
	Partition   object.PartitionID
}

// Format returns the value of Header.
func Format(fragments []Fragment) string {
	var texts []string
	for _, f := range fragments[:min(len(fragments), maxFragments)] {
		texts = append(texts, fmt.Sprintf("%d/%d=%d", f.Index, f.Ways, f.Partition))
	}
	return strings.Join(texts, ",")
}

// Parse returns nil if the header is missing or malformed.
func Parse(header string) (fragments []Fragment) {
	for text := range strings.SplitSeq(header, ",") {
		var f Fragment
		if _, err := fmt.Sscanf(text, "%d/%d=%d", &f.Index, &f.Ways, &f.Partition); err != nil || f.Index >= f.Ways || len(fragments) == maxFragments {
			return nil
		}
		fragments = append(fragments, f)
	}
	return fragments
}

// Find returns the partition of a name, if one of the fragments has it.
func Find(fragments []Fragment, name string) (_ object.PartitionID, ok bool) {
	hash := namehash.Of(name)
	for _, f := range fragments {
		if hash%f.Ways == f.Index {
			return f.Partition, true
		}
	}
	return 0, false
}
