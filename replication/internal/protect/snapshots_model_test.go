package protect_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// treeState describes every key of a tree: its attributes and a hash of its content.
type treeState map[string]string

func describeKey(t testing.TB, n *object.Inode, open func() (*replication.Reader, error)) string {
	t.Helper()
	text := fmt.Sprintf("type %d mode %o uid %d implicit %t xattrs %q", n.Type, n.Mode, n.UID, n.Implicit, n.Xattrs)
	if n.IsDir() {
		return text
	}
	r, err := open()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	return fmt.Sprintf("%s mtime %d etag %s size %d md5 %s", text, n.Mtime, n.ETag(), n.Size, MD5Hex(ReadAll(t, r)))
}

func keyOf(dir string, e object.DirEntry) string {
	if e.Type == object.TypeDirectory {
		return dir + e.Name + "/"
	}
	return dir + e.Name
}

// liveState reads a bucket by inode, and also returns the inodes.
func liveState(t *testing.T, n *Node, bucket string) (treeState, map[string]object.InodeID) {
	t.Helper()
	b, err := n.Bucket(t.Context(), bucket)
	Must(t, err)
	state, inodes := treeState{}, map[string]object.InodeID{"": b.Root}
	for dirs := []string{""}; len(dirs) > 0; dirs = dirs[1:] {
		entries, _, err := n.AllEntries(t.Context(), inodes[dirs[0]], "", replication.MaxListLimit)
		Must(t, err)
		for _, e := range entries {
			key := keyOf(dirs[0], e)
			state[key], inodes[key] = describeKey(t, e.Attr, func() (*replication.Reader, error) { return n.OpenInode(t.Context(), e.Inode) }), e.Inode
			if e.Attr.IsDir() {
				dirs = append(dirs, key)
			}
		}
	}
	return state, inodes
}

// snapshotState reads a snapshot by key, in short pages.
func snapshotState(t *testing.T, n *Node, bucket, name string) treeState {
	t.Helper()
	tree, err := n.OpenSnapshot(t.Context(), bucket, name)
	Must(t, err)
	state := treeState{}
	for dirs := []string{""}; len(dirs) > 0; dirs = dirs[1:] {
		for cursor, more := "", true; more; more = cursor != "" {
			var entries []object.DirEntry
			entries, cursor, err = tree.ReadDir(t.Context(), dirs[0], cursor, 3)
			Must(t, err)
			for _, e := range entries {
				key := keyOf(dirs[0], e)
				if state[key] != "" || e.Attr == nil {
					t.Fatalf("snapshot %s lists %q twice, or without an inode", name, key)
				}
				if state[key] = describeKey(t, e.Attr, func() (*replication.Reader, error) { return tree.Open(t.Context(), key) }); e.Attr.IsDir() {
					dirs = append(dirs, key)
				}
			}
		}
	}
	return state
}

// changesTo returns what DiffSnapshots should, as "KIND KEY".
func (s treeState) changesTo(other treeState) (list []string) {
	all := maps.Clone(s)
	maps.Copy(all, other)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		had, has := strings.Contains(s[key], "implicit false"), strings.Contains(other[key], "implicit false")
		switch {
		case had && !has:
			list = append(list, "removed "+key)
		case has && !had:
			list = append(list, "added "+key)
		case had && s[key] != other[key]:
			list = append(list, "modified "+key)
		}
	}
	return list
}

func wantState(t *testing.T, what string, got, want treeState) {
	t.Helper()
	if maps.Equal(got, want) {
		return
	}
	all := maps.Clone(got)
	maps.Copy(all, want)
	for key := range all {
		if got[key] != want[key] {
			t.Errorf("%s, key %q:\n got %s\nwant %s", what, key, got[key], want[key])
		}
	}
	t.FailNow()
}

// snapshotRecords counts the records whose keys begin with one of the letters.
func snapshotRecords(t *testing.T, n *Node, letters string) (count int) {
	for _, p := range n.Parts.Coord.Partitions() {
		for key := range RecordsOf(t, n.Parts.Meta.Partition(p.ID)) {
			if slices.ContainsFunc([]byte(letters), func(l byte) bool { return strings.HasPrefix(key, fmt.Sprintf("%x", l)) }) {
				count++
			}
		}
	}
	return count
}

func awaitNoSnapshotRecords(t *testing.T, n *Node) {
	t.Helper()
	WaitFor(t, "the records of snapshots to go", func() bool { return snapshotRecords(t, n, "BTKGDhz") == 0 })
}

// snapshotModel changes two buckets at random, and remembers what each snapshot must show.
type snapshotModel struct {
	t    *testing.T
	n    *Node
	rng  *rand.Rand
	want map[[2]string]treeState // by bucket and name
	made int
	// crosses allows the changes after which a snapshot has to be wide.
	crosses bool
}

func (m *snapshotModel) pick(list ...string) string { return list[m.rng.IntN(len(list))] }

func (m *snapshotModel) bucket() string { return m.pick("box", "box", "box", "other") }
func (m *snapshotModel) dir() string    { return m.pick("a/", "b/", "a/c/", "b/c/") }
func (m *snapshotModel) file() string {
	return m.pick("", m.dir(), m.dir()) + m.pick("f", "g", "h", "a")
}

func (m *snapshotModel) data() []byte {
	return testrand.Bytes(m.rng.Uint64(), m.rng.IntN([]int{100, 20_000, 200_000}[m.rng.IntN(3)]))
}

// change makes one change, which the state may refuse.
func (m *snapshotModel) change(ctx context.Context) error {
	n, bucket, target := m.n, m.bucket(), m.bucket()
	if !m.crosses || m.rng.IntN(2) > 0 {
		target = bucket
	}
	switch data := m.data(); m.rng.IntN(20) {
	case 0, 1, 2, 3:
		_, err := n.Put(ctx, bucket, m.file(), bytes.NewReader(data), replication.PutOptions{Size: int64(len(data))})
		return err
	case 4:
		_, err := n.Put(ctx, bucket, m.dir(), bytes.NewReader(nil), replication.PutOptions{})
		return err
	case 5:
		return n.Delete(ctx, bucket, m.pick(m.file(), m.file(), m.dir()), replication.Conditions{})
	case 6:
		return n.RenameObject(ctx, bucket, m.file(), target, m.file(), replication.RenameFlags{Exchange: m.crosses && m.rng.IntN(3) == 0})
	case 7:
		return n.RenameObject(ctx, bucket, m.dir(), target, m.dir(), replication.RenameFlags{Exchange: m.crosses && m.rng.IntN(3) == 0})
	case 8:
		return n.LinkObject(ctx, bucket, m.file(), target, m.file())
	case 9:
		_, err := n.Copy(ctx, bucket, m.file(), target, m.file(), replication.CopyOptions{})
		return err
	}
	file, err := n.Resolve(ctx, bucket, m.file())
	if err != nil {
		return err
	}
	return m.changeInPlace(ctx, file)
}

func (m *snapshotModel) changeInPlace(ctx context.Context, file *object.Inode) (err error) {
	n, data, off := m.n, m.data(), m.rng.Int64N(file.Size+100)
	switch m.rng.IntN(8) {
	case 0:
		_, err = n.SetAttr(ctx, file.ID, replication.SetAttr{Size: new(off * m.rng.Int64N(2))})
	case 1:
		_, err = n.SetAttr(ctx, file.ID, replication.SetAttr{Mode: new(m.rng.Uint32N(0o1000))})
	case 2:
		err = n.SetXattr(ctx, file.ID, "user."+m.pick("x", "y"), []byte(m.file()), false, false)
	case 3:
		_, err = n.Punch(ctx, file.ID, off, int64(len(data))+1, false)
	case 4:
		draft, err := n.Draft(ctx, file.ID)
		if err == nil {
			_, _, err = n.Write(ctx, draft.ID, off, bytes.NewReader(data), replication.WriteOptions{Size: int64(len(data))})
		}
		if err == nil {
			_, err = n.Publish(ctx, file.ID, draft.ID, 0, replication.SetAttr{})
		}
		return err
	default:
		_, _, err = n.Write(ctx, file.ID, off, bytes.NewReader(data), replication.WriteOptions{Size: int64(len(data))})
	}
	return err
}

func (m *snapshotModel) snapshots() [][2]string {
	return slices.SortedFunc(maps.Keys(m.want), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) })
}

func (m *snapshotModel) create() {
	m.made++
	s, err := m.n.CreateSnapshot(m.t.Context(), m.bucket(), fmt.Sprint("s", m.made))
	Must(m.t, err)
	m.want[[2]string{s.Bucket, s.Name}], _ = liveState(m.t, m.n, s.Bucket)
	if m.rng.IntN(4) > 0 {
		AwaitNarrow(m.t, m.n, s)
	}
}

func (m *snapshotModel) delete(s [2]string) {
	wantState(m.t, "snapshot "+s[1], snapshotState(m.t, m.n, s[0], s[1]), m.want[s])
	Must(m.t, m.n.DeleteSnapshot(m.t.Context(), s[0], s[1]))
	delete(m.want, s)
}

func (m *snapshotModel) diff(s [2]string) {
	var got []string
	for o, more := (replication.DiffOptions{Limit: 2}), true; more; more = o.After != "" {
		page, err := m.n.DiffSnapshots(m.t.Context(), s[0], s[1], "", o)
		Must(m.t, err)
		for _, c := range page.Changes {
			got = append(got, fmt.Sprint(c.Kind, " ", c.Key))
		}
		o.After = page.Next
	}
	now, _ := liveState(m.t, m.n, s[0])
	if want := m.want[s].changesTo(now); !slices.Equal(got, want) {
		m.t.Fatalf("changes since %s:\n got %q\nwant %q", s[1], got, want)
	}
}

func (m *snapshotModel) restore(s [2]string, as string) {
	_, err := m.n.RestoreSnapshot(m.t.Context(), s[0], s[1], replication.RestoreOptions{As: as, NoUndo: true})
	Must(m.t, err)
	if as == "" {
		as = s[0]
	}
	got, _ := liveState(m.t, m.n, as)
	wantState(m.t, "restored from "+s[1], got, m.want[s])
}

func TestSnapshotsShowWhatTheBucketHad(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := NewConfig(t), t.Context()
		cfg.Partitions = 3
		m := &snapshotModel{t: t, n: OpenNode(t, cfg), rng: testrand.New(t), want: map[[2]string]treeState{}}
		for _, name := range []string{"box", "other"} {
			_, err := m.n.CreateBucket(ctx, name, "me")
			Must(t, err)
		}
		for round := range need.Size(25, 500) {
			m.crosses = m.rng.IntN(3) == 0
			for range 24 {
				switch err := m.change(ctx); object.KindOf(err) {
				case object.KindNotFound, object.KindExists, object.KindNotEmpty, object.KindLoop, object.KindIsDirectory, object.KindInvalid:
				default:
					Must(t, err)
				}
			}
			m.create()
			all := m.snapshots()
			m.diff(all[m.rng.IntN(len(all))])
			switch s := all[m.rng.IntN(len(all))]; {
			case round%10 == 9:
				Must(t, m.n.Close())
				m.n = OpenNode(t, cfg)
			case round%5 == 2:
				m.restore(s, "")
			case m.rng.IntN(12) < len(all):
				m.delete(s)
			}
		}
		CheckWholeAtRest(t, m.n)
		all := m.snapshots()
		m.restore(all[0], "clone")
		m.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for _, s := range all {
			m.delete(s)
			CheckWholeAtRest(t, m.n)
		}
		awaitNoSnapshotRecords(t, m.n)
		CheckWholeAtRest(t, m.n)
	})
}
