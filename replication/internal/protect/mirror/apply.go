package mirror

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file applies a target's operations on names. They keep no versions and have no webhook events.
// settle.go keeps what they displace.

const (
	// applyWorkers is how many operations of a request run at once.
	applyWorkers = 16
	// purgeFor is how long one request deletes, or settles.
	purgeFor = 5 * time.Second
	// removedPrefix begins the names of removed directories in the stash.
	removedPrefix = "removed-"
)

// applier applies the operations of one request.
type applier struct {
	*Service
	m     *record
	base  snapshots.Inodes
	phase uint8
	stash string // its name in the root
	note  func() (note, error)

	moving wait.Mutex // directories move one at a time, because their transactions would abort each other
	mu     sync.Mutex // guards dirs
	dirs   map[string]*knownDir
}

type knownDir struct {
	mu wait.Mutex // held while it is looked up or created
	id object.InodeID
}

func (svc *Service) newApplier(ctx context.Context, m *record, phase uint8) *applier {
	return &applier{Service: svc, m: m, base: snapshots.Inodes{Tree: svc.base(m)}, phase: phase, stash: ".bucketdb-mirror-" + m.Next.ID.String(),
		dirs: map[string]*knownDir{}, note: wait.OnceValues(func() (note, error) { return svc.readNote(ctx, m) })}
}

// errMore ends an operation that has used up its time.
var errMore = errors.New("there is more to do")

// run applies operations, and reports whether they have to be sent again to be complete.
func (a *applier) run(ctx context.Context, ops []op) (more bool, _ error) {
	g, ctx := errgroup.WithContext(ctx)
	if g.SetLimit(applyWorkers); a.phase == phaseAttach {
		g.SetLimit(1)
	}
	applied := map[string]chan struct{}{} // by key; each is closed once its operation has succeeded
	for i := range ops {
		o := &ops[i]
		after, done := applied[o.follows()], make(chan struct{})
		if isVersion(o.Key) {
			applied[o.Key] = done
		}
		g.Go(func() error {
			err := awaitClosed(ctx, after)
			if err == nil {
				err = a.apply(ctx, o)
			}
			if err == nil {
				close(done)
			} else if o.Key != "" {
				return object.Errorf(object.KindOf(err), "the target cannot store %s: %w", quoteKey(o.Key), err)
			}
			return err
		})
	}
	if err := g.Wait(); !errors.Is(err, errMore) {
		return false, err
	}
	return true, nil
}

// awaitClosed waits until a channel, which may be nil, is closed. It fails once ctx has ended.
func awaitClosed(ctx context.Context, done chan struct{}) error {
	if done != nil {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func (a *applier) apply(ctx context.Context, o *op) error {
	if o.writesFile(a.phase) {
		return a.create(ctx, o)
	}
	return [...]func(context.Context, *op) error{
		phaseHold: a.hold, phaseRemove: a.remove, phasePurge: a.purge, phaseAttach: a.attach,
		phaseFiles: a.createDir, phaseDirs: a.describeDir, phaseFinish: a.finish,
	}[a.phase](ctx, o)
}

// once commits a change exactly once. try must route its names again each time.
func (a *applier) once(ctx context.Context, try func(txn.Mutation) (*namespace.Result, error)) error {
	_, err := a.Coord.Idempotent(ctx, txn.Mutation{}, try)
	return err
}

// splitKey returns the key of the directory that has a key, and the name there.
func splitKey(key string) (dir, name string) {
	key = strings.TrimSuffix(key, "/")
	i := strings.LastIndexByte(key, '/') + 1
	return key[:i], key[i:]
}

// parent returns the directory that has a key's name, which it creates if necessary, and that name.
func (a *applier) parent(ctx context.Context, key string) (object.InodeID, string, error) {
	dir, name := splitKey(key)
	id, err := a.dir(ctx, dir)
	return id, name, err
}

// dir returns the directory with a key. It creates those that are missing, with any attributes.
func (a *applier) dir(ctx context.Context, key string) (object.InodeID, error) {
	if key == "" {
		return a.m.Bucket, nil
	}
	a.mu.Lock()
	known := a.dirs[key]
	if known == nil {
		known = new(knownDir)
		a.dirs[key] = known
	}
	a.mu.Unlock()
	known.mu.Lock()
	defer known.mu.Unlock()
	if known.id != 0 {
		return known.id, nil
	}
	parent, name, err := a.parent(ctx, key)
	if err != nil {
		return 0, err
	}
	node := dentries.NewInode(object.TypeDirectory, types.NewNode{Mode: 0o700}, a.Cluster.Now())
	node.Parent = parent
	err = a.once(ctx, func(mut txn.Mutation) (_ *namespace.Result, err error) {
		if known.id, err = a.Paths.Subdir(ctx, parent, name); known.id != 0 || err != nil {
			return nil, err
		}
		made, err := a.Dentries.MakeDir(ctx, mut, parent, name, node, a.Coord.RandomPartition(), txn.Resolution{}, false)
		if object.IsKind(err, object.KindExists) { // another request was first
			known.id, err = a.Paths.Subdir(ctx, parent, name)
		} else if err == nil {
			known.id = made.ID
		}
		return nil, err
	})
	return known.id, err
}

func (a *applier) createDir(ctx context.Context, o *op) error {
	_, err := a.dir(ctx, o.Key)
	return err
}

func (a *applier) hold(ctx context.Context, o *op) error {
	n, dir, err := a.base.Find(ctx, o.Key)
	if err != nil {
		return err
	}
	stash, err := a.dir(ctx, a.stash+"/")
	if err != nil {
		return err
	}
	if _, name := splitKey(o.Key); n.IsDir() {
		return a.moveDir(ctx, dir, name, stash, o.Stashed.String())
	}
	if err = a.link(ctx, n.ID, stash, o.Stashed.String()); object.IsKind(err, object.KindTooManyLinks) {
		return a.refer(ctx, stash, o.Stashed, n.ID)
	}
	return err
}

func (a *applier) remove(ctx context.Context, o *op) error {
	if isVersion(o.Key) {
		return a.removeVersion(ctx, o.Key)
	}
	n, dir, err := a.base.Find(ctx, o.Key)
	if err != nil {
		return types.IgnoreNotFound(err)
	}
	_, name := splitKey(o.Key)
	if !n.IsDir() {
		return a.unlink(ctx, dir, name)
	}
	stash, err := a.dir(ctx, a.stash+"/")
	if err != nil {
		return err
	}
	return a.moveDir(ctx, dir, name, stash, removedPrefix+n.ID.String())
}

func (a *applier) attach(ctx context.Context, o *op) error {
	stash, err := a.dir(ctx, a.stash+"/")
	if err != nil {
		return err
	}
	dir, name, err := a.parent(ctx, o.Key)
	if err != nil {
		return err
	}
	return a.moveDir(ctx, stash, o.Stashed.String(), dir, name)
}

// moveDir moves a directory, unless it has left already.
func (a *applier) moveDir(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string) error {
	a.moving.Lock()
	defer a.moving.Unlock()
	return a.once(ctx, func(mut txn.Mutation) (*namespace.Result, error) {
		_, e, err := a.Paths.Entries(ctx, dir, name)
		if e == nil {
			return nil, err
		}
		return a.Rename.MoveDir(ctx, mut, dir, e, newDir, newName)
	})
}

// link makes a name lead to a file, in place of any other.
func (a *applier) link(ctx context.Context, file, dir object.InodeID, name string) error {
	e, _, err := a.Paths.Entries(ctx, dir, name)
	if e != nil && e.Inode != file {
		err = a.unlink(ctx, dir, name)
	}
	if err != nil || e != nil && e.Inode == file {
		return err
	}
	return a.once(ctx, func(mut txn.Mutation) (*namespace.Result, error) {
		return a.Dentries.Link(ctx, mut, file, dir, name, txn.Resolution{}, false)
	})
}

// locate returns a location without a key, at which the pipeline saves no versions.
func (a *applier) locate(dir object.InodeID, name string) *paths.Location {
	return &paths.Location{Bucket: a.m.Bucket, Parent: dir, Dir: a.Coord.FragmentOf(dir, name), Name: name}
}

func (a *applier) unlink(ctx context.Context, dir object.InodeID, name string) error {
	_, err := a.Files.Pipeline.Do(ctx, txn.Mutation{}, pipeline.Step{Step: namespace.Step{Unlink: &namespace.Unlink{}}, Location: a.locate(dir, name)})
	return types.IgnoreNotFound(err)
}

func (a *applier) purge(ctx context.Context, o *op) error {
	if o.Everything {
		return a.empty(ctx, a.m.Bucket, "", time.Now().Add(purgeFor))
	}
	stash, err := a.Paths.Subdir(ctx, a.m.Bucket, a.stash)
	if stash == 0 {
		return err
	}
	return a.empty(ctx, stash, removedPrefix, time.Now().Add(purgeFor))
}

func (a *applier) finish(ctx context.Context, o *op) error {
	stash, err := a.Paths.Subdir(ctx, a.m.Bucket, a.stash)
	if stash != 0 {
		err = a.deleteTree(ctx, a.m.Bucket, a.stash, stash, time.Now().Add(purgeFor))
	}
	m := *a.m // the operations of a request run in parallel
	if err == nil {
		err = a.settle(ctx, &m, purgeFor)
	}
	if err != nil {
		return err
	}
	return a.imprint(txn.WithGeneration(ctx, m.Generation), a.m.Bucket, o.Attr)
}

func (a *applier) deleteTree(ctx context.Context, parent object.InodeID, name string, dir object.InodeID, until time.Time) error {
	if err := a.empty(ctx, dir, "", until); err != nil {
		return err
	}
	return a.once(ctx, func(mut txn.Mutation) (*namespace.Result, error) {
		return a.Dentries.RemoveDir(ctx, mut, namespace.DropDentry{Dir: parent, Name: name, Inode: dir}, txn.Resolution{})
	})
}

// empty deletes the entries of a directory whose names have a prefix, or returns errMore.
func (a *applier) empty(ctx context.Context, dir object.InodeID, prefix string, until time.Time) error {
	for names := (paths.Names{From: prefix, Through: prefix, Limit: batchOps}); ; {
		_, entries, stored, err := a.Paths.ReadEntries(ctx, nil, dir, names, false, false)
		if err != nil || len(entries) == 0 {
			return err
		}
		var files errgroup.Group
		files.SetLimit(applyWorkers)
		for _, e := range entries {
			if e.Type != object.TypeDirectory {
				files.Go(func() error { return a.unlink(ctx, dir, e.Name) })
			} else if err == nil {
				err = a.deleteTree(ctx, dir, e.Name, e.Inode, until)
			}
			if err == nil && time.Now().After(until) {
				err = errMore
			}
			if err != nil {
				break
			}
		}
		if failed := files.Wait(); failed != nil {
			return failed
		} else if err != nil {
			return err
		}
		names.From = stored[len(stored)-1] + "\x00"
	}
}

func (a *applier) describeDir(ctx context.Context, o *op) error {
	dir, err := a.dir(ctx, o.Key)
	if err != nil {
		return err
	}
	return a.imprint(ctx, dir, o.Attr)
}

// imprint gives an inode exactly these attributes.
func (a *applier) imprint(ctx context.Context, id object.InodeID, attr *attributes) error {
	like := &namespace.SetAttr{Inode: id, Like: new(attr.inode())}
	_, err := a.Files.Pipeline.Do(ctx, txn.Mutation{}, pipeline.Step{Change: &pipeline.Change{Inode: id, SetAttr: like}})
	return err
}
