package snapshots

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Tree reads one snapshot by key. It is safe for concurrent use, and holds no resources. A missing
// key is KindNotFound. Once the snapshot is deleted, reads fail with KindStale.
type Tree struct {
	svc  *Service
	info types.Snapshot

	version string // see AtVersion
}

// Open returns a snapshot for reading, or KindNotFound.
func (svc *Service) Open(ctx context.Context, bucket, name string) (t *Tree, err error) {
	if checkName(name) != nil {
		return nil, object.Errorf(object.KindNotFound, "bucket %s has no snapshot named %q", bucket, name)
	}
	err = svc.inCatalog(ctx, bucket, func(v *namespace.View, root object.InodeID) error {
		rec, err := v.SnapshotNamed(root, name)
		if err == nil {
			t = &Tree{svc: svc, info: describe(bucket, root, rec)}
		}
		return err
	})
	return t, object.WithOp(err, "open snapshot", bucket, "")
}

// Snapshot describes the snapshot.
func (t *Tree) Snapshot() types.Snapshot { return t.info }

func (t *Tree) ref() namespace.SnapshotRef {
	return namespace.SnapshotRef{Bucket: t.info.Root, ID: t.info.ID}
}

// inCut reads a cut. It never changes, so a local replica that has it will do, however far that lags.
func (t *Tree) inCut(ctx context.Context, id object.PartitionID, fn func(*namespace.CutView) error) error {
	found := false
	read := func(v *namespace.View) error {
		cut, err := v.At(t.ref())
		if found = err == nil; !found {
			return err
		}
		return fn(cut)
	}
	if p, err := t.svc.Coord.Partition(id); err != nil {
		return err
	} else if r := p.Local(); r != nil {
		if err := txn.InLocalView(ctx, r, read); found {
			return err
		}
	}
	err := t.svc.Coord.InView(ctx, id, read)
	if !found && object.IsKind(err, object.KindStale) {
		return t.explainMissingCut(ctx, id, err)
	}
	return err
}

// errNoCut means that a partition has no cut of a listed snapshot. Unless the partition is the younger,
// a recovery has lost the cut.
var errNoCut = errors.New("the rest of the snapshot can be read")

// explainMissingCut returns deleted, unless the snapshot is still listed.
func (t *Tree) explainMissingCut(ctx context.Context, id object.PartitionID, deleted error) error {
	list, _, err := t.svc.records(ctx, t.info.Root)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(list, func(rec namespace.SnapshotRec) bool { return rec.ID == t.info.ID }) {
		return deleted
	}
	return object.Errorf(object.KindCorrupt, "a recovery has lost the part of snapshot %s in partition %d: %w", t.info.Name, id, errNoCut)
}

// dirKey is a directory of a snapshot. Its key is "" or ends in "/".
type dirKey struct {
	snapshot uint64
	key      string
}

type resolvedDir struct {
	id    object.InodeID
	moved int64 // the latest rename of it or an ancestor
}

// splitKey returns the key of the directory that contains a key, and the stored name there.
func splitKey(key string) (dir, stored string) {
	i := strings.LastIndexByte(strings.TrimSuffix(key, "/"), '/') + 1
	return key[:i], key[i:]
}

func (t *Tree) resolveDir(ctx context.Context, key string) (resolvedDir, error) {
	if key == "" {
		return resolvedDir{id: t.info.Root}, nil
	}
	if dir, ok := t.svc.dirs.Get(dirKey{t.info.ID, key}); ok {
		return dir, nil
	}
	n, moved, err := t.find(ctx, key)
	if err != nil {
		return resolvedDir{}, err
	}
	dir := resolvedDir{n.ID, max(moved, n.Moved)}
	if len(key) <= object.MaxKey {
		t.svc.dirs.Add(dirKey{t.info.ID, strings.Clone(key)}, dir)
	}
	return dir, nil
}

// find returns the inode under a key other than "", and the latest rename of a directory above it.
func (t *Tree) find(ctx context.Context, key string) (n *object.Inode, moved int64, err error) {
	parent, stored := splitKey(key)
	dir, err := t.resolveDir(ctx, parent)
	if err != nil {
		return nil, 0, err
	}
	id, err := t.lookup(ctx, dir.id, stored)
	if err == nil && id == 0 {
		err = types.ErrNoObject()
	} else if err == nil {
		n, err = t.inode(ctx, id)
	}
	return n, dir.moved, err
}

func (t *Tree) lookup(ctx context.Context, dir object.InodeID, stored string) (id object.InodeID, err error) {
	for next := dir; next != 0 && err == nil; {
		fragment := next
		next = 0
		err = t.inCut(ctx, fragment.Partition(), func(cut *namespace.CutView) (err error) {
			if id, err = cut.Lookup(fragment, stored); err != nil || id != 0 {
				return err
			}
			in, _, err := cut.Inode(fragment)
			if in != nil {
				next = namespace.MovedTo(in.Split, strings.TrimSuffix(stored, "/"))
			}
			return err
		})
	}
	return id, err
}

func (t *Tree) inode(ctx context.Context, id object.InodeID) (n *object.Inode, err error) {
	err = t.inCut(ctx, id.Partition(), func(cut *namespace.CutView) (err error) {
		n, _, err = cut.Inode(id)
		return err
	})
	if err == nil && n == nil {
		err = errDangling(id)
	}
	return n, err
}

func errDangling(id object.InodeID) error {
	return object.Errorf(object.KindCorrupt, "the name refers to missing inode %s: run \"bucketdb cluster check\"", id)
}

// Inode returns the inode under a key: "" is the root, and a directory's key ends in "/".
func (t *Tree) Inode(ctx context.Context, key string) (*object.Inode, error) {
	if key == "" {
		root, err := t.inode(ctx, t.info.Root)
		return t.withFragments(ctx, root, err)
	}
	if err := paths.CheckPath(key); err != nil {
		return nil, err
	}
	n, moved, err := t.find(ctx, key)
	if n, err = t.withFragments(ctx, n, err); err == nil {
		paths.AdvanceModified(n, moved)
	}
	n, err = t.findVersion(ctx, key, n, err)
	return n, object.WithOp(err, "stat", t.info.Bucket, key)
}

// Stat describes an object, or an explicit directory if the key ends in "/".
func (t *Tree) Stat(ctx context.Context, key string) (types.Object, error) {
	if err := paths.CheckPath(key); err != nil {
		return types.Object{}, err
	}
	n, err := t.Inode(ctx, key)
	if err == nil && n.Implicit {
		return types.Object{}, object.WithOp(types.ErrNoObject(), "stat", t.info.Bucket, key)
	}
	return types.Object{Bucket: t.info.Bucket, Key: key, Inode: n}, err
}

// Open returns a reader of an object. The caller closes it.
func (t *Tree) Open(ctx context.Context, key string) (*content.Reader, error) {
	o, err := t.Stat(ctx, key)
	if err != nil {
		return nil, err
	}
	return t.open(ctx, o.Inode)
}

// Seek returns a file's next offset that has data, or that is in a hole.
func (t *Tree) Seek(ctx context.Context, key string, off, block int64, hole bool) (int64, error) {
	r, err := t.Open(ctx, key)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	return content.SeekIn(ctx, r, off, block, hole)
}

// List returns a page of keys in byte order.
func (t *Tree) List(ctx context.Context, o types.ListOptions) (types.ListPage, error) {
	page, err := listing.ListImmutable(ctx, t.info.Bucket, t.info.Root, o, t.entries)
	return page, object.WithOp(err, "list", t.info.Bucket, o.Prefix)
}

// ListNoncurrent is List for the hidden keys of the noncurrent versions.
func (t *Tree) ListNoncurrent(ctx context.Context, o types.ListOptions) (types.ListPage, error) {
	return listing.ListImmutable(ctx, t.info.Bucket, t.info.Root, o, t.list)
}

// ReadDir returns up to limit entries of a directory after a cursor, and the next cursor ("" at the
// end). Names are as stored, without aliases. Only a dangling name has no Attr.
func (t *Tree) ReadDir(ctx context.Context, key, cursor string, limit int) (list []object.DirEntry, next string, err error) {
	if key != "" && !strings.HasSuffix(key, "/") {
		return nil, "", object.Errorf(object.KindInvalid, "a directory's key ends in \"/\"")
	}
	if err := paths.CheckPath(key); err != nil && key != "" {
		return nil, "", err
	}
	dir, err := t.resolveDir(ctx, key)
	if err != nil {
		return nil, "", object.WithOp(err, "list", t.info.Bucket, key)
	}
	list, next, err = t.page(ctx, dir.id, cursor, limit)
	return list, next, object.WithOp(err, "list", t.info.Bucket, key)
}

// entries is a listing.DirReader. It skips the noncurrent versions.
func (t *Tree) entries(ctx context.Context, dir object.InodeID, from string, limit int) ([]object.DirEntry, error) {
	return t.list(ctx, dir, max(from, firstVisible), limit)
}

// dentries reads entries without their inodes, and reports the foreign fragments.
func (t *Tree) dentries(
	ctx context.Context, dir object.InodeID, from string, limit int, foreign func(*object.Inode),
) (list []object.DirEntry, err error) {
	var split *object.Inode
	err = t.inCut(ctx, dir.Partition(), func(cut *namespace.CutView) (err error) {
		if split, _, err = cut.Inode(dir); err == nil && (split == nil || split.Split == nil) {
			split = nil
			list, err = cut.ReadDir(dir, from, limit)
		}
		return err
	})
	if err == nil && split != nil {
		return t.mergeFragments(ctx, split, from, limit, foreign)
	}
	return list, err
}

// allEntries reads entries with their inodes, and reports the foreign ones.
func (t *Tree) allEntries(
	ctx context.Context, dir object.InodeID, from string, limit int, foreign func(*object.Inode),
) ([]object.DirEntry, error) {
	list, err := t.dentries(ctx, dir, from, limit, foreign)
	if err != nil {
		return nil, err
	}
	byPartition := map[object.PartitionID][]*object.DirEntry{}
	for i := range list {
		id := list[i].Inode.Partition()
		byPartition[id] = append(byPartition[id], &list[i])
	}
	for id, entries := range byPartition {
		err := t.inCut(ctx, id, func(cut *namespace.CutView) error {
			for _, e := range entries {
				n, isForeign, err := cut.Inode(e.Inode)
				if err != nil {
					return err
				}
				if e.Attr = n; isForeign {
					foreign(n)
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	for i := range list {
		if list[i].Attr, err = t.withFragments(ctx, list[i].Attr, nil); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// Copy copies an object of a snapshot to a key, as objects.Service.Copy does.
func (svc *Service) Copy(
	ctx context.Context, mut txn.Mutation, from *Tree, key, newBucket, newKey string, o types.CopyOptions,
) (types.Object, error) {
	if o.Version != "" {
		return types.Object{}, object.Errorf(object.KindInvalid, "the noncurrent versions of a snapshot cannot be copied by key: omit the version")
	}
	return svc.Objects.CopyFrom(ctx, mut, func() (*content.Reader, error) { return from.Open(ctx, key) }, key, newBucket, newKey, o)
}
