package paths

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Renaming a directory puts other content under all keys below it, without touching their inodes. The
// directory records the time instead, and reads by key report no earlier Last-Modified than that.

// lastMove is when a directory above a place was last renamed, or 0.
func (res *Resolver) lastMove(ctx context.Context, p *Location) (last int64, err error) {
	if p.Epoch <= 1 { // no directory ever was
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

// AdvanceModified advances the Last-Modified of the caller's copy of a record to a rename above it.
func AdvanceModified(i *object.Inode, at int64) {
	if at != 0 {
		i.Modified = max(i.Modified, at)
	}
}
