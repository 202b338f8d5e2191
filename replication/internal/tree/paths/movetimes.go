package paths

import (
	"context"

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

// lastMove returns when an ancestor of p was last renamed, or 0.
func (res *Resolver) lastMove(ctx context.Context, p *Location) (last int64, err error) {
	for _, s := range p.steps {
		at, ok := res.cachedMoveTime(p.Via.Epoch, s)
		if !ok {
			i, err := res.Coord.GetAttr(ctx, s.Inode)
			if object.IsKind(err, object.KindStale) {
				return 0, txn.Again(err)
			} else if err != nil {
				return 0, err
			}
			at = i.Moved
			res.moveTimes.set(p.Via.Epoch, s.Inode, moveTime{s.Renamed, at})
		}
		last = max(last, at)
	}
	return last, nil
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
