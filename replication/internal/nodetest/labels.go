package nodetest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Forest changes the trees of three buckets at random, and checks their labels against them.
type Forest struct {
	t     *testing.T
	Node  *Node
	rng   *rand.Rand
	roots map[object.InodeID]string
	// These are from the last walk.
	Dirs, files []TreeName
	links       map[object.InodeID]map[object.InodeID]uint32 // by inode and bucket
}

// TreeName is a name in a forest. A bucket's root has only ino and bucket.
type TreeName struct {
	dir, Ino, bucket object.InodeID
	name, key        string
}

// NewForest creates the buckets "one", "two" and "three".
func NewForest(t *testing.T, n *Node) *Forest {
	f := &Forest{t: t, Node: n, rng: testrand.New(t), roots: map[object.InodeID]string{}}
	for _, name := range []string{"one", "two", "three"} {
		b, err := n.CreateBucket(t.Context(), name, "me")
		Must(t, err)
		f.roots[b.Root] = name
	}
	f.walk()
	return f
}

func (f *Forest) walk() {
	f.Dirs, f.files, f.links = nil, nil, map[object.InodeID]map[object.InodeID]uint32{}
	for _, root := range slices.Sorted(maps.Keys(f.roots)) {
		f.Dirs = append(f.Dirs, TreeName{Ino: root, bucket: root})
	}
	for i := 0; i < len(f.Dirs); i++ {
		d := f.Dirs[i]
		entries, _, err := f.Node.AllEntries(f.t.Context(), d.Ino, "", replication.MaxListLimit)
		Must(f.t, err)
		for _, e := range entries {
			at := TreeName{dir: d.Ino, Ino: e.Inode, bucket: d.bucket, name: e.Name, key: d.key + e.Name}
			if f.links[e.Inode] == nil {
				f.links[e.Inode] = map[object.InodeID]uint32{}
			}
			if f.links[e.Inode][d.bucket]++; e.Type != object.TypeDirectory {
				f.files = append(f.files, at)
				continue
			}
			at.key += "/"
			f.Dirs = append(f.Dirs, at)
		}
	}
}

func (f *Forest) pick(from []TreeName) TreeName { return from[f.rng.IntN(len(from))] }

// change makes one change, which may fail.
func (f *Forest) change() error {
	ctx, n, to, name := f.t.Context(), f.Node, f.pick(f.Dirs), fmt.Sprint("n", f.rng.IntN(1000))
	subdirs := f.Dirs[len(f.roots):]
	switch op := f.rng.IntN(14); {
	case len(subdirs) < 6 || op == 0:
		_, _, err := n.Create(ctx, to.Ino, name, replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}, true)
		return err
	case len(f.files) < 10 || op == 1:
		_, err := n.CreateWith(ctx, to.Ino, name, replication.NewNode{Mode: 0o644}, strings.NewReader("text"), replication.WriteOptions{Size: 4})
		return err
	case op < 4:
		_, err := n.Link(ctx, f.pick(f.files).Ino, to.Ino, name)
		return err
	case op < 9:
		from := f.pick(f.files)
		if op > 6 {
			from = f.pick(subdirs)
		}
		if f.rng.IntN(4) == 0 {
			to.Ino = from.dir
		}
		return n.Rename(ctx, from.dir, from.name, to.Ino, name, replication.RenameFlags{})
	case op < 11:
		all := slices.Concat(f.files, subdirs)
		from, over := f.pick(all), f.pick(all)
		return n.Rename(ctx, from.dir, from.name, over.dir, over.name, replication.RenameFlags{Exchange: op == 9})
	case op == 11:
		at := f.pick(f.files)
		return n.Unlink(ctx, at.dir, at.name)
	case op == 12: // a condition makes the file's partition take part
		at := f.pick(f.files)
		return n.Delete(ctx, f.roots[at.bucket], at.key, replication.Conditions{IfNoneMatch: []string{"other"}})
	}
	at := f.pick(f.files)
	_, err := n.Put(ctx, f.roots[at.bucket], at.key, strings.NewReader("put!"), replication.PutOptions{Size: 4, Cond: replication.Conditions{IfNoneMatch: []string{"other"}}})
	return err
}

// crashDuring makes one change, of whose entries only the first few are proposed.
func (f *Forest) crashDuring() {
	var left atomic.Int64
	left.Store(int64(f.rng.IntN(16)))
	crash := func(object.PartitionID) error {
		if left.Add(-1) < 0 {
			return object.Errorf(object.KindTimeout, "the coordinator has crashed")
		}
		return nil
	}
	f.Node.Parts.Coord.Hooks.BeforePropose.Store(&crash)
	defer f.Node.Parts.Coord.Hooks.BeforePropose.Store(nil)
	_ = f.change()
}

// checkInvariants checks what authorization and snapshots rely on, and returns how many labels were
// trusted.
func (f *Forest) checkInvariants() (trusted int) {
	f.t.Helper()
	labels, err := f.Node.Labels(f.t.Context(), slices.Collect(maps.Keys(f.links))...)
	Must(f.t, err)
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

// CheckAtRest waits until no bucket is marked, and checks the counts of links and the usage.
func (f *Forest) CheckAtRest() {
	f.t.Helper()
	WaitFor(f.t, "the marks to go", func() bool { marks := f.Node.LabelMarks(); return !marks.Any() })
	CheckWholeAtRest(f.t, f.Node)
	f.walk()
	if trusted := f.checkInvariants(); trusted == 0 {
		f.t.Error("no label is trusted")
	}
	inodes := map[object.InodeID]int64{}
	for ino, want := range f.links {
		n, err := f.Node.GetAttr(f.t.Context(), ino)
		Must(f.t, err)
		got := map[object.InodeID]uint32{n.Home(): n.Nlink}
		if inodes[n.Home()]++; n.IsDir() {
			got[n.Home()] = 1
		}
		for _, b := range n.Buckets {
			if got[b.Bucket] = b.Links; b.Bucket != n.Home() {
				inodes[b.Bucket]++
			}
		}
		if !maps.Equal(got, want) || len(n.Buckets) == 1 {
			f.t.Errorf("inode %s counts the links %v, and has %v", ino, got, want)
		}
	}
	for root, name := range f.roots {
		if u, err := f.Node.BucketUsage(f.t.Context(), replication.Bucket{Name: name, Root: root}); err != nil || u.Inodes != inodes[root] {
			f.t.Errorf("bucket %s is charged for %d inodes, and has %d: %v", name, u.Inodes, inodes[root], err)
		}
	}
}

// Run makes random changes, and crashes during about a fifth of them.
func (f *Forest) Run(steps int) {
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
