package paths

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Renaming a directory changes the content of all keys below it without touching their inodes. The
// directory records the time instead, and reads by key report no earlier Last-Modified.

// lastMove returns when an ancestor of p was last renamed, or 0.
func (res *Resolver) lastMove(ctx context.Context, p *Location) (last int64, err error) {
	if p.Epoch <= 1 { // no directory was ever renamed
		return 0, nil
	}
	for dir, c := p.Dir, p.Ancestors; c != nil; dir, c = c.Parent, c.Up {
		at, ok := res.moveTimes.get(p.Epoch, dir)
		if !ok {
			i, err := res.Coord.GetAttr(ctx, dir)
			if object.IsKind(err, object.KindStale) {
				return 0, coord.Again(err)
			} else if err != nil {
				return 0, err
			}
			at = i.Moved
			res.moveTimes.set(p.Epoch, dir, at)
		}
		last = max(last, at)
	}
	return last, nil
}

// AdvanceModified raises Last-Modified in the caller's copy of an inode to a rename time.
func AdvanceModified(i *object.Inode, at int64) {
	if at != 0 {
		i.Modified = max(i.Modified, at)
	}
}
