package mirror

import (
	"cmp"
	"context"
	"strconv"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file finds files in a target's stash. A file with as many links as it can have has no name there,
// but a reference: a symbolic link to its inode ID.

func referenceName(stashed object.InodeID) string { return "reference-" + stashed.String() }

// linkStashed gives an operation's file in the stash a name, and returns the file.
func (a *applier) linkStashed(ctx context.Context, o *op, dir object.InodeID, name string) (object.InodeID, error) {
	stash, err := a.dir(ctx, a.stash+"/")
	if err != nil {
		return 0, err
	}
	file, err := a.stashed(ctx, stash, o)
	if err != nil {
		return 0, err
	}
	if err = a.link(ctx, file, dir, name); !object.IsKind(err, object.KindTooManyLinks) {
		return file, err
	}
	if err = a.refer(ctx, stash, o.Stashed, file); err == nil {
		err = a.unlink(ctx, stash, o.Stashed.String())
	}
	if err == nil {
		err = a.link(ctx, file, dir, name)
	}
	return file, err
}

// stashed returns an operation's file in the stash.
func (a *applier) stashed(ctx context.Context, stash object.InodeID, o *op) (object.InodeID, error) {
	file, err := a.lookup(ctx, stash, o.Stashed.String())
	if object.IsKind(err, object.KindCorrupt) {
		file, err = a.referred(ctx, stash, o.Stashed)
	}
	if o.Open != openLinked || !object.IsKind(err, object.KindCorrupt) {
		return file, err
	}
	if file, err = a.put(ctx, stash, o.Stashed.String(), o, nil); object.IsKind(err, object.KindExists) { // for another of its names
		return a.lookup(ctx, stash, o.Stashed.String())
	}
	return file, err
}

// refer stores a reference to a file.
func (a *applier) refer(ctx context.Context, stash, stashed, file object.InodeID) error {
	id := strconv.FormatUint(uint64(file), 10)
	_, err := a.put(ctx, stash, referenceName(stashed), &op{Attr: &attributes{Type: object.TypeSymlink, Target: id, Size: int64(len(id))}}, nil)
	return err
}

// referred returns the file of a reference, and fails as lookup does if there is none.
func (a *applier) referred(ctx context.Context, stash, stashed object.InodeID) (object.InodeID, error) {
	reference, err := a.lookup(ctx, stash, referenceName(stashed))
	if err != nil {
		return 0, err
	}
	n, err := a.Coord.GetAttr(ctx, reference)
	if err != nil {
		return 0, err
	}
	id, err := strconv.ParseUint(n.Target, 10, 64)
	if err == nil {
		n, err = a.Coord.GetAttr(ctx, object.InodeID(id))
	}
	if err != nil || !n.IsIn(a.m.Bucket) { // a source can write into the stash
		return 0, cmp.Or(err, badMessage("the stash refers to a file of another bucket"))
	}
	if namespace.IsOnlyVersion(n) {
		return 0, badMessage("the stash refers to a noncurrent version")
	}
	return n.ID, nil
}
