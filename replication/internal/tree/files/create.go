// Package files changes files by inode ID, as a mount does: create, link, unlink, attributes,
// writes in place and drafts.
package files

import (
	"context"
	"io"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/encryption"
	"github.com/skshohagmiah/bucketdb/replication/internal/openfiles"
	"github.com/skshohagmiah/bucketdb/replication/internal/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/buckets"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/notices"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service is safe for concurrent use.
type Service struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	OpenFiles  *openfiles.Service
	Content    *content.Store
	Paths      *paths.Resolver
	Quota      *quota.Enforcer
	Encryption *encryption.Policy
	Notices    *notices.Notifier
	Dentries   *dentries.Editor
	Versions   *versions.Store
	Buckets    *buckets.Service

	ChunkSize int64
}

// Create creates an inode for mkdir, mknod, symlink or open with O_CREAT, and reports whether it
// did. If the name is taken, it returns KindExists, except that a non-exclusive create of a regular
// file returns the existing file.
func (svc *Service) Create(
	ctx context.Context, mut coord.Mutation, dir object.InodeID, name string, node types.NewNode, exclusive bool,
) (*object.Inode, bool, error) {
	if err := checkNode(name, node); err != nil {
		return nil, false, err
	}
	if node.Type == object.TypeDirectory {
		ino, err := svc.Mkdir(ctx, mut, dir, name, node)
		return ino, err == nil, err
	}
	c := (*content.Cipher)(nil)
	if node.Type == object.TypeRegular {
		var err error
		if c, err = svc.Encryption.ForInode(ctx, dir); err != nil {
			return nil, false, err
		}
	}
	for attempt := 0; ; attempt++ {
		rec := dentries.NewInode(node.Type, node)
		rec.SSE = c.SSE()
		r, err := svc.put(ctx, mut, dir, name, rec, node.Umasked, nil, nil)
		if err == nil {
			return r.Inode, true, nil
		}
		if !object.IsKind(err, object.KindExists) || exclusive || node.Type != object.TypeRegular {
			return nil, false, err
		}
		ino, lerr := paths.RejectDangling(svc.Paths.Lookup(ctx, dir, name))
		switch {
		case object.IsKind(lerr, object.KindNotFound) && attempt < 10 && mut.LogToken() == nil:
			continue // deleted between the create and the lookup
		case lerr != nil:
			return nil, false, lerr
		case ino.IsDir():
			return nil, false, object.Errorf(object.KindExists, "a directory of this name exists")
		}
		return ino, false, nil
	}
}

func checkNode(name string, node types.NewNode) error {
	if err := paths.CheckName(name); err != nil {
		return err
	}
	switch {
	case node.Type < object.TypeRegular || node.Type > object.TypeBlockDevice:
		return object.Errorf(object.KindInvalid, "unknown file type %d", node.Type)
	case node.Type == object.TypeSymlink && (node.Target == "" || len(node.Target) > object.MaxSymlink):
		return object.Errorf(object.KindInvalid, "a symlink target must have 1 to %d bytes", object.MaxSymlink)
	}
	return nil
}

// put creates a file exclusively. rc is its content, or nil. If the directory turns out to be split, put
// clears what delegated asks for besides its ID.
func (svc *Service) put(
	ctx context.Context, mut coord.Mutation, dir object.InodeID, name string, node object.Inode, umasked uint32,
	rc *content.Received, delegated *namespace.DelegatedPut,
) (*namespace.Result, error) {
	if dir == object.RootInode {
		return nil, object.Errorf(object.KindPermission, "only buckets (directories) can be created at the top level")
	}
	return svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
		put := &namespace.Put{Dir: svc.Coord.FragmentOf(dir, name), Name: name, Node: node, Exclusive: true,
			Mount: true, Parental: true, Umasked: umasked, Delegated: delegated}
		reservedApart := false // its ID is in another partition than its name
		if put.Dir != dir && delegated != nil {
			if delegated.Claim, delegated.Reserve = false, false; delegated.ID != 0 {
				put.Dir, reservedApart = dir, true
			}
		}
		if rc != nil {
			if err := svc.Content.Adopt(ctx, rc, put.Dir.Partition()); err != nil {
				return nil, err
			}
			put.Body = rc.Body
		}
		mut, done, err := svc.Quota.Spend(ctx, mut, quota.Growth{In: put.Dir, Usage: namespace.Usage{Bytes: put.Body.Size, Inodes: 1}})
		if err != nil {
			return nil, svc.Quota.PreferExists(ctx, err, dir, name)
		}
		defer done()
		// The event is debounced, because most of the data may be yet to come.
		if p := svc.Notices.LocateChange(ctx, put.Dir, name); p != nil {
			put.Node.At = svc.Notices.WatchedName(p)
		}
		if err := svc.Versions.MakeLatest(ctx, put); err != nil {
			return nil, err
		}
		if reservedApart {
			return svc.Dentries.PutReserved(ctx, mut, put)
		}
		return svc.Coord.Commit(ctx, mut, put.Dir.Partition(), &namespace.Command{Put: put})
	})
}

// Mkdir creates a directory, or a bucket if dir is the root directory.
func (svc *Service) Mkdir(
	ctx context.Context, mut coord.Mutation, dir object.InodeID, name string, node types.NewNode,
) (*object.Inode, error) {
	if dir == object.RootInode {
		ino, err := svc.Buckets.CreateRoot(ctx, mut, name, types.BucketOptions{}, node)
		if object.IsKind(err, object.KindBucketExists) {
			err = object.Errorf(object.KindExists, "the bucket exists")
		}
		return ino, err
	}
	var ino *object.Inode
	rec := dentries.NewInode(object.TypeDirectory, node)
	rec.Parent = dir
	r, err := svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (_ *namespace.Result, err error) {
		rec := rec // each attempt inherits afresh
		if err := svc.Dentries.InheritMode(ctx, &rec, dir, node.Umasked); err != nil {
			return nil, err
		}
		if p := svc.Notices.LocateChange(ctx, dir, name); p != nil {
			mut = svc.Notices.ForLocation(mut, p, object.TypeDirectory, notices.EventPut, namespace.Object{})
		}
		ino, err = svc.Dentries.MakeDir(ctx, mut, dir, name, rec, svc.Versions.PartitionFor(ctx, dir, name), coord.Resolution{}, true)
		return nil, err
	})
	if err == nil && ino == nil {
		return svc.Dentries.ReplayedDir(ctx, r, rec)
	}
	return ino, err
}

// CreateWith atomically and durably creates a regular file with its content and attributes. It
// returns KindExists if the name is taken.
func (svc *Service) CreateWith(
	ctx context.Context, mut coord.Mutation, dir object.InodeID, name string, node types.NewNode, body io.Reader,
	o types.WriteOptions,
) (*object.Inode, error) {
	node.Type = object.TypeRegular
	if err := checkNode(name, node); err != nil {
		return nil, err
	}
	if err := svc.Quota.Check(ctx, mut, quota.Growth{In: dir, Usage: namespace.Usage{Bytes: max(0, o.Size), Inodes: 1}}); err != nil {
		return coord.InodeOf(svc.Coord.Refuse(ctx, mut, err))
	}
	c, err := svc.Encryption.ForInode(ctx, dir)
	rc := (*content.Received)(nil)
	if err == nil {
		rc, err = svc.Content.Receive(ctx, svc.Coord.FragmentOf(dir, name).Partition(), dir, body, o.Size, object.MaxFileSize, c)
	}
	if err != nil {
		return coord.InodeOf(svc.Coord.Refuse(ctx, mut, err))
	}
	rec := dentries.NewInode(object.TypeRegular, node)
	overlay(&rec, o.Attr)
	rec.SHA256, rec.SSE = rc.SHA256, c.SSE()
	r, err := svc.put(ctx, mut, dir, name, rec, node.Umasked, rc, nil)
	svc.Content.FinishUpload(rc, r, err)
	if err != nil {
		return nil, err
	}
	return r.Inode, nil
}

// overlay applies the attributes that were sent with a new file.
func overlay(i *object.Inode, a types.SetAttr) {
	set := func(dst, src *uint32) {
		if src != nil {
			*dst = *src
		}
	}
	set(&i.Mode, a.Mode)
	set(&i.UID, a.UID)
	set(&i.GID, a.GID)
	if a.Atime != nil {
		i.Atime = *a.Atime
	}
	if a.Mtime != nil {
		i.Mtime = *a.Mtime
	}
	if a.ContentType != nil {
		i.ContentType = *a.ContentType
	}
	if a.Meta != nil {
		i.Meta = a.Meta
	}
}

// Link creates a hard link.
func (svc *Service) Link(ctx context.Context, mut coord.Mutation, ino, dir object.InodeID, name string) (*object.Inode, error) {
	if err := paths.CheckName(name); err != nil {
		return nil, err
	}
	if dir == object.RootInode {
		return nil, object.Errorf(object.KindPermission, "only buckets (directories) can be created at the top level")
	}
	r, err := svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
		done, err := svc.Quota.ChargeLink(ctx, ino, dir)
		if err != nil {
			return nil, svc.Quota.PreferExists(ctx, err, dir, name)
		}
		defer done()
		p, err := svc.Paths.LocateVersioned(ctx, dir, name)
		if err == nil {
			err = svc.Versions.PrepareLink(ctx, p, ino)
		}
		if err != nil {
			return nil, err
		}
		mut = svc.Notices.ForLink(ctx, mut, dir, name, ino, object.TypeRegular)
		return svc.Dentries.Link(ctx, mut, ino, dir, name, coord.Resolution{}, true)
	})
	if err != nil {
		return nil, err
	}
	if r.Inode == nil {
		return svc.Coord.GetAttr(ctx, ino)
	}
	return r.Inode, nil
}

// Unlink removes the name of anything but a directory.
func (svc *Service) Unlink(ctx context.Context, mut coord.Mutation, dir object.InodeID, name string) error {
	return svc.UnlinkIf(ctx, mut, dir, name, nil, nil)
}

// UnlinkIf is Unlink with conditions, which may be nil. Before protocol 14, a versioned bucket does
// not evaluate them.
func (svc *Service) UnlinkIf(
	ctx context.Context, mut coord.Mutation, dir object.InodeID, name string, named *namespace.Named, seen *namespace.Seen,
) error {
	_, err := svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
		ctx := svc.Coord.InSplit(ctx, dir)
		name, err := svc.Paths.RealName(ctx, dir, name)
		if err != nil {
			return nil, err
		}
		if err := svc.Coord.ConfirmSettingsIn(ctx, dir.Partition()); err != nil {
			return nil, err
		}
		dir, named := svc.Coord.FragmentOf(dir, name), named
		if named != nil {
			named = &namespace.Named{Dir: dir, Name: named.Name, Inode: named.Inode}
		}
		if seen != nil && seen.Inode.Partition() != dir.Partition() {
			return svc.unlinkSeenElsewhere(ctx, mut, dir, name, seen)
		}
		step := namespace.Step{Named: named, Seen: seen, Unlink: &namespace.Unlink{Dir: dir, Name: name, Mount: true}}
		if r, done, err := svc.Versions.CommitCall(ctx, mut, step); done {
			return r, err
		}
		mut = svc.Notices.ForUnlink(ctx, mut, dir, name, object.TypeRegular, false)
		if p, err := svc.Paths.LocateVersioned(ctx, dir, name); err != nil || p != nil {
			if err != nil {
				return nil, err
			}
			return svc.Versions.Unlink(ctx, mut, p)
		}
		return svc.Coord.Commit(ctx, mut, dir.Partition(), &namespace.Command{Named: named, Seen: seen, Unlink: step.Unlink})
	})
	return err
}

// unlinkSeenElsewhere is a conditional unlink of a file whose name has moved to a fragment.
func (svc *Service) unlinkSeenElsewhere(
	ctx context.Context, mut coord.Mutation, dir object.InodeID, name string, seen *namespace.Seen,
) (*namespace.Result, error) {
	file, err := svc.Paths.Lookup(ctx, dir, name)
	if err == nil && file.ID != seen.Inode {
		err = object.Errorf(object.KindConflict, "another client has replaced %q", name)
	}
	if err == nil {
		err = seen.Check(file)
	}
	if err != nil {
		return nil, err
	}
	p, err := svc.Paths.LocateVersioned(ctx, dir, name)
	if p != nil {
		err = svc.Versions.SaveSeen(coord.ForHolder(ctx), p, svc.Cluster.Versioning(p.Bucket), file)
	}
	if err != nil {
		return nil, err
	}
	return svc.Dentries.UnlinkLocked(ctx, svc.Notices.ForUnlink(ctx, mut, dir, name, object.TypeRegular, false), coord.Resolution{},
		&namespace.Unlink{Dir: dir, Name: name, Inode: file.ID, Cond: namespace.Cond{Version: file.Version}, Mount: true})
}

// Tmpfile creates an unnamed regular file in dir's partition, with an open-file reference for the
// session. The file inherits from dir. If it is linkable, Link can name it.
func (svc *Service) Tmpfile(
	ctx context.Context, mut coord.Mutation, session object.ClientID, dir object.InodeID, node types.NewNode, linkable bool,
) (*object.Inode, error) {
	if dir == object.RootInode {
		return nil, object.Errorf(object.KindPermission, "only buckets (directories) can be created at the top level")
	}
	mut, done, err := svc.Quota.Spend(ctx, coord.Mutation{Within: mut.Within}, quota.Growth{In: dir, Usage: namespace.Usage{Inodes: 1}})
	if err != nil {
		return nil, err
	}
	defer done()
	c, err := svc.Encryption.ForInode(ctx, dir)
	if err != nil {
		return nil, err
	}
	rec := dentries.NewInode(object.TypeRegular, node)
	rec.SSE = c.SSE()
	cmd := &namespace.Command{Tmpfile: &namespace.Tmpfile{Dir: dir, Node: rec, Umasked: node.Umasked, Linkable: linkable}}
	for range openfiles.MaxAttempts {
		r, err := svc.Coord.Commit(ctx, mut, dir.Partition(), cmd)
		if err != nil {
			return nil, err
		}
		// The file is garbage until it is referenced, and may already have been reclaimed.
		if err = svc.OpenFiles.Acquire(ctx, session, []object.InodeID{r.Inode.ID}); !object.IsKind(err, object.KindStale) {
			return r.Inode, err
		}
	}
	return nil, object.Errorf(object.KindUnavailable,
		"the temporary file was repeatedly reclaimed before it could be opened: the node is slow, try again")
}
