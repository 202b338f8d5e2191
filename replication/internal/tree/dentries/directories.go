// Package dentries creates and removes names, with one log entry within a partition and a two-phase
// commit across partitions. Objects, files, versions and renames are built on it.
package dentries

import (
	"cmp"
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Editor is safe for concurrent use.
type Editor struct {
	Coord *txn.Coordinator
	Paths *paths.Resolver
	Quota *quota.Enforcer
}

// NewInode returns the record of a new inode, which is created at a time.
func NewInode(t object.FileType, node types.NewNode, at time.Time) object.Inode {
	now := at.UnixNano()
	i := object.Inode{Type: t, Mode: node.Mode & 0o7777, UID: node.UID, GID: node.GID, Rdev: node.Rdev, Target: node.Target,
		Xattrs: node.Xattrs, ETagValue: node.ETag, Atime: now, Mtime: now, Ctime: now, Btime: now}
	if t == object.TypeSymlink {
		i.Mode, i.Size = 0o777, int64(len(node.Target))
	}
	return i
}

// ReplayedDir returns the directory that an earlier attempt with the same token created. If it has
// since been removed, ReplayedDir returns it as requested, because the mkdir did succeed.
func (ed *Editor) ReplayedDir(ctx context.Context, r *namespace.Result, requested object.Inode) (*object.Inode, error) {
	ino, err := ed.Coord.GetAttr(ctx, r.Made)
	if object.IsKind(err, object.KindStale) {
		requested.ID = r.Made
		return &requested, nil
	}
	return ino, err
}

// RemoveDir removes an empty directory and its name in one transaction. With ByName it returns ErrAgain
// if another directory has taken the name.
func (ed *Editor) RemoveDir(ctx context.Context, mut txn.Mutation, op namespace.DropDentry, via txn.Resolution) (*namespace.Result, error) {
	dir, ino := ed.Coord.FragmentOf(op.Dir, op.Name), op.Inode
	op.Dir = dir
	drop := txn.Transaction{
		Operations: []txn.Operation{{Partition: ino.Partition(), Do: namespace.Half{Dead: &namespace.Dead{Dir: ino}}}},
		Decider:    dir.Partition(),
		Via:        via,
		Decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{DropDentry: new(op)}
		},
	}
	r, err := ed.Coord.Transact(ctx, mut, drop)
	if !object.IsKind(err, object.KindStale) {
		return r, err
	}
	if deleted, gerr := ed.Coord.IsGone(ctx, ino); gerr != nil || !deleted {
		return r, err
	}
	// Either a concurrent operation removed the name too, or the name is dangling. Then there is no
	// inode to mark dead, and the name alone is dropped.
	drop.Operations = []txn.Operation{{Partition: dir.Partition(), Do: namespace.Half{Refs: &namespace.Refs{}}}}
	return ed.Coord.Transact(ctx, mut, drop)
}

// inheritOwner gives an implicit directory the owner, the group and the default ACL of its parent.
func (ed *Editor) inheritOwner(ctx context.Context, dir *object.Inode) error {
	parent, err := ed.Coord.GetAttr(ctx, dir.Parent)
	if err == nil {
		namespace.InheritOwner(dir, parent)
	}
	return types.IgnoreStale(err) // the mkdir itself then fails
}

// MakeMissing creates the implicit directories in p.Missing and updates p. The deepest goes in
// partition last, so that it owns the chunks that were uploaded for it.
func (ed *Editor) MakeMissing(ctx context.Context, mut txn.Mutation, p *paths.Location, last object.PartitionID) error {
	began := time.Now()
	for len(p.Missing) > 0 {
		part := ed.Coord.RandomPartition()
		if len(p.Missing) == 1 {
			part = last
		}
		name := p.Missing[0]
		now := ed.Coord.Cluster.Now().UnixNano()
		node := object.Inode{Type: object.TypeDirectory, Mode: 0o755, Implicit: true, Parent: p.Parent,
			Atime: now, Mtime: now, Ctime: now, Btime: now}
		resolver := ed.Paths
		if mut.InVersions {
			resolver = resolver.WithVersions()
		} else if err := ed.inheritOwner(ctx, &node); err != nil {
			return err
		}
		// A side step must not consume the client's token. So no layer below repeats it if its leader stops.
		put := namespace.PutDentry{Dir: p.Parent, Name: name, SparesFile: ed.SparesFiles(ctx, mut)}
		made, err := ed.makeDir(ctx, mut.Auxiliary(), put, node, part, p.Via)
		if object.IsKind(err, object.KindTimeout) && time.Since(began) < ed.Coord.Timeout() && ctx.Err() == nil {
			made, err = ed.makeDir(ctx, mut.Auxiliary(), put, node, part, p.Via)
		}
		if err == nil {
			resolver.EnterNew(p, made.ID)
			continue
		}
		if !object.IsKind(err, object.KindExists) {
			return err
		}
		if exists, err := resolver.Enter(ctx, p); !exists {
			return cmp.Or(err, txn.Again(object.Errorf(object.KindConflict, "a directory was removed concurrently")))
		}
	}
	return nil
}

// WithParents calls MakeMissing and then op. If either fails, it prunes the new directories.
func (ed *Editor) WithParents(
	ctx context.Context, mut txn.Mutation, p *paths.Location, last object.PartitionID, op func() (*namespace.Result, error),
) (*namespace.Result, error) {
	found := p.Found()
	err := ed.MakeMissing(ctx, mut, p, last)
	var r *namespace.Result
	if err == nil {
		r, err = op()
	}
	if r == nil {
		err = ed.Paths.ConfirmRefusal(ctx, p, err)
	}
	if err != nil && !found {
		ed.PruneImplicit(p)
	}
	return r, err
}

// PruneImplicit removes the empty implicit directories of p, deepest first.
func (ed *Editor) PruneImplicit(p *paths.Location) { ed.Coord.Prune(p.Parent, p.Ancestors) }

// Beside stands for the partition of a new directory's name. No data partition has this ID.
const Beside object.PartitionID = 0

// MakeDir creates a directory in partition part: it prepares the inode, and commits with the dentry. If part
// is Beside, one entry does both.
func (ed *Editor) MakeDir(
	ctx context.Context, mut txn.Mutation, dir object.InodeID, name string, node object.Inode, part object.PartitionID,
	via txn.Resolution, mount bool,
) (*object.Inode, error) {
	return ed.makeDir(ctx, mut, namespace.PutDentry{Dir: dir, Name: name, Mount: mount}, node, part, via)
}

// makeDir implements MakeDir. put has the name, and says which files may have it too.
func (ed *Editor) makeDir(
	ctx context.Context, mut txn.Mutation, put namespace.PutDentry, node object.Inode, part object.PartitionID, via txn.Resolution,
) (*object.Inode, error) {
	dir, name := ed.Coord.FragmentOf(put.Dir, put.Name), put.Name
	put.Dir, put.Type, put.Admit = dir, object.TypeDirectory, mut.Admit
	if err := ed.Inherit(ctx, &node, dir); err != nil {
		return nil, err
	}
	mut, done, err := ed.Quota.Spend(ctx, mut,
		quota.Growth{In: dir, Partition: cmp.Or(part, dir.Partition()), Usage: namespace.Usage{Inodes: 1}, Exempt: mut.InVersions || mut.Prepaid})
	if err != nil {
		return nil, ed.Quota.PreferExists(ctx, err, dir, name)
	}
	defer done()
	op := namespace.MakeDir{
		Birth: namespace.Birth{Node: node, Hint: &object.Spot{Dir: dir, Name: name}, ForRemoval: mut.ForRemoval},
		Name:  put,
	}
	if dir != object.RootInode {
		op.Name.Inherits, op.Name.Like, op.Name.Home = true, node.Scheme, &node.Bucket
	}
	r, created, err := ed.commitDir(ctx, mut, op, part, via)
	for r != nil && r.Elsewhere != 0 { // a file has the name, and may be replaced again and again
		op.Name.Beside = r.Elsewhere
		if err := ed.CheckBeside(ctx, r.Elsewhere, name); err != nil {
			return nil, err
		}
		r, created, err = ed.commitDir(ctx, mut, op, part, via)
	}
	switch {
	case err != nil:
		return nil, err
	case r.Recalled:
		return ed.ReplayedDir(ctx, r, node)
	}
	return created, nil
}

func (ed *Editor) commitDir(
	ctx context.Context, mut txn.Mutation, op namespace.MakeDir, part object.PartitionID, via txn.Resolution,
) (r *namespace.Result, created *object.Inode, err error) {
	beside := part == Beside
	if beside {
		part = op.Name.Dir.Partition()
	}
	if beside && mut.Participants == nil {
		if r, err = ed.Coord.Commit(ctx, mut.Via(via), part, &namespace.Command{MakeDir: &op}); err == nil {
			created = r.Inode
		}
		return r, created, err
	}
	r, err = ed.Coord.Transact(ctx, mut, txn.Transaction{
		Operations:   []txn.Operation{{Partition: part, Do: namespace.Half{Birth: &op.Birth}}},
		Decider:      op.Name.Dir.Partition(),
		Via:          via,
		FinishLazily: true,
		Decide: func(prepared []*namespace.Result) *namespace.Decide {
			put := op.Name
			created, put.Inode = prepared[0].Inode, prepared[0].Inode.ID
			return &namespace.Decide{PutDentry: &put}
		},
	})
	return r, created, err
}

// Inherit gives a new inode its parent's scheme and bucket. It ignores a deleted parent, which the
// transaction detects.
func (ed *Editor) Inherit(ctx context.Context, node *object.Inode, parent object.InodeID) error {
	if parent == object.RootInode {
		return nil // a bucket has its own
	}
	d, err := ed.Coord.GetAttr(ctx, parent)
	switch {
	case object.IsKind(err, object.KindStale):
		return nil
	case err != nil:
		return err
	}
	node.Scheme, node.Bucket = d.Scheme, d.Home()
	return nil
}

// InheritMode applies the parent's current mode and default ACL to a new directory.
func (ed *Editor) InheritMode(ctx context.Context, node *object.Inode, parent object.InodeID, umasked uint32) error {
	d, err := ed.Coord.GetAttr(ctx, parent)
	if object.IsKind(err, object.KindStale) {
		return nil // the mkdir itself then fails
	}
	if err == nil {
		node.Inherit(d, umasked)
	}
	return err
}
