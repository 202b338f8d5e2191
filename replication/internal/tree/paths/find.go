package paths

import (
	"context"
	"math"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// want selects what Find reads besides the inode ID. It applies only if the inode is in the same
// partition as its name, so that one view shows both.
type want int

const (
	WantName    want = iota
	wantRecord       // the inode's record
	wantContent      // the record and its inline data
)

// Found is the result of Find.
type Found struct {
	Inode object.InodeID
	file  namespace.File // file.Inode is nil if it was not read
	moves Moves
}

// Find resolves a key to a file, or a key that ends in "/" to a directory.
func (res *Resolver) Find(ctx context.Context, bucket, key string, w want) (found Found, err error) {
	if !res.seesVersions {
		if err := CheckPath(key); err != nil {
			return found, err
		}
	}
	switch found, ok := res.findInCachedDir(ctx, bucket, key, w); {
	case ok && found.Inode == 0:
		return Found{}, types.ErrNoObject()
	case ok:
		return found, nil
	}
	settled := res.pathCacheEpoch()
	if found, ok := res.findSpeculatively(ctx, bucket, key, w, settled); ok {
		return found, nil
	}
	var p Location
	err = res.Coord.Retry(ctx, func() (err error) {
		if p, err = res.Locate(ctx, bucket, key); err != nil {
			p = Location{} // not to be cached
			return err
		}
		found, err = res.findAt(ctx, &p, w)
		if len(p.steps) == 0 && p.Found() {
			return err // the path has no directory that could have moved
		}
		if err == nil && w != WantName {
			found.moves, err = res.movesAbove(ctx, &p)
		}
		if moved := res.recheckAfterRead(ctx, &p, settled); moved != nil {
			return moved
		}
		return err
	})
	if err == nil && w != WantName {
		res.cacheDir(bucket, &p, found.moves, settled)
	} else if object.IsKind(err, object.KindNotFound) && p.Found() && settled != 0 {
		if moves, err := res.movesAbove(ctx, &p); err == nil {
			res.cacheDir(bucket, &p, moves, settled)
		}
	}
	return found, err
}

// recheckAfterRead is Recheck. If the directory of p can be cached, it also guards the path.
func (res *Resolver) recheckAfterRead(ctx context.Context, p *Location, settled uint64) error {
	if p.Found() && p.Via.Epoch == settled && needsGuard(settled, p.steps) {
		return path{res, p.steps}.checkAfterRead(ctx, res.Coord.FragmentOf(p.Dir, p.Name).Partition())
	}
	return res.Recheck(ctx, p)
}

// findAt looks up the last component of a location.
func (res *Resolver) findAt(ctx context.Context, p *Location, w want) (found Found, err error) {
	if !p.Found() {
		return found, types.ErrNoObject()
	}
	if w != WantName && !p.IsDir {
		local, err := res.Coord.CurrentMachine(ctx, p.Dir.Partition())
		if err != nil {
			return found, err
		}
		if local != nil {
			if f, ok := local.File(p.Dir, p.Name); ok && (f.Whole || w == wantRecord) {
				return Found{Inode: f.Inode.ID, file: f}, nil
			}
		}
	}
	e, err := res.Entry(ctx, p.Dir, p.Name, p.IsDir, func(v *namespace.View, dir object.InodeID, e *namespace.Entry) (err error) {
		found = Found{Inode: e.Inode}
		if w != WantName && e.Inode.Partition() == dir.Partition() {
			if found.file, err = v.File(dir, e, w == wantContent); found.file.Claimed {
				found.file = namespace.File{} // the caller reads it by its ID, which checks the claim
			}
		}
		return err
	})
	if object.IsKind(err, object.KindStale) || err == nil && e == nil {
		return found, types.ErrNoObject()
	}
	return found, err
}

// OpenObject pins the object's current version for reading.
func (res *Resolver) OpenObject(ctx context.Context, bucket, key string) (r *content.Reader, err error) {
	var dangling danglingDetector
	var claims txn.Claims
	err = res.Coord.Retry(ctx, func() error {
		found, err := res.Find(ctx, bucket, key, wantContent)
		switch {
		case err != nil:
			return err
		case found.file.Whole && found.file.Inode.Type != object.TypeSymlink:
			r = res.Content.InlineReader(found.file.Inode, found.file.Inline)
		default:
			if r, err = res.openFound(ctx, found.Inode, &dangling, &claims); err == nil {
				if err = res.checkStillNamed(ctx, bucket, key, &found, r.Inode()); err != nil {
					r.Close()
				}
			}
		}
		if err == nil && r.Inode().Implicit {
			r.Close()
			return types.ErrNoObject()
		}
		if err == nil {
			res.ApplyMoves(r.Inode(), found.moves)
		}
		return err
	})
	if err != nil {
		return nil, object.WithOp(err, "get", bucket, key)
	}
	return r, nil
}

// checkStillNamed verifies that rec, read after Find returned s, is a state that the key showed:
// either rec is unchanged since Find, or the key still names the inode. Otherwise it returns
// txn.ErrAgain, because the file may have been renamed and then changed under its new name. A
// file that was renamed away and back counts as never renamed.
func (res *Resolver) checkStillNamed(ctx context.Context, bucket, key string, found *Found, rec *object.Inode) error {
	if found.file.Inode != nil && found.file.Inode.Change == rec.Change {
		return nil
	}
	now, err := res.Find(ctx, bucket, key, WantName)
	switch {
	case object.IsKind(err, object.KindNotFound):
		return txn.Again(err)
	case err != nil:
		return err
	case now.Inode != found.Inode:
		return txn.Again(object.Errorf(object.KindConflict, "the object was replaced concurrently"))
	}
	return nil
}

// openFound opens an inode that Find has just returned.
func (res *Resolver) openFound(ctx context.Context, ino object.InodeID, dangling *danglingDetector, claims *txn.Claims) (*content.Reader, error) {
	res.Coord.BetweenReads()
	r, err := res.Content.OpenNoting(ctx, claims, ino, 0, math.MaxInt64)
	if err == nil {
		if err := res.endClaims(ctx, claims); err != nil {
			r.Close()
			return nil, err
		}
	}
	switch {
	case object.IsKind(err, object.KindStale):
		return nil, dangling.again(ino, err) // replaced between the two reads
	case err == nil && r.Inode().Nlink == 0:
		r.Close()
		return nil, dangling.again(ino, types.ErrNoObject()) // replaced, and may be being reclaimed
	}
	return r, err
}

// Stat describes an object, or an explicit directory if the key ends in "/".
//
// A PATCH by path calls Stat with the token of the mutation that follows. If an earlier attempt
// used that token, Stat returns the object that it changed, whatever the key names now.
func (res *Resolver) Stat(ctx context.Context, mut txn.Mutation, bucket, key string) (types.Object, error) {
	r, err := res.Coord.StoredResult(ctx, mut)
	if err == nil && (r == nil || r.Inode == nil && !r.Failed) {
		var rec *object.Inode
		if rec, err = res.StatKey(ctx, bucket, key); err == nil {
			return types.Object{Bucket: bucket, Key: key, Inode: rec}, nil
		}
		r, err = res.Coord.Refuse(ctx, mut, err) // an earlier attempt may have just committed
	} else if err == nil {
		err = r.Err()
	}
	if err != nil || r.Inode == nil {
		return types.Object{}, object.WithOp(err, "stat", bucket, key)
	}
	return types.Object{Bucket: bucket, Key: key, Inode: r.Inode}, nil
}

// StatKey returns the inode of the object under a key.
func (res *Resolver) StatKey(ctx context.Context, bucket, key string) (rec *object.Inode, err error) {
	var dangling danglingDetector
	var claims txn.Claims
	err = res.Coord.Retry(ctx, func() error {
		found, err := res.Find(ctx, bucket, key, wantRecord)
		if err != nil {
			return err
		}
		if rec = found.file.Inode; rec == nil {
			res.Coord.BetweenReads()
			if rec, err = res.Coord.GetAttrNoting(ctx, &claims, found.Inode); err == nil {
				err = res.endClaims(ctx, &claims)
			}
			if err == nil {
				err = res.checkStillNamed(ctx, bucket, key, &found, rec)
			}
		}
		if object.IsKind(err, object.KindStale) {
			return dangling.again(found.Inode, err)
		}
		if err == nil && rec.Implicit {
			return types.ErrNoObject()
		}
		if err == nil {
			res.ApplyMoves(rec, found.moves)
		}
		return err
	})
	return rec, err
}
