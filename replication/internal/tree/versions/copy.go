package versions

import (
	"context"
	"maps"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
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

// NeedsSnapshot reports whether a mount must call Snapshot before it changes a file. The file's label does
// not decide that while its directory is moving between buckets, or if it has links in several.
func (vs *Store) NeedsSnapshot(ctx context.Context, file *object.Inode) (needs bool, err error) {
	if err := vs.Coord.ConfirmSettingsIn(ctx, file.ID.Partition()); err != nil {
		return false, err
	}
	byLabel := func(n *object.Inode) bool { return vs.Cluster.IsVersioned(n) || vs.Cluster.HasWebhookFor(n) }
	if s := vs.Cluster.State(); s == nil || len(s.Versioned)+len(s.Webhooks) == 0 || file.Type != object.TypeRegular || byLabel(file) {
		return byLabel(file), nil
	}
	err = vs.Coord.InView(ctx, file.ID.Partition(), func(v *namespace.View) error {
		marks, err := v.Marks()
		if err != nil {
			return err
		}
		n, err := v.Inode(file.ID) // it may have been relabeled since
		needs = err == nil && (!marks.Trusts(n) || byLabel(n))
		return err
	})
	return needs, err
}

// Snapshot saves a file as a noncurrent version before an in-place change, if its bucket is versioned.
// The copy shares the file's chunks, and the file gets a later birth time, which makes it a new
// version. Snapshot does nothing if the name no longer refers to ino.
func (vs *Store) Snapshot(ctx context.Context, ino, dir object.InodeID, name string) error {
	if err := vs.Coord.ConfirmSettingsIn(ctx, dir.Partition()); err != nil {
		return err
	}
	name, err := vs.Paths.RealName(ctx, dir, name)
	if err != nil {
		return err
	}
	if err := vs.Notices.Watch(ctx, ino, dir, name); err != nil {
		return err
	}
	return vs.Coord.Retry(ctx, func() error {
		p, err := vs.Paths.LocateVersioned(ctx, dir, name)
		if err != nil || p == nil {
			return err
		}
		current, _, err := vs.Paths.InodeAt(ctx, p)
		if err != nil || current == nil || current.ID != ino || current.Size == 0 {
			return err
		}
		return vs.SaveCopy(ctx, p, current, namespace.Cond{})
	})
}

// ChargeCopy charges the quota for the version that SaveCopy is about to create, in a cluster whose
// versions share no bytes. Otherwise the entry that creates the version spends a grant.
func (vs *Store) ChargeCopy(ctx context.Context, p *paths.Location, file *object.Inode) (done func(), err error) {
	if vs.Coord.Unified(ctx) {
		return func() {}, nil
	}
	g := quota.Growth{In: file.ID, Usage: namespace.Usage{Bytes: file.Blocks, Inodes: 1}}
	g.Freed = func(ctx context.Context) (namespace.Usage, error) {
		if copied, err := vs.FindCopy(ctx, p, file); copied == nil {
			return namespace.Usage{}, err
		}
		return g.Usage, nil
	}
	return vs.Quota.Charge(ctx, g)
}

// SaveCopy saves a copy of the current version and, if c holds, makes the file a newer version.
func (vs *Store) SaveCopy(ctx context.Context, p *paths.Location, current *object.Inode, c namespace.Cond) error {
	v := vs.Cluster.Versioning(p.Bucket)
	if current.Type != object.TypeRegular || current.Size > maxSnapshotSize || !cluster.SavesVersion(v, current) ||
		current.Retain.Holds(time.Now().UnixNano(), false) {
		return nil
	}
	r, err := vs.Content.OpenInode(ctx, current.ID)
	if err != nil {
		return err
	}
	defer r.Close()
	if !cluster.SavesVersion(v, r.Inode()) { // a concurrent caller has saved it
		return nil
	}
	if err := vs.AddCopy(ctx, p, v, r); err != nil {
		return err
	}
	null, err := vs.becomesNull(ctx, p, v, r.Inode())
	if err != nil {
		return err
	}
	latest, err := vs.LatestTime(ctx, p, v, current)
	if err == nil {
		_, err = vs.Coord.Apply(ctx, current.ID.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: current.ID,
			Born: max(time.Now().UnixNano(), latest+1), Null: null, Cond: c, KeepCtime: vs.Cluster.Uses(formats.Tenants)}})
	}
	return err
}

// becomesNull reports whether a file that was just saved goes on as the null version, which suspended
// versioning does not save again. The change may never come, so that must not cost the key's earlier
// null version, or the version that the file is under another key.
func (vs *Store) becomesNull(ctx context.Context, p *paths.Location, v *control.Versioning, file *object.Inode) (bool, error) {
	if v.Enabled() || file.Nlink != 1 {
		return false, nil
	}
	earlier, err := vs.FindNull(ctx, p.Bucket, p.Key)
	return earlier == nil, err
}

// Hides reports whether the version before a file is only its copy for a change that has not come. A
// numbered version stays one of its own behind the null version, which may be replaced unsaved.
func Hides(file, before *object.Inode) bool {
	return before.Copies(file) && (before.Null || !file.Null)
}

// FindCopy returns the newest noncurrent version if it is a copy of the current one, or nil.
func (vs *Store) FindCopy(ctx context.Context, p *paths.Location, current *object.Inode) (*Noncurrent, error) {
	first, err := vs.List(ctx, p.Bucket, p.Key, 1)
	if err != nil || len(first) == 0 {
		return nil, err
	}
	i, err := vs.Coord.GetAttr(ctx, first[0].Inode)
	if err != nil || !Hides(current, i) {
		return nil, types.IgnoreStale(err)
	}
	return &first[0], nil
}

// DropWithCopy is Drop for a version that listings show. It first removes an equal copy, which the version
// hides and which would take its place.
func (vs *Store) DropWithCopy(ctx context.Context, mut coord.Mutation, root object.InodeID, key string, k *Noncurrent) error {
	copied, err := vs.copyBehind(ctx, mut, root, key, k)
	if copied != nil {
		err = types.IgnoreNotFound(vs.Drop(ctx, mut, root, key, copied.Name))
	}
	if err != nil {
		return err
	}
	return vs.Drop(ctx, mut, root, key, k.Name)
}

// copyBehind returns the version before a noncurrent one if it is a copy of that, and no object lock
// protects the original. Otherwise it returns nil.
func (vs *Store) copyBehind(ctx context.Context, mut coord.Mutation, root object.InodeID, key string, k *Noncurrent) (older *Noncurrent, _ error) {
	err := vs.eachNoncurrent(ctx, root, key, k.Name+"\x00", 1, func(next Noncurrent) bool {
		older = &next
		return false
	})
	if err != nil || older == nil {
		return nil, err
	}
	candidate, err := vs.Coord.GetAttr(ctx, older.Inode)
	if err != nil || candidate.CopyOf != k.Inode {
		return nil, types.IgnoreStale(err)
	}
	original, err := vs.Coord.GetAttr(ctx, k.Inode)
	if err != nil || !Hides(original, candidate) || original.Retain.Holds(time.Now().UnixNano(), mut.BypassGovernance) {
		return nil, types.IgnoreStale(err)
	}
	return older, nil
}

// AddCopy adds a copy of an open file to its versions unless one exists. It never replaces a version,
// so concurrent calls are safe.
func (vs *Store) AddCopy(ctx context.Context, p *paths.Location, v *control.Versioning, r *content.Reader) error {
	// A concurrent caller saves its copy before it advances the file's version, so the file is
	// opened first and a copy looked for afterwards.
	src := r.Inode()
	if copied, err := vs.FindCopy(ctx, p, src); err != nil || copied != nil {
		return err
	}
	if err := vs.checkNotOvertaken(ctx, p, v, src); err != nil {
		return err
	}
	node := dentries.NewInode(object.TypeRegular, types.NewNode{Mode: src.Mode, UID: src.UID, GID: src.GID})
	node.ContentType, node.Meta, node.SHA256, node.Xattrs, node.ETagValue = src.ContentType, src.Meta, src.SHA256,
		src.Xattrs, src.ETagValue
	node.Mtime, node.Btime, node.Null, node.CopyOf, node.CopyAt = src.Mtime, src.Btime, src.Null, src.ID, src.Version
	node.SSE = src.SSE
	name := NameOf(v, src)
	taken, err := vs.hasOtherNull(ctx, p, name)
	if err != nil {
		return err
	}
	if taken { // the file has come with its directory: keep both
		name, node.Null = FormatName(node.Btime, KindNumbered), false
	}
	for ; ; name = FormatName(node.Btime, KindNumbered) {
		at, err := vs.Locate(ctx, p.Bucket, p.Key, name)
		if err != nil {
			return err
		}
		err = vs.inMirror(ctx, &at, p, func() (*namespace.Result, error) { return vs.putSnapshot(ctx, &at, node, r) })
		if object.IsKind(err, object.KindQuota) {
			if copied, _ := vs.FindCopy(ctx, p, src); copied != nil {
				return nil // a concurrent caller used the last of the quota for the same copy
			}
		}
		if !object.IsKind(err, object.KindExists) {
			return err
		}
		existing, _, err := vs.Paths.InodeAt(ctx, &at)
		if err != nil || existing != nil && existing.Copies(src) {
			return err // a concurrent caller saved the same copy
		}
		node.Btime++ // an unfinished replacement linked the file itself there
	}
}

// checkNotOvertaken returns coord.ErrAgain if a later state of the file may have been saved since src
// was read. A copy of src would then be listed as the newer of the two.
func (vs *Store) checkNotOvertaken(ctx context.Context, p *paths.Location, v *control.Versioning, src *object.Inode) error {
	latest, err := vs.LatestTime(ctx, p, v, nil)
	if err != nil || latest < src.Btime {
		return err
	}
	current, err := vs.Coord.GetAttr(ctx, src.ID)
	if err == nil && Changed(src, current) {
		return ErrChanged()
	}
	return err
}

// Changed reports whether two states of a file differ in what a version records.
func Changed(before, after *object.Inode) bool {
	return before.Version != after.Version || before.ContentType != after.ContentType ||
		!maps.Equal(before.Meta, after.Meta)
}

// ErrChanged returns the coord.ErrAgain for a file that changed while it was being saved.
func ErrChanged() error {
	return coord.Again(object.Errorf(object.KindConflict, "the object is changing too often: try again"))
}

// putSnapshot stores a copy of a file under a free name. The copy is created in the file's
// partition, where their shared bytes can be charged once.
func (vs *Store) putSnapshot(
	ctx context.Context, at *paths.Location, node object.Inode, r *content.Reader,
) (*namespace.Result, error) {
	if !vs.Coord.Unified(ctx) {
		return vs.putShared(ctx, at, node, r)
	}
	src := r.Inode()
	node.Modified, node.ETagValue = src.LastModified(), src.ETag()
	if err := vs.Dentries.Inherit(ctx, &node, at.Dir); err != nil {
		return nil, err
	}
	part := src.ID.Partition()
	mut, done, err := vs.Quota.Spend(ctx, coord.Mutation{InVersions: true}, quota.Growth{In: at.Dir, Partition: part, Usage: namespace.Usage{Inodes: 1}})
	if err != nil {
		return nil, err
	}
	defer done()
	body, err := vs.Content.Share(ctx, []*content.Reader{r}, part)
	if err != nil {
		return nil, err
	}
	birth := &namespace.Birth{Node: node, Body: &body, Origin: &namespace.Origin{Inode: src.ID, Content: src.Content}}
	result, err := vs.Coord.Transact(ctx, mut, coord.Transaction{
		Operations: []coord.Operation{{Partition: part, Do: namespace.Half{Birth: birth}}},
		Decider:    at.Dir.Partition(),
		Via:        at.Via,
		Decide: func(prepared []*namespace.Result) *namespace.Decide {
			return &namespace.Decide{PutDentry: &namespace.PutDentry{Dir: at.Dir, Name: at.Name,
				Inode: prepared[0].Inode.ID, Type: node.Type, From: node.Bucket, Counted: node.Bucket}}
		},
	})
	if err != nil {
		vs.Content.Unstage(part, body) // this does nothing if the inode took the content
	}
	return result, err
}
