package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// readFiles reads the files that lose their names in a step, and evaluates its conditions. The entry
// does that again; failing early leaves no version directory behind.
func (r *resolver) readFiles(ctx context.Context, s *stepPlan) (err error) {
	if s.Vacant != nil {
		return nil
	}
	for i := range s.names {
		switch n := &s.names[i]; {
		case !n.losesFile():
		case r.Logged:
			n.file, n.named, err = r.fileAtInRun(ctx, n.at)
		case r.bulk:
			n.file, n.named, err = r.fileAtInBulk(ctx, n.at)
		default:
			n.file, n.named, err = r.Paths.FileAt(ctx, &paths.Location{Via: s.via(), Dir: n.at.Dir, Name: n.at.Name})
		}
		if err != nil {
			return err
		}
	}
	n := &s.names[len(s.names)-1] // for a Move, the source
	if s.Named != nil {
		if err := r.checkNamed(s, n); err != nil {
			return err
		}
	}
	switch dangling := n.file == nil && n.named != 0; {
	case s.Revise != nil && s.Revise.Required && n.named != s.Revise.Inode:
		return errVersionsChanged()
	case s.Revise != nil:
		if n.file != nil && (n.named != s.Revise.Inode || s.Revise.UnlessEmpty && n.file.Size == 0) {
			n.file = nil
		}
		return nil
	case s.Move != nil && r.Logged && s.names[0].named != s.replaced():
		return object.Errorf(object.KindConflict, "another client has changed the name %q since the call was queued", s.Move.NewName)
	case s.Move != nil:
		return s.pairFiles()
	case s.Put != nil && dangling && !s.Put.Cond.Empty():
		return object.Errorf(object.KindCorrupt, "the key refers to a missing inode: overwrite the object unconditionally")
	case s.Put != nil:
		return s.Put.Cond.Check(n.file)
	case dangling && !s.Unlink.Cond.Empty():
		return paths.ErrDangling(n.named)
	}
	if err := s.Unlink.Cond.Check(n.file); err != nil || n.named != 0 {
		return err
	}
	return r.refuseUnlink(ctx, s.Unlink)
}

// checkNamed evaluates the conditions under which a mount has queued a call.
func (r *resolver) checkNamed(s *stepPlan, n *namePlan) error {
	switch {
	case n.named == 0:
		return object.Errorf(object.KindNotFound, "another client has removed %q", n.at.Name)
	case n.named != s.Named.Inode:
		return object.Errorf(object.KindConflict, "another client has replaced %q", n.at.Name)
	case s.Seen != nil && n.file != nil && !r.changed[n.named]:
		return s.Seen.Check(n.file)
	}
	return nil
}

// pairFiles makes the file that leaves one name of a Move the one that arrives at the other.
func (s *stepPlan) pairFiles() error {
	to, from := &s.names[0], &s.names[1]
	for _, pair := range [...][2]*namePlan{{from, to}, {to, from}} {
		switch leaves, arrives := pair[0], pair[1]; {
		case arrives.arrival != moved || leaves.wasDir:
		case leaves.named != arrives.incoming.ID:
			return txn.Again(object.Errorf(object.KindConflict, "the name was changed concurrently"))
		case leaves.file != nil:
			arrives.incoming = leaves.file
		}
	}
	from.crosses = from.location == nil || to.location == nil || from.location.Bucket != to.location.Bucket
	if from.displaces = to.named != 0; from.displaces && (s.Move.NoReplace || to.named == from.named) {
		to.versioning, from.versioning = nil, nil // the commit refuses it, or does nothing
	}
	return nil
}

// refuseUnlink returns the error for the unlink of a name that had no file. An entry would remove a file
// that appears meanwhile, without saving it.
func (r *resolver) refuseUnlink(ctx context.Context, un *namespace.Unlink) error {
	if !un.Mount {
		return types.ErrNoObject()
	}
	switch file, sub, err := r.Paths.Entries(ctx, un.Dir, un.Name); {
	case err != nil:
		return err
	case file != nil:
		return txn.Again(object.Errorf(object.KindConflict, "the name was created concurrently"))
	case sub != nil:
		return object.Errorf(object.KindIsDirectory, "it is a directory")
	}
	return object.Errorf(object.KindNotFound, "no such name")
}

// fileAtInBulk is paths.Resolver.FileAt after the unlinks so far.
func (r *resolver) fileAtInBulk(ctx context.Context, at object.Spot) (*object.Inode, object.InodeID, error) {
	if _, removed := r.files[at]; removed {
		return nil, 0, nil
	}
	v, err := r.view(ctx, at.Dir.Partition())
	if err != nil {
		return nil, 0, err
	}
	e, err := v.LookupOne(at.Dir, at.Name, false)
	switch {
	case r.Coord.Redirected(err):
		return nil, 0, txn.Again(err)
	case err != nil || e == nil:
		return nil, 0, err
	case e.Inode.Partition() != r.partition:
		return nil, 0, object.Errorf(object.KindConflict, "another client has replaced %q", at.Name)
	}
	if v, err = r.view(ctx, r.partition); err != nil {
		return nil, 0, err
	}
	file, err := v.Inode(e.Inode)
	if err != nil {
		return nil, e.Inode, types.IgnoreStale(err)
	}
	if file = new(*file); r.changed[file.ID] {
		file.Modified = r.now
	}
	return file, e.Inode, nil
}
