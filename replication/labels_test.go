package replication

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// forest changes the trees of three buckets at random, and checks their labels against them.
type forest struct {
	t     *testing.T
	n     *Node
	rng   *rand.Rand
	roots map[object.InodeID]string
	// These are from the last walk.
	dirs, files []treeName
	links       map[object.InodeID]map[object.InodeID]uint32 // by inode and bucket
}

// treeName is a name in a forest. A bucket's root has only ino and bucket.
type treeName struct {
	dir, ino, bucket object.InodeID
	name, key        string
}

func newForest(t *testing.T, n *Node) *forest {
	f := &forest{t: t, n: n, rng: testrand.New(t), roots: map[object.InodeID]string{}}
	for _, name := range []string{"one", "two", "three"} {
		b, err := n.CreateBucket(t.Context(), name, "me")
		must(t, err)
		f.roots[b.Root] = name
	}
	f.walk()
	return f
}

func (f *forest) walk() {
	f.dirs, f.files, f.links = nil, nil, map[object.InodeID]map[object.InodeID]uint32{}
	for _, root := range slices.Sorted(maps.Keys(f.roots)) {
		f.dirs = append(f.dirs, treeName{ino: root, bucket: root})
	}
	for i := 0; i < len(f.dirs); i++ {
		d := f.dirs[i]
		entries, _, err := f.n.AllEntries(f.t.Context(), d.ino, "", MaxListLimit)
		must(f.t, err)
		for _, e := range entries {
			at := treeName{dir: d.ino, ino: e.Inode, bucket: d.bucket, name: e.Name, key: d.key + e.Name}
			if f.links[e.Inode] == nil {
				f.links[e.Inode] = map[object.InodeID]uint32{}
			}
			if f.links[e.Inode][d.bucket]++; e.Type != object.TypeDirectory {
				f.files = append(f.files, at)
				continue
			}
			at.key += "/"
			f.dirs = append(f.dirs, at)
		}
	}
}

func (f *forest) pick(from []treeName) treeName { return from[f.rng.IntN(len(from))] }

// change makes one change, which may fail.
func (f *forest) change() error {
	ctx, n, to, name := f.t.Context(), f.n, f.pick(f.dirs), fmt.Sprint("n", f.rng.IntN(1000))
	subdirs := f.dirs[len(f.roots):]
	switch op := f.rng.IntN(14); {
	case len(subdirs) < 6 || op == 0:
		_, _, err := n.Create(ctx, to.ino, name, NewNode{Type: object.TypeDirectory, Mode: 0o755}, true)
		return err
	case len(f.files) < 10 || op == 1:
		_, err := n.CreateWith(ctx, to.ino, name, NewNode{Mode: 0o644}, strings.NewReader("text"), WriteOptions{Size: 4})
		return err
	case op < 4:
		_, err := n.Link(ctx, f.pick(f.files).ino, to.ino, name)
		return err
	case op < 9:
		from := f.pick(f.files)
		if op > 6 {
			from = f.pick(subdirs)
		}
		if f.rng.IntN(4) == 0 {
			to.ino = from.dir
		}
		return n.Rename(ctx, from.dir, from.name, to.ino, name, RenameFlags{})
	case op < 11:
		all := slices.Concat(f.files, subdirs)
		from, over := f.pick(all), f.pick(all)
		return n.Rename(ctx, from.dir, from.name, over.dir, over.name, RenameFlags{Exchange: op == 9})
	case op == 11:
		at := f.pick(f.files)
		return n.Unlink(ctx, at.dir, at.name)
	case op == 12: // a condition makes the file's partition take part
		at := f.pick(f.files)
		return n.Delete(ctx, f.roots[at.bucket], at.key, Conditions{IfNoneMatch: []string{"other"}})
	}
	at := f.pick(f.files)
	_, err := n.Put(ctx, f.roots[at.bucket], at.key, strings.NewReader("put!"), PutOptions{Size: 4, Cond: Conditions{IfNoneMatch: []string{"other"}}})
	return err
}

// crashDuring makes one change, of whose entries only the first few are proposed.
func (f *forest) crashDuring() {
	var left atomic.Int64
	left.Store(int64(f.rng.IntN(16)))
	crash := func(object.PartitionID) error {
		if left.Add(-1) < 0 {
			return object.Errorf(object.KindTimeout, "the coordinator has crashed")
		}
		return nil
	}
	f.n.coord.Hooks.BeforePropose.Store(&crash)
	defer f.n.coord.Hooks.BeforePropose.Store(nil)
	_ = f.change()
}

// checkInvariants checks what authorization and snapshots rely on, and returns how many labels were
// trusted.
func (f *forest) checkInvariants() (trusted int) {
	f.t.Helper()
	labels, err := f.n.Labels(f.t.Context(), slices.Collect(maps.Keys(f.links))...)
	must(f.t, err)
	for ino, l := range labels {
		if l.Trusted() {
			trusted++
		}
		for bucket := range f.links[ino] {
			if l.Trusted() && bucket != l.Inode.Home() || !l.Marks.Covers(bucket) && !l.Inode.IsIn(bucket) {
				f.t.Fatalf("inode %s has a name in %s, but the label %v under the marks %+v", ino, bucket, l.Inode.Labels(), *l.Marks)
			}
		}
	}
	return trusted
}

// checkAtRest waits until no bucket is marked, and checks the counts of links and the usage.
func (f *forest) checkAtRest() {
	f.t.Helper()
	waitFor(f.t, "the marks to go", func() bool { marks := f.n.LabelMarks(); return !marks.Any() })
	checkWholeAtRest(f.t, f.n)
	f.walk()
	if trusted := f.checkInvariants(); trusted == 0 {
		f.t.Error("no label is trusted")
	}
	inodes := map[object.InodeID]int64{}
	for ino, want := range f.links {
		n, err := f.n.GetAttr(f.t.Context(), ino)
		must(f.t, err)
		got := map[object.InodeID]uint32{n.Home(): n.Nlink}
		if inodes[n.Home()]++; n.IsDir() {
			got[n.Home()] = 1
		}
		for _, b := range n.Buckets {
			if got[b.Bucket] = b.Links; b.Bucket != n.Home() && f.n.cluster.Uses(formats.UnfinishedUsage) {
				inodes[b.Bucket]++
			}
		}
		if !maps.Equal(got, want) || len(n.Buckets) == 1 {
			f.t.Errorf("inode %s counts the links %v, and has %v", ino, got, want)
		}
	}
	for root, name := range f.roots {
		if u, err := f.n.BucketUsage(f.t.Context(), Bucket{Name: name, Root: root}); err != nil || u.Inodes != inodes[root] {
			f.t.Errorf("bucket %s is charged for %d inodes, and has %d: %v", name, u.Inodes, inodes[root], err)
		}
	}
}

func (f *forest) run(steps int) {
	for range steps {
		if f.rng.IntN(5) == 0 {
			f.crashDuring()
		} else if err := f.change(); object.IsKind(err, object.KindConflict) {
			f.t.Fatalf("a change failed without a competitor: %v", err)
		}
		// The verifier works meanwhile, and the next change finds it at any of its steps.
		time.Sleep(time.Duration(f.rng.Int64N(int64([]time.Duration{time.Millisecond, 100 * time.Millisecond, time.Second}[f.rng.IntN(3)]))))
		f.walk()
		f.checkInvariants()
	}
}

func TestLabelsFollowMovesAndCrashes(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		cfg.Partitions, cfg.LeasePeriod = 3, time.Second
		f := newForest(t, openNode(t, cfg))
		if marks := f.n.LabelMarks(); marks.Any() {
			t.Fatalf("a new cluster has the marks %+v", marks)
		}
		for range 3 {
			f.run(80)
			f.checkAtRest()
		}
	})
}

func TestLabelsAreVerifiedAfterAnUpgrade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		cfg.Partitions, cfg.LeasePeriod = 3, time.Second
		old, err := speaking(t, cfg, transport.MinVersion, formats.Tenants.Protocol()-1)
		must(t, err)
		f := newForest(t, old)
		f.run(120)
		// Its one name is in another bucket than its record says.
		from, to := f.dirs[0].ino, f.dirs[1].ino
		stray := createIn(t, old, from, "stray", NewNode{Type: object.TypeRegular})
		_, err = old.Link(t.Context(), stray, to, "stray")
		must(t, errors.Join(err, old.Unlink(t.Context(), from, "stray")))
		if n, err := old.GetAttr(t.Context(), stray); err != nil || n.Bucket != from {
			t.Fatalf("the older protocol has stored %+v: %v", n, err)
		}
		must(t, old.Close())

		f.n = openNode(t, cfg)
		waitFor(t, "the node's versions to be on record", func() bool { return f.n.cluster.State().AllSpeak(formats.Tenants.Protocol()) })
		if p := f.n.LabelProgress(t.Context()); p != nil {
			t.Errorf("before the first write: %+v", p)
		}
		// The verifier gets as far as the start, and the node restarts.
		var left atomic.Int64
		left.Store(int64(cfg.Partitions) + 2)
		stall := func(object.PartitionID) error {
			if left.Add(-1) < 0 {
				return object.Errorf(object.KindUnavailable, "the verifier is stalled")
			}
			return nil
		}
		f.n.coord.Hooks.BeforePropose.Store(&stall)
		must(t, f.n.coord.Require(t.Context(), formats.Tenants))
		waitFor(t, "the verifier to stall", func() bool { return left.Load() < 0 })
		if p := f.n.LabelProgress(t.Context()); p == nil || !p.All || p.Partitions != cfg.Partitions {
			t.Errorf("after the start: %+v", p)
		}
		must(t, f.n.Close())

		f.n = openNode(t, cfg)
		f.run(40)
		f.checkAtRest()
		if p := f.n.LabelProgress(t.Context()); p != nil {
			t.Errorf("at the end: %+v", p)
		}
	})
}

func TestRenamesWithinABucketDoNotKeepMarks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		box, directory := boxRoot(t, n), NewNode{Type: object.TypeDirectory}
		other, err := n.CreateBucket(ctx, "other", "me")
		must(t, err)
		createIn(t, n, createIn(t, n, box, "moved", directory), "file", NewNode{Type: object.TypeRegular})
		createIn(t, n, box, "0", directory)
		slow := func(id object.PartitionID) error {
			if id != object.Control { // so that the rename record is hardly ever free
				time.Sleep(5 * time.Millisecond)
			}
			return nil
		}
		n.coord.Hooks.BeforePropose.Store(&slow)
		must(t, n.Rename(ctx, box, "moved", other.Root, "moved", RenameFlags{}))
		for i, marks := 0, n.LabelMarks(); marks.Any(); i, marks = i+1, n.LabelMarks() {
			if i == 200 {
				t.Fatalf("after %d renames, the marks are %+v", i, marks)
			}
			must(t, n.Rename(ctx, box, fmt.Sprint(i), box, fmt.Sprint(i+1), RenameFlags{}))
		}
		checkWholeAtRest(t, n)
	})
}

func TestAuthorizedChangeStaysInItsBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		box := boxRoot(t, n)
		other, err := n.CreateBucket(ctx, "other", "me")
		must(t, err)
		dir := createIn(t, n, box, "dir", NewNode{Type: object.TypeDirectory})
		file := createIn(t, n, dir, "file", NewNode{Type: object.TypeRegular})
		late := WithAuthorized(ctx, func() *Authorized { return &Authorized{Buckets: []object.InodeID{box}} })
		_, err = n.SetAttr(late, file, SetAttr{Mode: new(uint32(0o644))})
		must(t, err)
		must(t, n.Rename(ctx, box, "dir", other.Root, "dir", RenameFlags{}))
		_, err = n.SetAttr(late, file, SetAttr{Mode: new(uint32(0o600))})
		if !object.IsKind(err, object.KindUnavailable) && !object.IsKind(err, object.KindStale) {
			t.Errorf("a change right after the move: %v", err)
		}
		waitFor(t, "the marks to go", func() bool { marks := n.LabelMarks(); return !marks.Any() })
		_, changed := n.SetAttr(late, file, SetAttr{Mode: new(uint32(0o600))})
		_, unnamed := n.Tmpfile(late, object.ClientID{1}, dir, NewNode{}, false)
		for _, err := range []error{changed, unnamed, n.Rename(late, dir, "file", box, "taken", RenameFlags{})} {
			if !object.IsKind(err, object.KindStale) {
				t.Errorf("a change that was authorized before the move: %v", err)
			}
		}
	})
}

func TestFirstSnapshotKeepsNothingOfOtherBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		_, err := n.CreateBucket(ctx, "other", "me")
		must(t, err)
		file := mustPut(t, n, "log", randomBytes(1, 1<<20)).Inode.ID
		_, err = n.CreateSnapshot(ctx, "other", "first")
		must(t, err)
		_, err = n.SetAttr(ctx, file, SetAttr{Size: new(int64(0))})
		must(t, err)
		waitFor(t, "the chunks to go", func() bool { return countChunks(t, n) == 0 })
	})
}
