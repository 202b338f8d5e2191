// Package files changes files by inode ID, as a mount does: create, link, unlink, attributes,
// writes in place and drafts.
package files

import (
	"context"
	"io"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/buckets"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/encryption"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/openfiles"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service is safe for concurrent use.
type Service struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	OpenFiles  *openfiles.Service
	Content    *content.Store
	Paths      *paths.Resolver
	Quota      *quota.Enforcer
	Encryption *encryption.Policy
	Notices    *webhooks.Notifier
	Dentries   *dentries.Editor
	Versions   *versions.Store
	Buckets    *buckets.Service
	Pipeline   *pipeline.Pipeline

	ChunkSize int64
}

// Create creates an inode for mkdir, mknod, symlink or open with O_CREAT, and reports whether it
// did. If the name is taken, it returns KindExists, except that a non-exclusive create of a regular
// file returns the existing file.
func (svc *Service) Create(
	ctx context.Context, mut txn.Mutation, dir object.InodeID, name string, node types.NewNode, exclusive bool,
) (*object.Inode, bool, error) {
	if err := checkNode(name, node); err != nil {
		return nil, false, err
	}
	if node.Type == object.TypeDirectory {
		ino, err := svc.Mkdir(ctx, mut, dir, name, node)
		return ino, err == nil, err
	}
	for attempt := 0; ; attempt++ {
		r, err := svc.Pipeline.Do(ctx, mut, CreateStep(dir, name, node, svc.Coord.Cluster.Now()))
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

// CreateStep returns the step that creates an empty inode under a free name.
func CreateStep(dir object.InodeID, name string, node types.NewNode, now time.Time) (s pipeline.Step) {
	s.Put = &namespace.Put{Dir: dir, Name: name, Node: dentries.NewInode(node.Type, node, now), Umasked: node.Umasked,
		Exclusive: true, Mount: true, Parental: true}
	if node.Type == object.TypeRegular {
		s.Body = &pipeline.Body{}
	}
	return s
}

// Mkdir creates a directory, or a bucket if dir is the root directory.
func (svc *Service) Mkdir(
	ctx context.Context, mut txn.Mutation, dir object.InodeID, name string, node types.NewNode,
) (*object.Inode, error) {
	if dir == object.RootInode {
		ino, err := svc.Buckets.CreateRoot(ctx, mut, name, types.BucketOptions{Allowance: node.Allowance}, node)
		if object.IsKind(err, object.KindBucketExists) {
			err = object.Errorf(object.KindExists, "the bucket exists")
		}
		return ino, err
	}
	rec := dentries.NewInode(object.TypeDirectory, node, svc.Coord.Cluster.Now())
	rec.Parent = dir
	r, err := svc.Pipeline.Do(ctx, mut, pipeline.Step{MakeDir: &pipeline.MakeDir{At: object.Spot{Dir: dir, Name: name}, Node: rec, Umasked: node.Umasked}})
	if err == nil && r.Recalled {
		return svc.Dentries.ReplayedDir(ctx, r, rec)
	}
	return txn.InodeOf(r, err)
}

// CreateWith atomically and durably creates a regular file with its content and attributes. It
// returns KindExists if the name is taken.
func (svc *Service) CreateWith(
	ctx context.Context, mut txn.Mutation, dir object.InodeID, name string, node types.NewNode, body io.Reader,
	o types.WriteOptions,
) (*object.Inode, error) {
	node.Type = object.TypeRegular
	if err := checkNode(name, node); err != nil {
		return nil, err
	}
	s := CreateStep(dir, name, node, svc.Coord.Cluster.Now())
	overlay(&s.Put.Node, o.Attr)
	s.Body = &pipeline.Body{Data: body, Size: o.Size, Limit: object.MaxFileSize,
		Describe: func(rc *content.Received) { s.Put.Node.SHA256 = rc.SHA256 }}
	return txn.InodeOf(svc.Pipeline.Do(ctx, mut, s))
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
func (svc *Service) Link(ctx context.Context, mut txn.Mutation, ino, dir object.InodeID, name string) (*object.Inode, error) {
	if err := paths.CheckName(name); err != nil {
		return nil, err
	}
	r, err := svc.Pipeline.Do(svc.Coord.ForNames(ctx), mut, pipeline.Step{Link: &pipeline.Link{Inode: ino, At: object.Spot{Dir: dir, Name: name}, Mount: true}})
	if err != nil {
		return nil, err
	}
	if r.Inode != nil {
		return r.Inode, nil
	}
	file, err := svc.Coord.GetAttr(ctx, ino) // the stored result of a transaction has no record
	if object.IsKind(err, object.KindStale) {
		return &object.Inode{ID: ino, Type: object.TypeRegular}, nil
	}
	return file, err
}

// Unlink removes the name of anything but a directory.
func (svc *Service) Unlink(ctx context.Context, mut txn.Mutation, dir object.InodeID, name string) error {
	_, err := svc.Pipeline.Do(svc.Coord.ForNames(ctx), mut, pipeline.Step{Step: namespace.Step{Unlink: &namespace.Unlink{Dir: dir, Name: name, Mount: true}}})
	return err
}

// Tmpfile creates an unnamed regular file in dir's partition, with an open-file reference for the
// session. The file inherits from dir. If it is linkable, Link can name it.
func (svc *Service) Tmpfile(
	ctx context.Context, mut txn.Mutation, session object.ClientID, dir object.InodeID, node types.NewNode, linkable bool,
) (*object.Inode, error) {
	if dir == object.RootInode {
		return nil, object.Errorf(object.KindPermission, "only buckets (directories) can be created at the top level")
	}
	mut, done, err := svc.Quota.Spend(ctx, txn.Mutation{Within: mut.Within}, quota.Growth{In: dir, Usage: namespace.Usage{Inodes: 1}})
	if err != nil {
		return nil, err
	}
	defer done()
	c, err := svc.Encryption.ForInode(ctx, dir)
	if err != nil {
		return nil, err
	}
	rec := dentries.NewInode(object.TypeRegular, node, svc.Coord.Cluster.Now())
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
