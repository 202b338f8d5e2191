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

// maxSnap bounds the files whose content is kept before they are written in place: who opens one waits for that.
const maxSnap = 64 << 30

// Snap keeps the content of a file, which a name leads to, as a version, where its bucket keeps them: it is about to be changed in
// place. The file then has a later time of birth, and is another version. That costs no data. Who was renamed meanwhile goes without.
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
		now, _, err := kp.Paths.InodeAt(ctx, p)
		if err != nil || now == nil || now.ID != ino || now.Size == 0 {
			return err
		}
		if enabled, _ := kp.Cluster.VersioningOf(p.Bucket); enabled && kp.Coord.Upgraded(ctx) {
			done, err := kp.ChargeCopy(ctx, p, now)
			if err != nil {
				return err
			}
			defer done()
		}
		return kp.KeepCopy(ctx, p, now, namespace.Cond{})
	})
}

// ChargeCopy is spend for the version that keepCopy is about to make of a file.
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

// KeepCopy puts a copy of what a key leads to among its versions, and has the file be a later one, on a condition.
func (kp *Keeper) KeepCopy(ctx context.Context, p *paths.Location, now *object.Inode, c namespace.Cond) error {
	v := kp.Cluster.Versioning(p.Bucket)
	if now.Type != object.TypeRegular || now.Size > maxSnap || v == nil || !v.Enabled() || now.Retain.Holds(time.Now().UnixNano(), false) {
		return nil
	}
	if err := kp.snap(ctx, p, v, now.ID); err != nil {
		return err
	}
	latest, err := kp.LatestTime(ctx, p, v, now)
	if err == nil {
		_, err = kp.Coord.Apply(ctx, now.ID.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: now.ID, Born: max(time.Now().UnixNano(), latest+1), Cond: c}})
	}
	return err
}

// FindCopy is the latest version of a key where that is a copy of what the file has now, else nil.
func (kp *Keeper) FindCopy(ctx context.Context, p *paths.Location, now *object.Inode) (*Noncurrent, error) {
	first, err := kp.List(ctx, p.Bucket, p.Key, 1)
	if err != nil || len(first) == 0 {
		return nil, err
	}
	i, err := kp.Coord.GetAttr(ctx, first[0].Inode)
	if err != nil || !i.Copies(now) {
		return nil, types.IgnoreStale(err)
	}
	return &first[0], nil
}

// snap puts a copy of a file among its versions, unless there is one. It takes nothing away there, whoever else is at it.
func (kp *Keeper) snap(ctx context.Context, p *paths.Location, v *control.Versioning, ino object.InodeID) error {
	r, err := kp.Content.OpenInode(ctx, ino)
	if err != nil {
		return err
	}
	defer r.Close()
	src := r.Inode() // who was faster made the copy before the file became a later version: so it is looked for now
	if copied, err := kp.FindCopy(ctx, p, src); err != nil || copied != nil {
		return err
	}
	node := dentries.NewInode(object.TypeRegular, types.NewNode{Mode: src.Mode, UID: src.UID, GID: src.GID})
	node.ContentType, node.Meta, node.SHA256, node.Xattrs, node.ETagValue = src.ContentType, src.Meta, src.SHA256, src.Xattrs, src.ETagValue
	node.Mtime, node.Btime, node.Null, node.CopyOf, node.CopyAt = src.Mtime, src.Btime, src.Null, src.ID, src.Version
	node.SSE = src.SSE
	for name := NameOf(v, src); ; name = FormatName(node.Btime, KindNumbered) {
		at, err := kp.Locate(ctx, p.Bucket, p.Key, name)
		if err != nil {
			return err
		}
		_, err = kp.Dentries.WithParents(ctx, coord.Mutation{InVersions: true}, &at, ino.Partition(), func() (*namespace.Result, error) {
			return kp.putSnapshot(ctx, &at, node, r)
		})
		if !object.IsKind(err, object.KindExists) {
			return err
		}
		there, _, err := kp.Paths.InodeAt(ctx, &at)
		if err != nil || there != nil && there.Copies(src) {
			return err // of somebody who opened it at the same time
		}
		node.Btime++ // the file itself stands there, for somebody who is replacing it, or was about to
	}
}

// putSnapshot gives a copy of a file a free name. The copy is created in the file's partition, where
// their shared bytes can be charged once.
func (kp *Keeper) putSnapshot(ctx context.Context, at *paths.Location, node object.Inode, r *content.Reader) (*namespace.Result, error) {
	mut := coord.Mutation{InVersions: true}
	if !kp.Coord.Upgraded(ctx) {
		body, err := kp.Content.Share(ctx, []*content.Reader{r}, at.Dir.Partition())
		if err != nil {
			return nil, err
		}
		result, err := kp.Dentries.Put(ctx, mut, at, &namespace.Put{Dir: at.Dir, Name: at.Name, Node: node, Body: body, Exclusive: true})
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
			return &namespace.Decide{PutDentry: &namespace.PutDentry{Dir: at.Dir, Name: at.Name, Inode: prepared[0].Inode.ID, Type: node.Type}}
		},
	})
	if err != nil {
		kp.Content.Unstage(part, body) // this does nothing if the inode took the content
	}
	return result, err
}
