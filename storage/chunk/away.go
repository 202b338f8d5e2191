package chunk

import (
	"errors"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ErrDiskAway is wrapped in the KindUnavailable error that replaces KindNotFound while a disk that
// may have the chunk cannot be searched.
var ErrDiskAway = errors.New("a disk of the node is missing or has failed, and may have the data: " +
	"bring it back, or give it up with 'bucketdb disk remove'")

// SetAway says whether a disk that may return with its chunks is not attached. Set it before such a
// disk is detached, and clear it after all are attached.
func (s *Store) SetAway(away bool) {
	if s.away.Swap(away) != away {
		s.gaps.Add(1)
	}
}

// Search is a period in which a caller looks for chunks, as with Has or Each.
type Search struct {
	store *Store
	gaps  uint64
	away  bool
}

// BeginSearch must precede the lookups and listings from which a caller concludes that a chunk is absent.
func (s *Store) BeginSearch() Search { return Search{s, s.gaps.Load(), s.away.Load()} }

// Incomplete returns ErrDiskAway if a disk may have been left out since the search began.
func (q Search) Incomplete() error {
	s := q.store
	hung := slices.ContainsFunc(s.disks(), func(d *disk) bool { return isClosed(d.watchdog.hung) })
	if hung || q.away || s.away.Load() || s.gaps.Load() != q.gaps {
		return &object.Error{Kind: object.KindUnavailable, Err: ErrDiskAway}
	}
	return nil
}

// omit is absorb for a listing, which is then incomplete.
func (s *Store) omit(d *disk, err error) bool {
	if !s.absorb(d, err) {
		return false
	}
	s.gaps.Add(1)
	return true
}
