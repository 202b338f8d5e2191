package dentries

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the coordinator's part of "Names in use" in ../DESIGN.md.

// SparesFiles reports whether the directories that a change by key creates must pass CheckBeside.
func (ed *Editor) SparesFiles(ctx context.Context, mut txn.Mutation) bool {
	return !mut.AllowsPairs && !mut.InVersions && !txn.IsMirror(ctx) && ed.Coord.Cluster.Uses(formats.Rules25)
}

// CheckBeside refuses a directory that would take a file's name on the mounts, unless that file is a plain
// object. Its verdict depends on nothing that can change.
func (ed *Editor) CheckBeside(ctx context.Context, id object.InodeID, name string) error {
	file, err := ed.hinted(ctx, id)
	var what string
	switch {
	case err != nil || file == nil: // the name is gone too, or dangles
		return err
	case file.Type == object.TypeSymlink:
		what = "a symbolic link"
	case file.ByMount || file.Type != object.TypeRegular:
		what = "a file that was made on a mount"
	default:
		return nil
	}
	return object.Errorf(object.KindNotDirectory, "%q is %s, which a directory of that name would hide: use another key, or delete it first", name, what)
}

// Keep makes a directory explicit, so that it outlasts its last entry. It changes nothing else.
func (ed *Editor) Keep(ctx context.Context, id object.InodeID) error {
	dir, err := ed.Coord.GetAttr(ctx, id)
	switch {
	case err != nil:
		return err
	case !dir.IsDir() || dir.Fragment != nil:
		return object.Errorf(object.KindNotDirectory, "inode %s is not a directory", id)
	case !dir.Implicit:
		return nil
	}
	switch hidden, err := ed.Paths.HoldsVersions(ctx, dir); {
	case err != nil:
		return err
	case hidden:
		return object.Errorf(object.KindInvalid, "inode %s is a directory of noncurrent versions, which ends with the last of them", id)
	}
	// The condition fails if it has become explicit, with a Last-Modified that must stay.
	keep := &namespace.SetAttr{Inode: id, Explicit: true, KeepCtime: true, Cond: namespace.Cond{NoneMatch: []string{"*"}}}
	_, err = ed.Coord.Apply(ctx, id.Partition(), &namespace.Command{SetAttr: keep})
	if object.IsKind(err, object.KindPrecondition) {
		return nil
	}
	return err
}
