package tree_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/split"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// linkMany gives a file in dir so many further names, which costs far fewer entries than creating files.
func linkMany(t *testing.T, n *Node, dir object.InodeID, names []string) {
	t.Helper()
	file := CreateIn(t, n, dir, names[0], replication.NewNode{Type: object.TypeRegular, Mode: 0o644})
	var g errgroup.Group
	g.SetLimit(64)
	for _, name := range names[1:] {
		g.Go(func() error {
			_, err := n.Link(t.Context(), file, dir, name)
			return err
		})
	}
	Must(t, g.Wait())
}

func namesIn(t *testing.T, n *Node, dir object.InodeID, limit int, between func()) (names []string) {
	t.Helper()
	for cursor := ""; ; between() {
		entries, next, err := n.AllEntries(t.Context(), dir, cursor, limit)
		Must(t, err)
		for _, e := range entries {
			names = append(names, listing.StoredName(e))
		}
		if cursor = next; next == "" {
			return names
		}
	}
}

// splitModel makes random changes in the root of "box", and has what they must leave.
type splitModel struct {
	t    *testing.T
	n    *Node
	rng  *rand.Rand
	root object.InodeID
	keys map[string]string // the contents by key
}

// name returns one of few names, many of which sort between another and that one's directory.
func (m *splitModel) name() string {
	return fmt.Sprintf("%c%s", 'a'+m.rng.IntN(8), []string{"", "", "-", "-x", ".1", "0", "!"}[m.rng.IntN(7)])
}

func (m *splitModel) key() string { return m.name() + []string{"", "", "/in"}[m.rng.IntN(3)] }

// byMount begins the content of the files that a mount has made.
const byMount = "mount "

// hides reports whether a key needs a new directory with the name of such a file.
func (m *splitModel) hides(key string) bool {
	name, below := strings.CutSuffix(key, "/in")
	_, exists := m.keys[key]
	return below && !exists && strings.HasPrefix(m.keys[name], byMount)
}

func (m *splitModel) change() {
	t, n, ctx := m.t, m.n, m.t.Context()
	key, other, value := m.key(), m.key(), fmt.Sprint(m.rng.Int())
	old, exists := m.keys[key]
	_, taken := m.keys[other]
	expect := func(err error, succeeds bool, failure object.Kind) bool {
		if succeeds && err != nil || !succeeds && !object.IsKind(err, failure) {
			t.Fatalf("%q, %q: %v", key, other, err)
		}
		return succeeds
	}
	switch p := m.rng.IntN(100); {
	case p < 40 && m.hides(key):
		expect(PutSize(n, ctx, "box", key, 1), false, object.KindNotDirectory)
	case p >= 52 && p < 66 && exists && m.hides(other):
		expect(n.RenameObject(ctx, "box", key, "box", other, replication.RenameFlags{}), false, object.KindNotDirectory)
	case p < 25:
		MustPut(t, n, key, []byte(value))
		m.keys[key] = value
	case p < 40:
		_, err := n.Put(ctx, "box", key, strings.NewReader(value), replication.PutOptions{Size: int64(len(value)), Cond: replication.Conditions{IfNoneMatch: []string{"*"}}})
		if expect(err, !exists, object.KindPrecondition) {
			m.keys[key] = value
		}
	case p < 52:
		expect(n.Delete(ctx, "box", key, replication.Conditions{}), exists, object.KindNotFound)
		delete(m.keys, key)
	case p < 66 && key != other:
		if expect(n.RenameObject(ctx, "box", key, "box", other, replication.RenameFlags{}), exists, object.KindNotFound) {
			m.keys[other] = old
			delete(m.keys, key)
		}
	case p < 72 && exists && taken:
		Must(t, n.RenameObject(ctx, "box", key, "box", other, replication.RenameFlags{Exchange: true}))
		m.keys[key], m.keys[other] = m.keys[other], old
	case p < 80 && exists && !taken && strings.Contains(key, "/") && strings.Contains(other, "/"):
		err := n.RenameObject(ctx, "box", strings.TrimSuffix(key, "in"), "box", strings.TrimSuffix(other, "in"), replication.RenameFlags{})
		if !expect(err, !m.hides(other), object.KindNotDirectory) {
			return
		}
		m.keys[other] = old
		delete(m.keys, key)
		// A moved directory is explicit, so its marker has to go for it to vanish with its key.
		Must(t, n.Delete(ctx, "box", strings.TrimSuffix(other, "in"), replication.Conditions{}))
	case p < 90 && !strings.Contains(key, "/"):
		_, isDir := m.keys[key+"/in"]
		value = byMount + value
		_, err := n.CreateWith(ctx, m.root, key, replication.NewNode{Mode: 0o644}, strings.NewReader(value), replication.WriteOptions{Size: int64(len(value))})
		if expect(err, !exists && !isDir, object.KindExists) {
			m.keys[key] = value
		}
	case exists:
		if got := string(MustGet(t, n, key)); got != old {
			t.Fatalf("%q has %q, want %q", key, got, old)
		}
	}
}

func (m *splitModel) verify() {
	m.t.Helper()
	if got, want := ListKeys(m.t, m.n, replication.ListOptions{Limit: 97}), slices.Sorted(maps.Keys(m.keys)); !slices.Equal(got, want) {
		m.t.Fatalf("the listing has %d keys, want %d", len(got), len(want))
	}
	subdirs := 0
	for key := range m.keys {
		subdirs += strings.Count(key, "/")
	}
	if links := AttrOf(m.t, m.n, m.root).Nlink; int(links) != 2+subdirs {
		m.t.Fatalf("the root has %d links, and %d subdirectories", links, subdirs)
	}
}

func TestSplitDirectoryMatchesAModel(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		_, err := n.SetQuota(ctx, "box", replication.Quota{Bytes: 1 << 30})
		Must(t, err)
		m := &splitModel{t: t, n: n, rng: rand.New(rand.NewPCG(43, 1)), root: BoxRoot(t, n), keys: map[string]string{}}
		var filler []string // long, so that a step moves about 500
		for i := range 2000 {
			filler = append(filler, fmt.Sprintf("%s-%0240d", m.name(), i))
			m.keys[filler[i]] = ""
		}
		linkMany(t, n, m.root, filler)
		snapshots := map[string]map[string]string{}
		work := func() {
			for range 60 {
				m.change()
			}
			m.verify()
			name := fmt.Sprint("s", len(snapshots))
			_, err := n.CreateSnapshot(ctx, "box", name)
			Must(t, err)
			snapshots[name] = maps.Clone(m.keys)
		}
		work()
		for dir, level := m.root, 0; level < 2; dir, level = AttrOf(t, n, dir).Split.Fragments[1], level+1 {
			Must(t, n.Parts.Splitter.Begin(ctx, dir, PartitionsApart(n, dir, 2+level)))
			for done := false; !done; work() {
				done, err = n.Parts.Splitter.Step(ctx, dir)
				Must(t, err)
			}
		}
		if steps := AttrOf(t, n, m.root).Split.Steps; steps < 3 {
			t.Fatalf("the split took only %d steps", steps)
		}
		for name, want := range snapshots {
			tree, err := n.OpenSnapshot(ctx, "box", name)
			Must(t, err)
			page, err := tree.List(ctx, replication.ListOptions{Limit: 10_000})
			Must(t, err)
			var got []string
			for _, o := range page.Objects {
				got = append(got, o.Key)
			}
			if !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
				t.Fatalf("snapshot %s has %d keys, want %d", name, len(got), len(want))
			}
			for key, value := range want {
				if value != "" {
					r, err := tree.Open(ctx, key)
					Must(t, err)
					if got := string(ReadAll(t, r)); got != value {
						t.Errorf("%q in snapshot %s has %q, want %q", key, name, got, value)
					}
					r.Close()
				}
			}
		}
		_, err = n.RestoreSnapshot(ctx, "box", "s0", replication.RestoreOptions{})
		Must(t, err)
		m.keys = snapshots["s0"]
		m.verify()
		CheckWholeAtRest(t, n)
	})
}

func TestReaddirReturnsEachNameOnceDuringASplit(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		dir := Mkdirs(t, n, "dir")
		var want []string
		for i := range 1600 {
			want = append(want, fmt.Sprintf("%0250d", i))
		}
		linkMany(t, n, dir, want)
		Must(t, n.Parts.Splitter.Begin(ctx, dir, PartitionsApart(n, dir, 3)))
		// Each entry of a step is followed by a whole readdir, and a step lies between two pages of another.
		InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
			if cmd.Split != nil && !slices.Equal(namesIn(t, n, dir, 700, func() {}), want) {
				t.Errorf("a readdir before %+v is wrong", cmd.Split.Step)
			}
			return nil
		})
		got := namesIn(t, n, dir, 300, func() {
			_, err := n.Parts.Splitter.Step(ctx, dir)
			Must(t, err)
		})
		if !slices.Equal(got, want) || !AttrOf(t, n, dir).Split.Moved.All {
			t.Errorf("the readdir has %d of %d names; the split is at %+v", len(got), len(want), AttrOf(t, n, dir).Split)
		}
	})
}

func TestWriterCompletesAnAbandonedStep(t *testing.T) {
	for crashAt := int64(2); crashAt <= 5; crashAt++ { // after the lock, and each of three copies
		SimulateCase(t, crashAt, func(t *testing.T) {
			n, ctx := NewNode(t)
			for _, key := range []string{"a", "b", "c", "d/e"} {
				MustPut(t, n, key, []byte(key))
			}
			root := BoxRoot(t, n)
			Must(t, n.Parts.Splitter.Begin(ctx, root, PartitionsApart(n, root, 3)))
			var entries atomic.Int64
			stop := InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
				if cmd.Split != nil && entries.Add(1) >= crashAt {
					return errors.New("the node has crashed")
				}
				return nil
			})
			if err := n.Parts.Splitter.Resume(ctx, root); err == nil {
				t.Fatal("the split did not crash")
			}
			stop()
			_, err := n.CreateSnapshot(ctx, "box", "locked")
			Must(t, err)
			began := time.Now()
			MustPut(t, n, "b", []byte("new"))
			if waited := time.Since(began); waited > time.Second || string(MustGet(t, n, "b")) != "new" {
				t.Errorf("the put took %v, and left %q", waited, MustGet(t, n, "b"))
			}
			diff, err := n.DiffSnapshots(ctx, "box", "locked", "", replication.DiffOptions{})
			if err != nil || len(diff.Changes) != 1 || diff.Changes[0].Key != "b" {
				t.Errorf("the changes since the snapshot: %+v, %v", diff, err)
			}
			CheckWholeAtRest(t, n)
		})
	}
}

func TestSplitDirectoryIsRemovedOnlyWhenEmpty(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root := BoxRoot(t, n)
		inodes := CheckWholeAtRest(t, n).Inodes
		MustPut(t, n, "implicit/wide/a", nil)
		MustPut(t, n, "implicit/wide/b/c", nil)
		wide, explicit := Mkdirs(t, n, "implicit", "wide"), Mkdirs(t, n, "explicit")
		for _, dir := range []object.InodeID{wide, explicit, root} {
			SplitApart(t, n, dir)
		}
		SplitApart(t, n, AttrOf(t, n, explicit).Split.Fragments[0])
		for i := range 12 {
			name := fmt.Sprint(i)
			CreateIn(t, n, explicit, name, replication.NewNode{Type: object.TypeRegular})
			assert.Kind(t, n.Rmdir(ctx, root, "explicit"), object.KindNotEmpty)
			Must(t, n.Unlink(ctx, explicit, name))
		}
		Must(t, n.Rmdir(ctx, root, "explicit"))
		_, _, err := n.Create(ctx, explicit, "late", replication.NewNode{Type: object.TypeRegular}, true)
		assert.Kind(t, err, object.KindStale)

		Must(t, n.Delete(ctx, "box", "implicit/wide/a", replication.Conditions{}))
		AttrOf(t, n, wide)
		Must(t, n.Delete(ctx, "box", "implicit/wide/b/c", replication.Conditions{}))
		if names := namesIn(t, n, root, 10, func() {}); len(names) > 0 {
			t.Errorf("the implicit directories have left %q", names)
		}
		Must(t, n.DeleteBucket(ctx, "box"))
		if left := CheckWholeAtRest(t, n).Inodes; left != inodes-1 {
			t.Errorf("%d inodes are left, want %d", left, inodes-1)
		}
	})
}

func TestFragmentsShareTheAttributesOfTheirDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MustPut(t, n, "dir/first", nil)
		dir := Mkdirs(t, n, "dir")
		SplitApart(t, n, dir)
		SplitApart(t, n, AttrOf(t, n, dir).Split.Fragments[0])
		past := time.Now().Add(-time.Hour).UnixNano()
		for i := range 12 {
			gid := uint32(100 + i)
			_, err := n.SetAttr(ctx, dir, replication.SetAttr{Mode: new(uint32(0o2775)), GID: &gid, Mtime: &past})
			Must(t, err)
			if mtime := AttrOf(t, n, dir).Mtime; mtime != past {
				t.Errorf("the mtime is %d after it was set to %d", mtime, past)
			}
			time.Sleep(time.Second)
			began, name := time.Now().UnixNano(), fmt.Sprint(i)
			if file := AttrOf(t, n, CreateIn(t, n, dir, name, replication.NewNode{Type: object.TypeRegular})); file.GID != gid {
				t.Errorf("a new file has group %d, want %d", file.GID, gid)
			}
			changed, err := n.ChangedDir(ctx, dir, name)
			Must(t, err)
			if now := AttrOf(t, n, dir); now.Mtime < began || now.Ctime < began || changed.Mtime != now.Mtime || now.Implicit {
				t.Errorf("after a create at %d the directory is %+v, and was reported with mtime %d", began, now, changed.Mtime)
			}
		}
	})
}

func TestCallsQueuedBeforeASplitAreApplied(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		Must(t, n.SetVersioning(ctx, "box", true))
		dir := Mkdirs(t, n, "dir")
		q := NewLogIn(t, n, dir)
		q.Send(q.File("unfilled", ""), q.File("removed", "old"), q.File("renamed", "old"), q.File("changed", "old"), q.Mkdir("empty"))
		calls := []replication.QueuedStep{q.Create("link", replication.NewNode{Type: object.TypeSymlink, Target: "new"}), q.File("new", "new"),
			q.Mkdir("sub"), q.File("sub/file", "below"), q.Unlink("removed"), q.Rename("renamed", "target"), q.Write("unfilled", 0, "filled"), q.Rmdir("empty")}
		conflicting := q.Step(replication.QueuedUnlink, "changed")
		SplitApart(t, n, dir)
		time.Sleep(time.Second)
		WriteAt(t, n, q.IDs["changed"], 0, []byte("NEW"))

		q.Send(calls...)
		_, err := q.Try(false, conflicting)
		assert.Kind(t, err, object.KindConflict)
		_, err = q.Try(false, q.File("target", "taken"))
		assert.Kind(t, err, object.KindConflict)
		if got, want := namesIn(t, n, dir, 10, func() {}), []string{"changed", "link", "new", "sub/", "target", "unfilled"}; !slices.Equal(got, want) {
			t.Errorf("the directory has %q, want %q", got, want)
		}
		for name, want := range map[string]string{"new": "new", "sub/file": "below", "unfilled": "filled", "changed": "NEW"} {
			if o, err := n.Stat(ctx, "box", "dir/"+name); err != nil || o.Inode.ID != q.IDs[name] || string(MustGet(t, n, o.Key)) != want {
				t.Errorf("%s is %+v, %v", name, o.Inode, err)
			}
		}
		if !slices.Contains(VersionsOf(t, n, 100), "dir/removed old") {
			t.Errorf("the removed file is not among the versions %q", VersionsOf(t, n, 100))
		}
		if page, err := n.Delegate(ctx, replication.DelegationRequest{Holder: q.ID, Seq: q.Seq + 1, Dir: dir, Limit: 100}); err != nil || page.Grant != nil || len(page.Entries) != 6 {
			t.Errorf("a request for its delegation: %+v, %v", page, err)
		}
		CheckWholeAtRest(t, n)
	})
}

func TestChangeIsAppliedOnceAcrossASplit(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		dir, file := Mkdirs(t, n, "dir"), replication.NewNode{Type: object.TypeRegular}
		unlink := func(token replication.Token, retry bool, name string) error {
			token.Retry = retry
			return n.Unlink(replication.WithSameInodes(replication.WithToken(ctx, token)), dir, name)
		}
		// One retry overtakes its first attempt, and another follows it.
		overtaken, repeated := NewToken(), NewToken()
		CreateIn(t, n, dir, "a", file)
		Must(t, unlink(overtaken, true, "a"))
		CreateIn(t, n, dir, "a", file)
		SplitApart(t, n, dir)
		CreateIn(t, n, dir, "b", file)
		Must(t, unlink(repeated, false, "b"))
		CreateIn(t, n, dir, "b", file)

		Must(t, errors.Join(unlink(overtaken, false, "a"), unlink(repeated, true, "b")))
		if names := namesIn(t, n, dir, 10, func() {}); len(names) != 2 {
			t.Errorf("an unlink was applied twice: %q are left", names)
		}
	})
}

// splittingReader splits a directory when its end is read.
type splittingReader struct {
	io.Reader
	split func()
}

func (r *splittingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err == io.EOF && r.split != nil {
		r.split()
		r.split = nil
	}
	return n, err
}

func TestUploadOutlastsASplit(t *testing.T) {
	for _, size := range []int{100_000, (namespace.MaxExtents + 3) * 64 << 10} { // the larger is staged
		SimulateCase(t, size, func(t *testing.T) {
			n, ctx := NewNode(t)
			root, body := BoxRoot(t, n), RandomBytes(1, size)
			_, err := n.Put(ctx, "box", "key", &splittingReader{bytes.NewReader(body), func() { SplitApart(t, n, root) }}, replication.PutOptions{Size: -1})
			Must(t, err)
			CheckWholeAtRest(t, n)
			if AttrOf(t, n, root).Split == nil || !bytes.Equal(MustGet(t, n, "key"), body) {
				t.Errorf("the object of %d bytes differs, or the bucket was not split", size)
			}
		})
	}
}

func TestSplitDirectoryMovesBetweenBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		other, err := n.CreateBucket(ctx, "other", "me")
		Must(t, err)
		MustPut(t, n, "dir/before", []byte("1"))
		SplitApart(t, n, Mkdirs(t, n, "dir"))
		for i := range 10 {
			MustPut(t, n, fmt.Sprint("dir/", i, "/key")[:5+i%2*4], []byte("1"))
		}
		box, err := n.Bucket(ctx, "box")
		Must(t, err)
		want, err := n.BucketUsage(ctx, box)
		Must(t, err)
		Must(t, n.RenameObject(ctx, "box", "dir/", "other", "dir/", replication.RenameFlags{}))
		Must(t, n.Parts.Labels.Verify(ctx, func() bool { return true }))
		if got, err := n.BucketUsage(ctx, other); err != nil || got.Bytes != 11 || got.Inodes != want.Inodes || want.Inodes != 17 {
			t.Errorf("the new bucket has %+v, %v; the old one had %+v", got, err, want)
		}
		CheckWholeAtRest(t, n)
	})
}

func TestVersionsInSplitDirectories(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		root := BoxRoot(t, n)
		for _, body := range []string{"1", "2"} {
			for _, key := range []string{"a", "b", "dir/c"} {
				MustPut(t, n, key, []byte(body))
			}
		}
		mirror, err := n.Parts.Paths.WithVersions().Subdir(ctx, root, paths.VersionsDir)
		Must(t, err)
		SplitApart(t, n, root)
		SplitApart(t, n, mirror)
		MustPut(t, n, "a", []byte("3"))
		Must(t, errors.Join(n.Unlink(ctx, root, "a"), n.Unlink(ctx, root, "b"), n.Unlink(ctx, Mkdirs(t, n, "dir"), "c")))
		want := []string{"a!", "a 3", "a 2", "a 1", "b!", "b 2", "b 1", "dir/c!", "dir/c 2", "dir/c 1"}
		if got := VersionsOf(t, n, 2); !slices.Equal(got, want) {
			t.Errorf("the versions are %q, want %q", got, want)
		}
		page, err := n.Versions(ctx, "box", replication.VersionOptions{Prefix: "a"})
		Must(t, err)
		_, err = n.DeleteVersion(ctx, "box", "a", page.Versions[0].ID)
		if Must(t, err); string(MustGet(t, n, "a")) != "3" {
			t.Errorf("without its marker, the key has %q", MustGet(t, n, "a"))
		}
		CheckWholeAtRest(t, n)
	})
}

// A writer creates the next key before it deletes the last, while others keep changing every fragment.
func TestListingOfASplitDirectoryShowsOneInstant(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := ThreeNodes(t), t.Context()
		n := nodes[0]
		_, err := n.CreateBucket(ctx, "box", "me")
		Must(t, err)
		AwaitThreeReplicas(t, n)
		SplitApart(t, n, BoxRoot(t, n))
		MustPut(t, n, "a0", nil)
		var writers sync.WaitGroup
		var done atomic.Bool
		writers.Go(func() {
			defer done.Store(true)
			for i := range 60 {
				Must(t, PutResent(t, nodes[1], "box", fmt.Sprint("a", i+1), nil))
				Must(t, Resend(ctx, NewToken(), func(ctx context.Context) error {
					return nodes[1].Delete(ctx, "box", fmt.Sprint("a", i), replication.Conditions{})
				}))
			}
		})
		for w := range 3 {
			writers.Go(func() {
				for i := 0; !done.Load(); i++ {
					Must(t, PutResent(t, nodes[w], "box", fmt.Sprint("z", w, "-", i), nil))
				}
			})
		}
		defer writers.Wait()
		for !done.Load() {
			page, err := nodes[2].List(ctx, "box", replication.ListOptions{Prefix: "a"})
			if err != nil || len(page.Objects) < 1 || len(page.Objects) > 2 {
				t.Fatalf("the listing has %d keys: %v", len(page.Objects), err)
			}
			time.Sleep(sim.Latency)
		}
	})
}

func splitOf(t *testing.T, n *Node, dir object.InodeID) (fragments int, finished bool) {
	head, err := n.Parts.Coord.GetAttr(t.Context(), dir)
	if err != nil || head.Split == nil {
		return 0, false
	}
	all, err := n.Parts.Coord.Fragments(t.Context(), head)
	finished = err == nil && head.Split.Moved.All
	for _, f := range all {
		if f.Split == nil {
			fragments++
		} else {
			finished = finished && f.Split.Moved.All
		}
	}
	return fragments, finished
}

func TestLargeDirectoryIsSplitUnderLoad(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		const large = 1500
		nodes := Members(t, 3, func(_ int, cfg *Config) { cfg.Env.LargeDirectory = large })
		n, ctx := nodes[0], t.Context()
		_, err := n.CreateBucket(ctx, "box", "me")
		Must(t, err)
		AwaitThreeReplicas(t, n)
		time.Sleep(30 * time.Second) // for the leaders to come to rest
		root, small := BoxRoot(t, n), Mkdirs(t, n, "small")
		var filler []string
		for i := range large {
			filler = append(filler, fmt.Sprintf("%0250d", i))
		}
		var clients sync.WaitGroup
		var done atomic.Bool
		var wins [3]atomic.Int64
		for c, at := range nodes {
			clients.Go(func() {
				for i := 0; !done.Load(); i++ {
					// All three want the same key, which sorts among those that move.
					key, began := fmt.Sprintf("%0250d-%d", i*37%large, i), time.Now()
					_, err := at.Put(ctx, "box", key, strings.NewReader("x"), replication.PutOptions{Size: 1, Cond: replication.Conditions{IfNoneMatch: []string{"*"}}})
					if err == nil {
						wins[c].Add(1)
					} else if !object.IsKind(err, object.KindPrecondition) {
						t.Errorf("a put: %v", err)
					}
					if _, err := at.Stat(ctx, "box", key); err != nil || time.Since(began) > time.Second {
						t.Errorf("a put and a read took %v: %v", time.Since(began), err)
					}
					time.Sleep(5 * time.Millisecond)
				}
			})
		}
		linkMany(t, n, root, filler)
		WaitFor(t, "the split", func() bool { _, finished := splitOf(t, n, root); return finished })
		done.Store(true)
		clients.Wait()
		if got, want := len(ListKeys(t, n, replication.ListOptions{})), 1+large+int(wins[0].Load()+wins[1].Load()+wins[2].Load()); got != want {
			t.Errorf("the bucket has %d keys, want %d", got, want)
		}
		if fragments, _ := splitOf(t, n, root); fragments != 4 || AttrOf(t, n, small).Split != nil {
			t.Errorf("the root has %d fragments, and the small directory %+v", fragments, AttrOf(t, n, small).Split)
		}
	})
}

// A single node stores the directory. It is split without a further write,
// once there are other nodes and its mount has gone, and again when the cluster has grown.
func TestStoredDirectoryIsSplitAsTheClusterGrows(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := MemberConfig(t, "n1"), t.Context()
		cfg.Partitions, cfg.Env.LargeDirectory = 8, 20
		n := OpenMember(t, cfg)
		_, err := n.CreateBucket(ctx, "box", "me")
		Must(t, err)
		dir := Mkdirs(t, n, "dir")
		for i := range 20 {
			MustPut(t, n, fmt.Sprint("dir/", i), nil)
		}
		want := ListKeys(t, n, replication.ListOptions{})
		Must(t, n.Close())
		n = OpenMember(t, cfg)
		time.Sleep(time.Minute)
		if AttrOf(t, n, dir).Split != nil {
			t.Error("a single node has split a directory")
		}
		for _, nodes := range []int{2, 4} {
			for s, _ := n.Control(ctx); len(s.Nodes) < nodes; s, _ = n.Control(ctx) {
				joining := MemberConfig(t, fmt.Sprint("n", len(s.Nodes)+1))
				joining.Partitions, joining.Env.LargeDirectory, joining.Join = 8, 20, []string{cfg.Peer}
				OpenMember(t, joining)
			}
			WaitFor(t, "two fragments for each node", func() bool { fragments, finished := splitOf(t, n, dir); return finished && fragments == 2*nodes })
		}
		if got := ListKeys(t, n, replication.ListOptions{}); !slices.Equal(got, want) {
			t.Errorf("the keys are %q, want %q", got, want)
		}
	})
}

func TestDelegatedDirectoryIsNotSplit(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := TwoNodes(t, func(_ int, cfg *Config) { cfg.Env.LargeDirectory = 8 })[0]
		AwaitReplicas(t, n, 2, 2)
		time.Sleep(30 * time.Second) // for the leaders to come to rest
		dir, h := Mkdirs(t, n, "dir"), NewHolder(t, n)
		page := h.Acquire(dir)
		for i := range 10 {
			_, _, err := h.Create(replication.DelegatedCreation{Dir: dir, Name: fmt.Sprint(i)}, "")
			Must(t, err)
		}
		time.Sleep(time.Minute)
		if AttrOf(t, n, dir).Split != nil {
			t.Error("the directory was split while a mount had it")
		}
		_, err := n.RenewDelegations(t.Context(), page.Grant.Node, replication.DelegationRenewal{Holder: h.ID, Epoch: page.Grant.Epoch, Seq: 1 << 30, End: true})
		Must(t, err)
		WaitFor(t, "the split", func() bool { _, finished := splitOf(t, n, dir); return finished })
	})
}

// The files were created in another order than that of their names.
func TestFilesFromBeforeASplitAreListedInFewCalls(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := Members(t, 4, nil), t.Context()
		AwaitReplicas(t, nodes[0], 4, 3)
		AwaitPlacement(t, nodes[0], 3, nodes...)
		BucketWithScheme(t, nodes[0], "box", object.DefaultScheme)
		root := BoxRoot(t, nodes[0])
		for i := range 400 {
			MustPut(t, nodes[0], fmt.Sprintf("%03d", i*37%400), nil)
		}
		Must(t, nodes[0].Parts.Splitter.Split(ctx, root, PartitionsApart(nodes[0], root, 2)))
		lacksRoot := func(n *Node) bool { return n.Parts.Coord.Partitions()[root.Partition()].Local() == nil }
		WaitFor(t, "a node without the directory's partition", func() bool { return slices.ContainsFunc(nodes, lacksRoot) })
		n := nodes[slices.IndexFunc(nodes, lacksRoot)]
		Eventually(t, "a listing with few calls", func() error { // background work makes calls too
			before := n.Parts.Coord.Access.Calls()
			page, err := n.List(ctx, "box", replication.ListOptions{Limit: 40})
			if calls := n.Parts.Coord.Access.Calls() - before; err == nil && (calls > 25 || len(page.Objects) != 40) {
				err = fmt.Errorf("%d keys took %d calls", len(page.Objects), calls)
			}
			return err
		})
	})
}

func TestSearchForLargeDirectoriesSurvivesRestarts(t *testing.T) {
	for _, place := range []string{"first", "last"} {
		SimulateCase(t, place, func(t *testing.T) {
			nodes, ctx := TwoNodes(t, func(_ int, cfg *Config) { cfg.Env.LargeDirectory, cfg.Partitions = 8, 2 }), t.Context()
			n := nodes[0]
			AwaitReplicas(t, n, 2, 2)
			AwaitPlannedLeaders(t, nodes)
			_, err := n.PauseJob(ctx, "splits", true)
			Must(t, err)
			var dirs []object.InodeID // the search takes a tick for each
			for i := 0; len(dirs) < 40; i++ {
				if dir := Mkdirs(t, n, fmt.Sprint(i/49), fmt.Sprint(i/7%7), fmt.Sprint(i%7)); dir.Partition() == 1 {
					NewFile(t, n, dir, "file", "")
					dirs = append(dirs, dir)
				}
			}
			slices.Sort(dirs)
			large := map[string]object.InodeID{"first": dirs[0], "last": dirs[len(dirs)-1]}[place]
			for i := range 8 {
				NewFile(t, n, large, fmt.Sprint(i), "")
			}
			leader := LeaderOf(t, nodes, 1).Parts.Splitter
			ticks := time.NewTicker(time.Second)
			defer ticks.Stop()
			runFor := func(count int) { // as after a restart, which forgets all
				svc := split.New(leader.Deps)
				svc.ScanRate.Store(1)
				task := svc.Task()
				for range count {
					<-ticks.C
					Must(t, task.Run(ctx))
				}
			}
			if place == "first" {
				runFor(13) // it finds the directory and stores its cursor, but splits only after 15 s
				runFor(120)
			} else {
				for range 3 {
					runFor(35)
				}
			}
			if AttrOf(t, n, large).Split == nil {
				t.Error("the directory was not split")
			}
		})
	}
}
