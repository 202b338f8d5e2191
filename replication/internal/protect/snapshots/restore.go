package snapshots

import (
	"context"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Restore makes a path or a bucket equal to a snapshot, with ordinary puts and deletes. It skips what
// is equal already, so the same call resumes an interrupted one. See DESIGN.md, "Restoring".
func (svc *Service) Restore(ctx context.Context, bucket, name string, o types.RestoreOptions) (types.RestoreProgress, error) {
	t, err := svc.Open(ctx, bucket, name)
	if err != nil {
		return types.RestoreProgress{}, err
	}
	r := &restorer{Service: svc, from: t, o: o}
	done, err := r.run(ctx)
	return done, object.WithOp(err, "restore snapshot", bucket, "")
}

// restorer is the state of one Restore across its passes.
type restorer struct {
	*Service
	from     *Tree
	o        types.RestoreOptions
	src      *object.Inode     // the snapshot's root
	keys     []string          // of the path, in order
	settings map[string][]byte // the attributes that the root of the snapshot's bucket has now
	// rollsBack marks a mirror's restore, which no quota refuses, and which stores no data.
	rollsBack bool
	compared  *Comparison // of the snapshot with the target

	// target is the bucket to change. For a clone that is yet to be created it has no Root.
	target    types.Bucket
	cipher    *content.Cipher // for the target's new files, or nil
	policy    *policy.Policy  // of the target, or nil; that of a clone allows nothing
	displaced *displaced      // or nil
	paid      *plan           // what the quota was charged for, or nil

	undoMu wait.Mutex // guards undo; held while it is created
	undo   *Tree
}

// displaced is an entry that has the name of the path, or of a directory above it, but is a file
// where the snapshot has a directory or the reverse.
type displaced struct {
	at    paths.Location
	entry object.DirEntry
	by    string // the snapshot's key
}

func (r *restorer) run(ctx context.Context) (none types.RestoreProgress, err error) {
	if err := r.prepare(ctx); err != nil {
		return none, err
	}
	if r.o.DryRun {
		p := r.newPass(newPlan(), r.o)
		if err = p.walk(ctx); err == nil {
			err = r.checkFit(ctx, p.plan)
		}
		return p.progress, p.outcome(err)
	}
	if s := r.from.info; s.Scheduled || !s.Expires.IsZero() {
		err := r.changeCatalog(ctx, txn.Mutation{}, &namespace.CatalogOp{Bucket: s.Root, Restoring: &namespace.SnapshotRec{ID: s.ID, Name: s.Name}})
		if err != nil {
			return none, err
		}
	}
	if limited := r.target.Quota.Limits(); !r.rollsBack && (limited || r.cipher != nil) {
		p := r.newPass(newPlan(), types.RestoreOptions{})
		if err = p.walk(ctx); err == nil {
			err = r.checkFit(ctx, p.plan)
		}
		if err != nil {
			return none, err
		}
		if limited {
			r.paid = p.plan
		}
	}
	if r.o.As != "" {
		if err := r.openClone(ctx); err != nil {
			return none, err
		}
	}
	if r.paid != nil {
		done, err := r.charge(ctx)
		if err != nil {
			return none, err
		}
		defer done()
	}
	p := r.newPass(nil, r.o)
	if err = p.outcome(p.walk(ctx)); err == nil && r.o.As != "" {
		err = r.finishClone(ctx)
	}
	return p.progress, err
}

// prepare finds what to restore, and where to. It changes nothing.
func (r *restorer) prepare(ctx context.Context) (err error) {
	if err := r.findPath(ctx); err != nil {
		return err
	}
	if r.src, err = r.from.Inode(ctx, ""); err != nil {
		return err
	}
	if err := r.Coord.ConfirmSettings(ctx); err != nil {
		return err
	}
	if r.target, err = r.Paths.Bucket(ctx, r.from.info.Bucket); err != nil {
		return err
	}
	r.settings = r.target.Xattrs
	if r.o.As == "" {
		r.policy = policy.Kept(r.settings[policy.Attribute])
	}
	if !r.rollsBack {
		if r.cipher, err = r.Encryption.ForObject(ctx, r.from.info.Bucket, nil); err != nil {
			return err
		}
	}
	r.compared = r.compareAll(r.from, live{r.Service}, scope{})
	switch last := r.keys[len(r.keys)-1]; {
	case r.o.As != "":
		return r.findClone(ctx)
	case r.Cluster.State().IsReadOnly(r.target.Root) && !r.rollsBack:
		return object.Errorf(object.KindReadOnly, "bucket %s is the read-only side of a mirror: promote it, or restore into a new bucket", r.target.Name)
	case r.o.Edit == nil && (last == "" || strings.HasSuffix(last, "/")):
		if r.compared, err = r.compare(ctx, r.from, live{r.Service}, scope{prefix: r.o.Path, links: true}); err != nil {
			return err
		}
	}
	return r.findDisplaced(ctx)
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

// findDisplaced looks for a name on the path that has changed its type. An object beside a prefix of
// the same name has not, whether they are in the bucket or in the snapshot.
func (r *restorer) findDisplaced(ctx context.Context) error {
	if r.o.KeepNew {
		return nil
	}
	dir, base, path := r.target.Root, "", r.keys[len(r.keys)-1]
	for base != path {
		name, _, isDir := strings.Cut(path[len(base):], "/")
		wanted, other, err := r.Paths.Entries(ctx, dir, name)
		key, otherKey := base+name, base+name+"/"
		if isDir {
			wanted, other, key, otherKey = other, wanted, otherKey, key
		}
		if err != nil || wanted == nil && other == nil {
			return err
		}
		if wanted != nil {
			dir, base = wanted.Inode, key
			continue
		}
		if _, _, err := r.from.find(ctx, otherKey); !object.IsKind(err, object.KindNotFound) {
			return err
		}
		n, err := r.Coord.GetAttr(ctx, other.Inode)
		r.displaced = &displaced{by: key, entry: object.DirEntry{Dentry: object.Dentry{Name: name, Inode: other.Inode, Type: other.Type}, Attr: n},
			at: paths.Location{Bucket: r.target.Root, Key: otherKey, Parent: dir, Dir: dir, Name: name, IsDir: !isDir}}
		return types.IgnoreStale(err)
	}
	return nil
}

// selects reports whether a key is the path or below it.
func (r *restorer) selects(key string) bool {
	return slices.ContainsFunc(r.keys, func(k string) bool {
		return k == "" || key == k || strings.HasSuffix(k, "/") && strings.HasPrefix(key, k)
	})
}

// protect precedes each change of a key, at which the target had the file have, or none. It takes the
// undo snapshot before the first, and returns the condition that the change destroys only what that
// snapshot has.
func (r *restorer) protect(ctx context.Context, key string, have *object.DirEntry) (cond namespace.Cond, err error) {
	absent := namespace.Cond{NoneMatch: []string{"*"}}
	if r.o.As != "" {
		return absent, nil
	} else if r.o.NoUndo {
		return cond, nil
	}
	undo, err := r.undoSnapshot(ctx)
	switch {
	case err != nil || have == nil:
		return absent, err
	case have.Attr == nil: // a dangling name has nothing to lose
		return cond, nil
	}
	saved, _, err := undo.find(ctx, key)
	if object.IsKind(err, object.KindNotFound) {
		return cond, errChangedMeanwhile
	} else if err != nil {
		return cond, err
	}
	return namespace.Cond{Version: saved.Version}, nil
}

var errChangedMeanwhile = object.Errorf(object.KindPrecondition, "another client changed it during the restore, so it was left as it is")

func (r *restorer) undoSnapshot(ctx context.Context) (_ *Tree, err error) {
	r.undoMu.Lock()
	defer r.undoMu.Unlock()
	if r.undo == nil {
		if r.undo, err = r.createUndo(ctx, r.from); err == nil && r.o.OnUndo != nil {
			r.o.OnUndo(r.undo.info)
		}
	}
	return r.undo, err
}
