package paths

import (
	"context"
	"math"

	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// want is what find looks for besides the inode's number, where that is to be had
// in one look: where the inode lives in the partition of its name.
type want int

const (
	WantName    want = iota
	wantRecord       // the inode's record
	wantContent      // and the bytes that stand beside it
)

// Found is what a name was found to lead to.
type Found struct {
	Inode object.InodeID
	file  namespace.File // its Inode is nil where there was no look
	moved int64          // see lastMove
}

// Find is what a key names: a file, or under "dir/" an explicit directory.
func (res *Resolver) Find(ctx context.Context, bucket, key string, w want) (s Found, err error) {
	if !res.seesVersions {
		if err := CheckPath(key); err != nil {
			return s, err
		}
	}
	err = res.Coord.Retry(ctx, func() error {
		p, err := res.Locate(ctx, bucket, key)
		if err != nil {
			return err
		}
		s, err = res.named(ctx, &p, w)
		if p.Dir == p.Bucket && p.Found() {
			return err // no directory on the way that could have moved
		}
		if err == nil && w != WantName {
			s.moved, err = res.lastMove(ctx, &p)
		}
		if moved := res.CheckEpoch(ctx, &p); moved != nil {
			return moved
		}
		return err
	})
	return s, err
}

// named is what a place's own name leads to.
func (res *Resolver) named(ctx context.Context, p *Location, w want) (s Found, err error) {
	if !p.Found() {
		return s, types.ErrNoObject()
	}
	if w != WantName && !p.IsDir {
		here, err := res.Coord.CurrentMachine(ctx, p.Dir.Partition())
		if err != nil {
			return s, err
		}
		if here != nil {
			if f, ok := here.File(p.Dir, p.Name); ok && (f.Whole || w == wantRecord) {
				return Found{Inode: f.Inode.ID, file: f}, nil
			}
		}
	}
	e, err := res.Entry(ctx, p.Dir, p.Name, p.IsDir, func(v *namespace.View, e *namespace.Entry) (err error) {
		s = Found{Inode: e.Inode}
		if w != WantName && e.Inode.Partition() == p.Dir.Partition() {
			s.file, err = v.File(p.Dir, e, w == wantContent)
		}
		return err
	})
	if object.IsKind(err, object.KindStale) || err == nil && e == nil {
		return s, types.ErrNoObject()
	}
	return s, err
}

// OpenObject pins the object's current version for reading.
func (res *Resolver) OpenObject(ctx context.Context, bucket, key string) (r *content.Reader, err error) {
	var before gone
	err = res.Coord.Retry(ctx, func() error {
		s, err := res.Find(ctx, bucket, key, wantContent)
		switch {
		case err != nil:
			return err
		case s.file.Whole && s.file.Inode.Type != object.TypeSymlink:
			r = res.Content.InlineReader(s.file.Inode, s.file.Inline)
		default:
			if r, err = res.openNamed(ctx, s.Inode, &before); err == nil {
				if err = res.stillNamed(ctx, bucket, key, &s, r.Inode()); err != nil {
					r.Close()
				}
			}
		}
		if err == nil && r.Inode().Implicit {
			r.Close()
			return types.ErrNoObject()
		}
		if err == nil {
			AdvanceModified(r.Inode(), s.moved)
		}
		return err
	})
	if err != nil {
		return nil, object.WithOp(err, "get", bucket, key)
	}
	return r, nil
}

// stillNamed is nil where a record, of a second look at what was found under a key, is one
// that the key led to: the first look saw it so, or the key leads there after the second, too.
// Else it is an errAgain: the file may have been given another name meanwhile, and then been
// changed under that one, which the key never showed. (A file that came back under its first
// name is taken for one that never left.)
func (res *Resolver) stillNamed(ctx context.Context, bucket, key string, s *Found, rec *object.Inode) error {
	if s.file.Inode != nil && s.file.Inode.Change == rec.Change {
		return nil
	}
	now, err := res.Find(ctx, bucket, key, WantName)
	switch {
	case object.IsKind(err, object.KindNotFound):
		return coord.Again(err)
	case err != nil:
		return err
	case now.Inode != s.Inode:
		return coord.Again(object.Errorf(object.KindConflict, "the object was replaced meanwhile"))
	}
	return nil
}

// openNamed opens an inode that was found under a name a moment ago.
func (res *Resolver) openNamed(ctx context.Context, ino object.InodeID, before *gone) (*content.Reader, error) {
	res.Coord.BetweenReads()
	r, err := res.Content.OpenInodeAt(ctx, ino, 0, math.MaxInt64)
	switch {
	case object.IsKind(err, object.KindStale):
		return nil, before.again(ino, err) // replaced between the two looks
	case err == nil && r.Inode().Nlink == 0:
		r.Close()
		return nil, before.again(ino, types.ErrNoObject()) // replaced: what it was may be going already
	}
	return r, err
}

// Stat describes an object. Explicit directories answer under "dir/".
//
// With the token of a change that is about to follow (a PATCH by path looks its
// inode up first) and may have been sent before, it is the object that the
// earlier attempt changed, whatever the key leads to by now.
func (res *Resolver) Stat(ctx context.Context, mut coord.Mutation, bucket, key string) (types.Object, error) {
	r, err := res.Coord.StoredResult(ctx, mut)
	if err == nil && (r == nil || r.Inode == nil && !r.Failed) {
		var rec *object.Inode
		if rec, err = res.StatKey(ctx, bucket, key); err == nil {
			return types.Object{Bucket: bucket, Key: key, Inode: rec}, nil
		}
		r, err = res.Coord.OrStoredResult(ctx, mut, err) // it may have come through meanwhile
	} else if err == nil {
		err = r.Err()
	}
	if err != nil || r.Inode == nil {
		return types.Object{}, object.WithOp(err, "stat", bucket, key)
	}
	return types.Object{Bucket: bucket, Key: key, Inode: r.Inode}, nil
}

func (res *Resolver) StatKey(ctx context.Context, bucket, key string) (rec *object.Inode, err error) {
	var before gone
	err = res.Coord.Retry(ctx, func() error {
		s, err := res.Find(ctx, bucket, key, wantRecord)
		if err != nil {
			return err
		}
		if rec = s.file.Inode; rec == nil {
			res.Coord.BetweenReads()
			if rec, err = res.Coord.GetAttr(ctx, s.Inode); err == nil {
				err = res.stillNamed(ctx, bucket, key, &s, rec)
			}
		}
		if object.IsKind(err, object.KindStale) {
			return before.again(s.Inode, err)
		}
		if err == nil && rec.Implicit {
			return types.ErrNoObject()
		}
		if err == nil {
			AdvanceModified(rec, s.moved)
		}
		return err
	})
	return rec, err
}
