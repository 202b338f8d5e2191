package snapshots

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// restoreWorkers is how many files of a directory are restored at once.
	restoreWorkers = 16
	// maxLinked bounds the files whose other names a restore waits for. Further hard links become
	// separate files that share their data.
	maxLinked = 1 << 20
)

// Restore makes a path or a bucket equal to a snapshot, with ordinary puts and deletes that share the
// snapshot's data. It skips what is equal already, so the same call resumes an interrupted one.
func (svc *Service) Restore(ctx context.Context, bucket, name string, o types.RestoreOptions) (types.RestoreProgress, error) {
	t, err := svc.Open(ctx, bucket, name)
	if err != nil {
		return types.RestoreProgress{}, err
	}
	r := &restorer{Service: svc, from: t, o: o, root: t.info.Root, linked: map[object.InodeID]linkedFile{}}
	err = r.run(ctx)
	return r.progress, object.WithOp(err, "restore snapshot", bucket, "")
}

type restorer struct {
	*Service
	from   *Tree
	o      types.RestoreOptions
	keys   []string                      // of the path, in order
	root   object.InodeID                // of the target
	linked map[object.InodeID]linkedFile // by inode in the snapshot

	mu       sync.Mutex // guards what follows
	progress types.RestoreProgress
	failure  error // the first
}

// linkedFile is a restored file that has more names to come.
type linkedFile struct {
	id    object.InodeID
	names uint32
}

func (r *restorer) run(ctx context.Context) error {
	if err := r.findPath(ctx); err != nil {
		return err
	}
	if s := r.from.info; s.Scheduled {
		err := r.changeCatalog(ctx, coord.Mutation{}, &namespace.CatalogOp{Bucket: s.Root, Restoring: &namespace.SnapshotRec{ID: s.ID, Name: s.Name}})
		if err != nil {
			return err
		}
	}
	src, err := r.from.Inode(ctx, "")
	if err != nil {
		return err
	}
	if r.o.As != "" {
		if r.root, err = r.openClone(ctx, src); err != nil {
			return err
		}
	}
	if err := r.restoreDir(ctx, "", src, r.root, r.o.As != ""); err != nil {
		return err
	}
	if r.failure != nil {
		return object.Errorf(object.KindOf(r.failure), "%d keys were not restored, and running it again retries them; the first: %w", r.progress.Failed, r.failure)
	}
	if r.o.As != "" {
		return r.finishClone(ctx)
	}
	return nil
}

// findPath sets the keys that the path stands for in the snapshot: a file, a directory or both.
func (r *restorer) findPath(ctx context.Context) error {
	if r.o.Path == "" {
		r.keys = []string{""}
		return nil
	}
	for _, key := range slices.Compact([]string{r.o.Path, strings.TrimSuffix(r.o.Path, "/") + "/"}) {
		if _, err := r.from.Inode(ctx, key); err == nil {
			r.keys = append(r.keys, key)
		} else if !object.IsKind(err, object.KindNotFound) {
			return err
		}
	}
	if r.keys == nil {
		return object.Errorf(object.KindNotFound, "snapshot %s has no file or directory %q", r.from.info.Name, r.o.Path)
	}
	return nil
}

// selects reports whether a key is the path or below it.
func (r *restorer) selects(key string) bool {
	return slices.ContainsFunc(r.keys, func(k string) bool {
		return k == "" || key == k || strings.HasSuffix(k, "/") && strings.HasPrefix(key, k)
	})
}

// restoreDir restores the directory src, or only what leads to the path, into dst. created means
// that dst is new.
func (r *restorer) restoreDir(ctx context.Context, base string, src *object.Inode, dst object.InodeID, created bool) error {
	start := ""
	if !r.selects(base) {
		start, _ = listing.StartIn(base, r.o.Path)
	}
	err := r.eachPair(ctx, base, dirCursor{read: r.from.entries, dir: src.ID, from: start}, dst)
	if err != nil || !created && !r.selects(base) {
		return err
	}
	want := r.edited(src)
	if r.o.As != "" && (!created || base == "") { // the clone's users may have changed it
		live, err := r.Coord.GetAttr(ctx, dst)
		if err != nil {
			return err
		}
		if !live.Implicit || src.Implicit { // or else a key below it has created it, with defaults
			live.Atime, live.Mtime = src.Atime, src.Mtime
			want = live
		}
	}
	changed, err := r.restoreAttributes(ctx, base, want, dst)
	if base == "" && err == nil {
		return nil
	}
	return r.count(base, changed || created, err)
}

// eachPair makes the entries of dst equal to those of src.
func (r *restorer) eachPair(ctx context.Context, base string, src dirCursor, dst object.InodeID) (err error) {
	files, ctx := errgroup.WithContext(ctx)
	files.SetLimit(restoreWorkers)
	last := r.keys[len(r.keys)-1]
	for p, readErr := range pairs(ctx, src, dirCursor{read: r.liveEntries, dir: dst, from: src.from}) {
		key := base + p.stored
		if err = readErr; err != nil || !r.selects(key) && key > last {
			break
		}
		e := p.either()
		at := &paths.Location{Bucket: r.root, Key: key, Dir: dst, Name: e.Name, IsDir: e.Type == object.TypeDirectory}
		switch {
		case !r.selects(key) && !(at.IsDir && strings.HasPrefix(last, key)), p.a == nil && (r.o.KeepNew || r.o.As != ""):
		case p.a != nil && p.a.Attr == nil:
			err = r.count(key, false, errDangling(p.a.Inode))
		case at.IsDir:
			err = r.restoreSubdir(ctx, at, p)
		case p.a == nil:
			files.Go(func() error { return r.delete(ctx, at, 0) })
		case p.a.Attr.Nlink > 1:
			err = r.restoreLinked(ctx, at, p)
		default:
			files.Go(func() error {
				_, err := r.restoreFile(ctx, at, p)
				return err
			})
		}
		if err != nil {
			break
		}
	}
	if first := files.Wait(); first != nil {
		return first
	}
	return err
}

func (r *restorer) restoreSubdir(ctx context.Context, at *paths.Location, p pair) error {
	switch {
	case p.a == nil:
		if err := r.eachPair(ctx, at.Key, dirCursor{}, p.b.Inode); err != nil {
			return err
		}
		return r.delete(ctx, at, p.b.Inode)
	case p.b != nil:
		return r.restoreDir(ctx, at.Key, p.a.Attr, p.b.Inode, false)
	}
	node := newLike(r.edited(p.a.Attr))
	node.Parent, node.ETagValue = at.Dir, ""
	var made *object.Inode
	err := r.allow(at.Key, false)
	if err == nil { // in the partition of the original, which has its files' chunks
		made, err = r.Dentries.MakeDir(ctx, coord.Mutation{}, at.Dir, at.Name, node, p.a.Inode.Partition(), 0, false)
	}
	if err != nil {
		return r.count(at.Key, false, err)
	}
	return r.restoreDir(ctx, at.Key, p.a.Attr, made.ID, true)
}

// restoreFile returns the inode that has the snapshot's file under the key, or 0 if none does.
func (r *restorer) restoreFile(ctx context.Context, at *paths.Location, p pair) (object.InodeID, error) {
	src := r.edited(p.a.Attr)
	if r.keeps(src, p.b) {
		if sameFile(src, p.b.Attr) {
			return p.b.Inode, r.count(at.Key, false, nil)
		}
		return 0, r.count(at.Key, false, nil)
	}
	if err := r.allow(at.Key, false); err != nil {
		return 0, r.count(at.Key, false, err)
	}
	data, err := r.Content.OpenInSnapshot(ctx, r.from.ref(), src)
	if err != nil {
		return 0, r.count(at.Key, false, err)
	}
	defer data.Close()
	n, err := r.Objects.PutShared(ctx, at, newLike(src), data, r.o.As == "")
	if object.IsKind(err, object.KindPrecondition) { // a user of the clone came first
		return 0, r.count(at.Key, false, nil)
	} else if err != nil {
		return 0, r.count(at.Key, false, err)
	}
	return n.ID, r.count(at.Key, true, nil)
}

// keeps reports whether the target's file, which may be nil, stays. An unfinished clone may be in use
// already, so nothing in it is replaced.
func (r *restorer) keeps(src *object.Inode, have *object.DirEntry) bool {
	if have == nil || r.o.As != "" {
		return have != nil
	}
	linkedSince := have.Attr != nil && src.Nlink == 1 && have.Attr.Nlink > 1
	return sameFile(src, have.Attr) && (r.o.KeepNew || !linkedSince)
}

// restoreLinked restores one name of a file that has several.
func (r *restorer) restoreLinked(ctx context.Context, at *paths.Location, p pair) error {
	first, seen := r.linked[p.a.Inode]
	if !seen {
		id, err := r.restoreFile(ctx, at, p)
		if id != 0 && len(r.linked) < maxLinked {
			r.linked[p.a.Inode] = linkedFile{id, p.a.Attr.Nlink - 1}
		}
		return err
	}
	if first.names--; first.names == 0 {
		delete(r.linked, p.a.Inode)
	} else {
		r.linked[p.a.Inode] = first
	}
	if idOf(p.b) == first.id || p.b != nil && r.o.As != "" {
		return r.count(at.Key, false, nil)
	}
	err := r.allow(at.Key, false)
	if err == nil && p.b != nil {
		err = r.Objects.DeleteAt(ctx, at, 0)
	}
	if err == nil {
		err = r.Objects.LinkAt(ctx, at, first.id)
	}
	return r.count(at.Key, true, err)
}

// delete removes a file, or the emptied directory dir.
func (r *restorer) delete(ctx context.Context, at *paths.Location, dir object.InodeID) error {
	err := r.allow(at.Key, true)
	if err == nil {
		err = types.IgnoreNotFound(r.Objects.DeleteAt(ctx, at, dir))
	}
	return r.record(at.Key, &r.progress.Deleted, err)
}

func (r *restorer) allow(key string, deletes bool) error {
	if r.o.Allow == nil {
		return nil
	}
	return r.o.Allow(key, deletes)
}

func (r *restorer) edited(n *object.Inode) *object.Inode {
	if r.o.Edit == nil {
		return n
	}
	edited := *n
	edited.Meta, edited.Xattrs = maps.Clone(n.Meta), maps.Clone(n.Xattrs)
	r.o.Edit(&edited)
	return &edited
}

// newLike returns the record of a new inode with the attributes of src. An object lock is not copied.
func newLike(src *object.Inode) object.Inode {
	n := dentries.NewInode(src.Type, types.NewNode{Mode: src.Mode, UID: src.UID, GID: src.GID, Rdev: src.Rdev,
		Target: src.Target, Xattrs: src.Xattrs, ETag: src.ETag()})
	n.Atime, n.Mtime, n.Implicit = src.Atime, src.Mtime, src.Implicit
	n.ContentType, n.Meta, n.SHA256, n.SSE = src.ContentType, src.Meta, src.SHA256, src.SSE
	return n
}

// count records a key as restored, unchanged or failed.
func (r *restorer) count(key string, changed bool, err error) error {
	if changed {
		return r.record(key, &r.progress.Restored, err)
	}
	return r.record(key, &r.progress.Unchanged, err)
}

// record increments a counter, or Failed after an error that concerns only this key. It returns any
// other error, which ends the restore.
func (r *restorer) record(key string, counter *int64, err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		err = object.Errorf(object.KindOf(err), "%q: %w", key, err)
		switch object.KindOf(err) {
		case object.KindPermission, object.KindCorrupt, object.KindNotEmpty, object.KindExists:
		case object.KindQuota: // later deletions may free the space for the next run
		default:
			return err
		}
		if counter = &r.progress.Failed; r.failure == nil {
			r.failure = err
		}
	}
	if *counter++; r.o.Progress != nil {
		r.o.Progress(r.progress)
	}
	return nil
}
