package paths

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Lookup returns the inode under a name, preferring a directory to a file of the same name. It
// returns KindNotFound if there is none, and KindStale if dir was deleted. For a dangling name it
// returns a record with only an ID and a type, because the kernel must look a name up to remove it.
func (res *Resolver) Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	var (
		ino      *object.Inode
		dangling danglingDetector
		claims   txn.Claims
	)
	err := res.Coord.Retry(ctx, func() error {
		_, file, sub, err := res.MountEntry(ctx, dir, name)
		if err != nil {
			return err
		}
		e := sub
		if e == nil {
			e = file
		}
		if e == nil {
			return object.Errorf(object.KindNotFound, "no such file or directory")
		}
		ino, err = res.Coord.GetAttrNoting(ctx, &claims, e.Inode)
		if err := res.endClaims(ctx, &claims); err != nil {
			return err
		}
		if object.IsKind(err, object.KindStale) || err == nil && ino.Nlink == 0 {
			err = dangling.again(e.Inode, types.ErrNoObject()) // unlinked between the two reads
		}
		if object.IsKind(err, object.KindCorrupt) && dangling.ino == e.Inode {
			ino, err = &object.Inode{ID: e.Inode, Type: e.Type}, nil
		}
		return err
	})
	return ino, err
}

// RejectDangling passes on a result of Lookup, turning a dangling name into KindCorrupt.
func RejectDangling(ino *object.Inode, err error) (*object.Inode, error) {
	if err == nil && ino.Nlink == 0 {
		return nil, ErrDangling(ino.ID)
	}
	return ino, err
}

// Resolve returns the inode at a path in a bucket; "" is the root. It does not follow symlinks.
func (res *Resolver) Resolve(ctx context.Context, bucket, path string) (*object.Inode, error) {
	p, err := res.Locate(ctx, bucket, path)
	if err != nil {
		return nil, err
	}
	if !p.Found() {
		return nil, object.Errorf(object.KindNotFound, "no such file or directory")
	}
	if p.Name == "" {
		return res.Coord.GetAttrForClient(ctx, p.Parent)
	}
	return RejectDangling(res.Lookup(ctx, p.Parent, p.Name))
}
