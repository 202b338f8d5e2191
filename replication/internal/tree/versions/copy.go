package versions

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxSnapshotSize bounds the files that are saved before an in-place write, since open waits for
// it.
const maxSnapshotSize = 64 << 30

// Snap saves a file as a noncurrent version before an in-place change, if its bucket is versioned.
// The copy shares the file's chunks, and the file gets a later birth time, which makes it a new
// version. Snap does nothing if the name no longer refers to ino.
func (kp *Keeper) Snap(ctx context.Context, ino, dir object.InodeID, name string) error {
	name, err := kp.Paths.RealName(ctx, dir, name)
	if err != nil {
		return err
	}
	if err := kp.Notices.Watch(ctx, ino, dir, name); err != nil {
		return err
	}
	return kp.Coord.Retry(ctx, func() error {
		p, err := kp.Paths.LocateVersioned(ctx, dir, name)
		if err != nil || p == nil {
			return err
		}
		current, _, err := kp.Paths.InodeAt(ctx, p)
		if err != nil || current == nil || current.ID != ino || current.Size == 0 {
			return err
		}
		if enabled, _ := kp.Cluster.VersioningOf(p.Bucket); enabled && kp.Coord.Upgraded(ctx) {
			done, err := kp.ChargeCopy(ctx, p, current)
			if err != nil {
				return err
			}
			defer done()
		}
		return kp.KeepCopy(ctx, p, current, namespace.Cond{})
	})
}

// ChargeCopy charges the quota for the version that KeepCopy is about to create.
func (kp *Keeper) ChargeCopy(ctx context.Context, p *paths.Location, file *object.Inode) (done func(), err error) {
	g := quota.Growth{In: file.ID, Usage: namespace.Usage{Inodes: 1}}
	if !kp.Coord.Upgraded(ctx) {
		g.Bytes = file.Blocks
	}
	g.Freed = func(ctx context.Context) (namespace.Usage, error) {
		if copied, err := kp.FindCopy(ctx, p, file); copied == nil {
			return namespace.Usage{}, err
		}
		return g.Usage, nil
	}
	return kp.Quota.Charge(ctx, g)
}

// KeepCopy saves a copy of the current version and, if c holds, makes the file a newer version.
func (kp *Keeper) KeepCopy(ctx context.Context, p *paths.Location, current *object.Inode, c namespace.Cond) error {
	v := kp.Cluster.Versioning(p.Bucket)
	if current.Type != object.TypeRegular || current.Size > maxSnapshotSize || v == nil || !v.Enabled() ||
		current.Retain.Holds(time.Now().UnixNano(), false) {
		return nil
	}
	if err := kp.saveCopy(ctx, p, v, current.ID); err != nil {
		return err
	}
	latest, err := kp.LatestTime(ctx, p, v, current)
	if err == nil {
		_, err = kp.Coord.Apply(ctx, current.ID.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: current.ID,
			Born: max(time.Now().UnixNano(), latest+1), Cond: c}})
	}
	return err
}

// FindCopy returns the newest noncurrent version if it is a copy of the current one, or nil.
func (kp *Keeper) FindCopy(ctx context.Context, p *paths.Location, current *object.Inode) (*Noncurrent, error) {
	first, err := kp.List(ctx, p.Bucket, p.Key, 1)
	if err != nil || len(first) == 0 {
		return nil, err
	}
	i, err := kp.Coord.GetAttr(ctx, first[0].Inode)
	if err != nil || !i.Copies(current) {
		return nil, types.IgnoreStale(err)
	}
	return &first[0], nil
}

// saveCopy adds a copy of a file to its versions unless one exists. It never replaces a version, so
// concurrent calls are safe.
func (kp *Keeper) saveCopy(ctx context.Context, p *paths.Location, v *control.Versioning, ino object.InodeID) error {
	r, err := kp.Content.OpenInode(ctx, ino)
	if err != nil {
		return err
	}
	defer r.Close()
	// A concurrent caller saves its copy before it advances the file's version, so open the file
	// first and look for a copy afterwards.
	src := r.Inode()
	if copied, err := kp.FindCopy(ctx, p, src); err != nil || copied != nil {
		return err
	}
	node := dentries.NewInode(object.TypeRegular, types.NewNode{Mode: src.Mode, UID: src.UID, GID: src.GID})
	node.ContentType, node.Meta, node.SHA256, node.Xattrs, node.ETagValue = src.ContentType, src.Meta, src.SHA256,
		src.Xattrs, src.ETagValue
	node.Mtime, node.Btime, node.Null, node.CopyOf, node.CopyAt = src.Mtime, src.Btime, src.Null, src.ID, src.Version
	node.SSE = src.SSE
	for name := NameOf(v, src); ; name = FormatName(node.Btime, KindNumbered) {
		at, err := kp.Locate(ctx, p.Bucket, p.Key, name)
		if err != nil {
			return err
		}
		_, err = kp.Dentries.WithParents(ctx, coord.Mutation{InVersions: true}, &at, ino.Partition(),
			func() (*namespace.Result, error) {
				return kp.putSnapshot(ctx, &at, node, r)
			})
		if !object.IsKind(err, object.KindExists) {
			return err
		}
		existing, _, err := kp.Paths.InodeAt(ctx, &at)
		if err != nil || existing != nil && existing.Copies(src) {
			return err // a concurrent caller saved the same copy
		}
		node.Btime++ // an unfinished replacement linked the file itself there
	}
}

// putSnapshot stores a copy of a file under a free name. The copy is created in the file's
// partition, where their shared bytes can be charged once.
func (kp *Keeper) putSnapshot(
	ctx context.Context, at *paths.Location, node object.Inode, r *content.Reader,
) (*namespace.Result, error) {
	mut := coord.Mutation{InVersions: true}
	if !kp.Coord.Upgraded(ctx) {
		body, err := kp.Content.Share(ctx, []*content.Reader{r}, at.Dir.Partition())
		if err != nil {
			return nil, err
		}
		result, err := kp.Dentries.Put(ctx, mut, at,
			&namespace.Put{Dir: at.Dir, Name: at.Name, Node: node, Body: body, Exclusive: true})
		kp.Content.FinishStaged(at.Dir.Partition(), body, result, err)
		return result, err
	}
	src := r.Inode()
	node.Modified, node.ETagValue = src.LastModified(), src.ETag()
	if err := kp.Dentries.Inherit(ctx, &node, at.Dir); err != nil {
		return nil, err
	}
	part := src.ID.Partition()
	body, err := kp.Content.Share(ctx, []*content.Reader{r}, part)
	if err != nil {
		return nil, err
	}
	birth := &namespace.Birth{Node: node, Body: &body, Origin: &namespace.Origin{Inode: src.ID, Content: src.Content}}
	result, err := kp.Coord.Transact(ctx, mut, coord.Transaction{
		Operations: []coord.Operation{{Partition: part, Do: namespace.Half{Birth: birth}}},
		Decider:    at.Dir.Partition(),
		Epoch:      at.Epoch,
		Decide: func(prepared []*namespace.Result) *namespace.Decide {
			return &namespace.Decide{PutDentry: &namespace.PutDentry{Dir: at.Dir, Name: at.Name,
				Inode: prepared[0].Inode.ID, Type: node.Type}}
		},
	})
	if err != nil {
		kp.Content.Unstage(part, body) // this does nothing if the inode took the content
	}
	return result, err
}
