package paths

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Renaming a directory changes the content of all keys below it without touching their inodes. The
// directory records the time instead, and reads by key report no earlier Last-Modified.

// moveTime is a directory's Inode.Moved, as read while its name had this Entry.Renamed.
type moveTime struct {
	renamed uint64
	at      int64
}

// Moves has the two latest times at which directories of a path were renamed; 0 stands for none.
type Moves struct{ last, previous int64 }

// Last returns the latest.
func (m Moves) Last() int64 { return m.last }

// With returns the Moves of a path with a further directory, which was last renamed at a time.
func (m Moves) With(at int64) Moves {
	if at > m.last {
		return Moves{at, m.last}
	}
	if at < m.last {
		m.previous = max(m.previous, at)
	}
	return m
}

// firstLocalEpoch is the rename epoch of a cluster that has made no rename under the record.
const firstLocalEpoch = namespace.LocalEpoch + 2

// cachedMoveTime returns when a directory was last renamed, if that needs no read.
func (res *Resolver) cachedMoveTime(epoch uint64, s step) (at int64, ok bool) {
	if s.Renamed == 0 && (epoch <= 1 || epoch == firstLocalEpoch) {
		return 0, true
	}
	t, ok := res.moveTimes.get(epoch, s.Inode)
	return t.at, ok && t.renamed == s.Renamed
}

// movesAbove returns when the ancestors of p were last renamed.
func (res *Resolver) movesAbove(ctx context.Context, p *Location) (moves Moves, err error) {
	for _, s := range p.steps {
		at, ok := res.cachedMoveTime(p.Via.Epoch, s)
		if !ok {
			i, err := res.Coord.GetAttr(ctx, s.Inode)
			if object.IsKind(err, object.KindStale) {
				return Moves{}, txn.Again(err)
			} else if err != nil {
				return Moves{}, err
			}
			at = i.Moved
			res.moveTimes.set(p.Via.Epoch, s.Inode, moveTime{s.Renamed, at})
		}
		moves = moves.With(at)
	}
	return moves, nil
}

// maxMoveAhead is how far the stamp of a rename may be ahead of a node's date, if both are right.
const maxMoveAhead = 10 * time.Minute

// ApplyMoves is AdvanceModified for a live bucket. A directory that was renamed under a wrong date has a
// stamp in the future. Until that date comes, it would misdate even the files that are written later, so
// that sync tools skip their changes. So only lifecycle rules count from such a stamp.
func (res *Resolver) ApplyMoves(i *object.Inode, m Moves) {
	if m.last == 0 {
		return
	}
	horizon, modified := res.Cluster.Now().Add(maxMoveAhead).UnixNano(), i.Modified
	AdvanceModified(i, m.last)
	if m.last > horizon {
		i.Modified = modified
		if m.previous <= horizon {
			AdvanceModified(i, m.previous)
		}
	}
}

// AdvanceModified raises Last-Modified in the caller's copy of an inode to a rename time. A file
// also gets it as Moved, from which lifecycle rules count, because an import can choose Last-Modified.
func AdvanceModified(i *object.Inode, at int64) {
	if at != 0 {
		i.Modified = max(i.Modified, at)
	}
	if !i.IsDir() && at > i.Moved {
		i.Moved = at
	}
}
