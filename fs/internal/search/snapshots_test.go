package search

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxSnapshots is how many a site has on its shelf, and auditedArenas how many are read of each.
	maxSnapshots, auditedArenas = 3, 4

	ruleSnapshotChanged = "a snapshot differs between two reads"
)

// snapshot is one that was taken, with what its first reads have found.
type snapshot struct {
	api.Snapshot
	trees map[*arena]*model.Tree
	users int // guarded by the shelf
}

// snapshotShelf has the snapshots of a site, the oldest first. It is safe for concurrent use.
type snapshotShelf struct {
	mu  sync.Mutex
	all []*snapshot
}

// borrow returns a snapshot that fits and is not deleted until giveBack, or nil.
func (sh *snapshotShelf) borrow(rng *rand.Rand, fits func(*snapshot) bool) (_ *snapshot, giveBack func()) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for _, i := range rng.Perm(len(sh.all)) {
		if snap := sh.all[i]; fits(snap) {
			snap.users++
			return snap, func() {
				sh.mu.Lock()
				defer sh.mu.Unlock()
				snap.users--
			}
		}
	}
	return nil, func() {}
}

// add puts a snapshot on the shelf, and returns one that must make room, or nil.
func (sh *snapshotShelf) add(snap *snapshot, rng *rand.Rand) *snapshot {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.all = append(sh.all, snap)
	i := rng.IntN(len(sh.all))
	if snap = sh.all[i]; len(sh.all) <= maxSnapshots || snap.users > 0 {
		return nil
	}
	sh.all = slices.Delete(sh.all, i, i+1)
	return snap
}

// A snapshotTask uses an arena in a snapshot, whose tree there is known.
type snapshotTask func(s *site, snap *snapshot, a *arena, rng *rand.Rand)

var snapshotTasks = []action[snapshotTask]{
	{"snapshot-through-rest", func(s *site, snap *snapshot, a *arena, _ *rand.Rand) {
		s.reread(snap, a, "REST")(s.readSnapshot(snap.Snapshot, a.prefix))
	}},
	{"snapshot-through-s3", func(s *site, snap *snapshot, a *arena, _ *rand.Rand) {
		s.reread(snap, a, "S3")(s.gateway.readTree(s.ctx, api.SnapshotsDir+"/"+snap.Name+"/"+a.prefix))
	}},
	{"snapshot-through-mount", func(s *site, snap *snapshot, a *arena, rng *rand.Rand) {
		if m := s.mount(defaultMounts, rng); m != nil {
			defer m.unmount()
			s.reread(snap, a, "a mount")(m.readSnapshot(snap.Name, a.prefix))
		}
	}},
	{"snapshot-diff", diffSnapshots},
	{"snapshot-clone", cloneSnapshot},
}

// useSnapshots takes, reads and deletes snapshots of the source, and reads the points of its target.
func (w *world) useSnapshots(working context.Context) {
	rng, deck := w.rng("snapshots"), weighted(w.swarm, snapshotTasks)
	pause := pick(rng, time.Second, 4*time.Second, 10*time.Second)
	for wait.Sleep(working, upTo(rng, pause)) == nil && w.turns.Acquire(working, 1) == nil {
		s := w.source.Load()
		snap, giveBack := s.snapshots.borrow(rng, func(snap *snapshot) bool { return len(snap.trees) > 0 })
		switch {
		case w.has(mirrors) && oneIn(rng, 3):
			w.auditTarget()
		case snap != nil && len(deck) > 0 && oneIn(rng, 2):
			task, arenas := pick(rng, deck...), w.arenas.list()
			w.use(task.feature)
			task.do(s, snap, pick(rng, slices.DeleteFunc(arenas, func(a *arena) bool { return snap.trees[a] == nil })...), rng)
		case w.adopts(snapshots):
			s.takeSnapshot(rng)
		}
		giveBack()
		w.turns.Release(1)
	}
}

// latestArenas returns those in which clients are most likely at work.
func (w *world) latestArenas() []*arena {
	all := w.arenas.followed()
	return all[max(0, len(all)-auditedArenas):]
}

// createSnapshot takes a snapshot, and reports whether it knows that.
func (s *site) createSnapshot() (_ api.Snapshot, ok bool) {
	start := time.Now()
	taken, err := s.admin.CreateSnapshot(s.ctx, bucket, s.unique("s"))
	if s.isTransient(err) && !s.timeline.excuse(start).Delay {
		s.failf(ruleFailedCall, "taking a snapshot at site %s: %v", s.name, err)
	}
	return taken, s.vet("taking a snapshot", ignoring(err, object.KindBusy)) && err == nil
}

func (s *site) deleteSnapshot(name string) {
	s.vet("deleting a snapshot", ignoring(s.admin.DeleteSnapshot(s.ctx, bucket, name), object.KindBusy))
}

func (s *site) takeSnapshot(rng *rand.Rand) {
	arenas, start := s.latestArenas(), s.clock.Tick()
	taken, ok := s.createSnapshot()
	if !ok {
		return
	}
	if old := s.snapshots.add(&snapshot{Snapshot: taken, trees: s.auditSnapshot(taken, arenas, start, s.clock.Tick())}, rng); old != nil {
		s.deleteSnapshot(old.Name)
	}
}

// auditSnapshot reads some arenas in a snapshot, which must show an instant of a period.
func (s *site) auditSnapshot(snap api.Snapshot, arenas []*arena, start, end int64) map[*arena]*model.Tree {
	trees := map[*arena]*model.Tree{}
	for _, a := range arenas {
		tree, err := s.readSnapshot(snap, a.prefix)
		if object.IsKind(err, object.KindNotFound) && len(tree.Files) == 0 {
			err = nil // the model knows whether the arena may be missing
		}
		if s.vet("reading snapshot "+snap.Name+" of "+a.prefix, err) {
			if a.noteAudit("snapshot "+snap.Name+" at site "+s.name, tree, start, end); len(tree.Files) > 0 {
				trees[a] = tree
			}
		}
	}
	return trees
}

// reread returns what checks a later read of a snapshot.
func (s *site) reread(snap *snapshot, a *arena, through string) func(*model.Tree, error) {
	what := "snapshot " + snap.Name + " of " + a.prefix + " through " + through
	return func(tree *model.Tree, err error) {
		if s.vet("reading "+what, err) {
			s.wantSame(ruleSnapshotChanged, what, snap.trees[a], tree)
		}
	}
}

// diffSnapshots checks that a diff has every file that differs between two snapshots, and no key wrongly.
func diffSnapshots(s *site, from *snapshot, a *arena, rng *rand.Rand) {
	to, giveBack := s.snapshots.borrow(rng, func(other *snapshot) bool { return other != from && other.trees[a] != nil })
	defer giveBack()
	if to == nil {
		return
	}
	kinds := map[string]string{}
	for o := (api.ListOptions{Prefix: pick(rng, "", a.prefix), Limit: pick(rng, 5, 0)}); ; {
		page, err := s.admin.DiffSnapshots(s.ctx, bucket, from.Name, to.Name, o)
		if !s.vet("a diff of snapshots", err) {
			return
		}
		for _, change := range page.Changes {
			kinds[string(change.Key)] = change.Kind
		}
		if o.Cursor = page.Cursor; o.Cursor == "" {
			break
		}
	}
	before, after := from.trees[a], to.trees[a]
	for _, key := range slices.Concat(before.Paths(), after.Paths()) {
		old, had := before.Files[key]
		now, has := after.Files[key]
		want, got := "modified", kinds[a.prefix+key]
		switch {
		case key == "" || strings.HasSuffix(key, "/"):
			continue
		case !had:
			want = "added"
		case !has:
			want = "removed"
		case old.Data == now.Data && old.Mode == now.Mode && got == "": // it may differ in its times
			continue
		}
		if got != want {
			s.failf("a diff of snapshots is wrong", "from %s to %s, %s is %q, want %q", from.Name, to.Name, a.prefix+key, got, want)
		}
	}
}

// cloneSnapshot restores a snapshot as a new bucket, reads that, and deletes it.
func cloneSnapshot(s *site, snap *snapshot, a *arena, rng *rand.Rand) {
	name := s.unique("clone")
	_, err := s.admin.RestoreSnapshot(s.ctx, bucket, snap.Name, api.RestoreOptions{As: name, Path: pick(rng, "", a.prefix, a.prefix)}, nil)
	if !s.vet("cloning a snapshot", err) {
		return
	}
	tree, err := s.readBucket(name, a.prefix, &model.Tree{NoSecrets: true}, false)
	if s.vet("reading "+name, err) && s.wantSame("a clone differs from its snapshot", name+"/"+a.prefix, snap.trees[a], tree) &&
		s.vet("emptying "+name, s.purge(name, "")) {
		s.vet("deleting "+name, s.admin.DeleteBucket(s.ctx, name))
	}
}
