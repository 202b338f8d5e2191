package protect_test

import (
	"context"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/check"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// spread fills two directories of different partitions with files that are
// linked and copied from one to the other.
func spread(t *testing.T, n *Node, files int) (a, b object.InodeID) {
	t.Helper()
	ctx := t.Context()
	a = Mkdirs(t, n, "a")
	other := ""
	for i := 0; b == 0 || b.Partition() == a.Partition(); i++ {
		other = fmt.Sprintf("b%d", i)
		b = Mkdirs(t, n, other)
	}
	for i := range files {
		name := fmt.Sprintf("f%d", i)
		MustPut(t, n, "a/"+name, RandomBytes(int64(i), 100_000))
		f, err := n.Lookup(ctx, a, name)
		if err == nil && i%2 == 0 {
			_, err = n.Link(ctx, f.ID, b, "linked"+name)
		}
		if err == nil && i%3 == 0 {
			_, err = n.Copy(ctx, "box", "a/"+name, "box", other+"/copied"+name, replication.CopyOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return a, b
}

// forget drops the record of a partition that comes first behind a key, past all
// rules; prefix is its kind.
func forget(t *testing.T, n *Node, p object.PartitionID, prefix string) {
	t.Helper()
	forgetOne(t, n, p, prefix, false)
}

// forgetLast drops the last record of a kind.
func forgetLast(t *testing.T, n *Node, p object.PartitionID, prefix string) {
	t.Helper()
	forgetOne(t, n, p, prefix, true)
}

func forgetOne(t *testing.T, n *Node, p object.PartitionID, prefix string, last bool) {
	t.Helper()
	txn := n.Parts.Meta.Partition(p).Begin()
	defer txn.Discard()
	var found []byte
	err := txn.Ascend([]byte(prefix), []byte{prefix[0] + 1}, func(k, _ []byte) (bool, error) { found = slices.Clone(k); return last, nil })
	if err != nil || !strings.HasPrefix(string(found), prefix) {
		t.Fatalf("no record %q in partition %d: %q, %v", prefix, p, found, err)
	}
	if err := txn.Delete(found); err != nil {
		t.Fatal(err)
	}
	if err := txn.Commit(n.Parts.Meta.Partition(p).Applied()); err != nil {
		t.Fatal(err)
	}
}

// TestDamageOfARealStore loses records and files of a node's store, whose other
// sides are in other partitions.
func TestDamageOfARealStore(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		n := OpenNode(t, cfg)
		if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		a, b := spread(t, n, 12)
		SnapshotBox(t, n, "s")
		_, err := n.SetAttr(t.Context(), a, replication.SetAttr{Mode: new(uint32(0o700))}) // which moves its record to the history
		Must(t, err)
		if r := CheckAtRest(t, n); r.Chunks != 24 || r.Extents != 32 {
			t.Fatalf("%+v", r)
		}
		for _, kind := range []string{"d", "c", "e", "h"} {
			forget(t, n, a.Partition(), kind)
		}
		forgetLast(t, n, a.Partition(), "i") // a file: the first one can be the bucket's root, which counts for nothing
		for _, kind := range []string{"d", "f"} {
			forget(t, n, b.Partition(), kind)
		}
		stored := StoredChunks(t, cfg.StoragePaths[0])
		lost, stray := stored[len(stored)-1].ID, stored[0].ID
		stray.Ordinal += 9
		_, err = n.Parts.Chunks.Put(t.Context(), stray, []byte("stray"))
		Must(t, err)
		Must(t, n.Parts.Chunks.Delete(t.Context(), lost))
		want, err := n.Check(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, k := range replication.ProblemKinds() {
			if k != replication.ProblemUnchecked && k != replication.ProblemLocks && k != replication.ProblemReplicas && !slices.ContainsFunc(want.Problems, func(p replication.Problem) bool { return p.Kind == k }) {
				t.Errorf("no problem of kind %s: %v", k, want.Problems)
			}
		}
		for _, id := range []object.ChunkID{lost, stray} {
			if !slices.ContainsFunc(want.Problems, func(p replication.Problem) bool { return strings.Contains(p.Text, id.String()) }) {
				t.Errorf("%s is not in %v", id, want.Problems)
			}
		}
		for _, limits := range []check.Limits{SmallCheck, {Sums: 2, Rows: 5}, {Sums: 1 << 10, Rows: 3}} {
			got, err := n.Parts.Checker.CheckWithin(t.Context(), limits)
			if err != nil || !slices.Equal(got.Problems, want.Problems) {
				t.Errorf("within %+v: %v\nfound  %v\nwanted %v", limits, err, got.Problems, want.Problems)
			}
		}
	})
}

// TestFilesAreExactOnARunningStore checks while objects come and go: what the
// listing of files and the records see at different times is no problem.
func TestFilesAreExactOnARunningStore(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.FS = slowListing{cfg.FS}
		n, ctx := NodeWith(t, cfg)
		ctx, cancel := context.WithCancel(ctx)
		var puts atomic.Int64
		done := make(chan error, 2)
		for w := range 2 {
			go func() {
				for i := 0; ctx.Err() == nil; i++ {
					key := fmt.Sprintf("d%d/%d", w, i%4)
					_, err := n.Put(context.Background(), "box", key, strings.NewReader(strings.Repeat("x", 70_000)), replication.PutOptions{Size: 70_000})
					if puts.Add(1); err == nil && i%2 == 1 {
						err = n.Delete(context.Background(), "box", key, replication.Conditions{})
					}
					if err != nil {
						done <- err
						return
					}
				}
				done <- nil
			}()
		}
		for checks := 0; checks < 30 || puts.Load() < 100 && len(done) == 0; checks++ {
			time.Sleep(sim.SyncLatency / 3)
			r, err := n.Check(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			for _, p := range r.Problems {
				if p.Kind == replication.ProblemMissing || p.Kind == replication.ProblemStray {
					t.Error(p)
				}
			}
		}
		cancel()
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		CheckAtRest(t, n)
	})
}

// TestCheckOfLocks loses one side of each of two locks, and a locked inode.
func TestCheckOfLocks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := LockNode(t)
		dir, l := Mkdirs(t, n), NewLocker(t, n)
		var want []string
		for i, lose := range []struct{ record, says string }{
			{"L", "would outlive it"}, {"l", "not recorded"}, {"i", "does not exist"},
		} {
			checkLocks(t, n, want)
			ino := NewFile(t, n, dir, fmt.Sprint(i), "x").ID
			l.Lock(ino, ExclusiveLock(1, 0, 9))
			checkLocks(t, n, want)
			forgetLast(t, n, ino.Partition(), lose.record)
			want = append(want, fmt.Sprintf("inode %s: .*%s", ino, lose.says))
			checkLocks(t, n, want)
		}
	})
}

// checkLocks wants a problem with locks for each pattern, and no others.
func checkLocks(t *testing.T, n *Node, want []string) {
	t.Helper()
	r, err := n.Parts.Checker.CheckWithin(t.Context(), WholeCheck)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, p := range r.Problems {
		if p.Kind == replication.ProblemLocks {
			got = append(got, p.Text)
		}
	}
	for _, w := range want {
		if !slices.ContainsFunc(got, regexp.MustCompile(w).MatchString) {
			t.Errorf("%q is not in %q", w, got)
		}
	}
	if len(got) != len(want) {
		t.Errorf("%d problems with locks, want %d: %q", len(got), len(want), got)
	}
}

// slowListing lets changes happen while a check lists the chunk files.
type slowListing struct{ vfs.FS }

func (s slowListing) ReadDir(op vfs.Op, name string) ([]fs.DirEntry, error) {
	time.Sleep(sim.SyncLatency)
	defer time.Sleep(sim.SyncLatency)
	return s.FS.ReadDir(op, name)
}

// A node reads a partition without a current local replica from another node, which takes many
// requests. Only each of them has a deadline, not their sum.
func TestCheckReadsARemotePartitionForLongerThanOneDeadline(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var hosts []*sim.Host
		nodes := TwoNodes(t, func(i int, cfg *Config) {
			hosts = append(hosts, sim.Net(t).NewHost())
			cfg.Env, cfg.ReplicationFactor = hosts[i].Env(), 1
		})
		AwaitReplicas(t, nodes[0], 2, 1)
		var remote string // a directory in a partition of n2
		for i := 0; remote == ""; i++ {
			if dir := fmt.Sprint(i); nodes[0].Parts.Coord.Partitions()[MustPut(t, nodes[0], dir+"/f", nil).Inode.ID.Partition()].Local() == nil {
				remote = dir
			}
		}
		for i := range 300 {
			MustPut(t, nodes[1], fmt.Sprint(remote, "/", i), []byte("x"))
		}
		const deadline = 500 * time.Millisecond
		nodes[0].Parts.Coord.Hooks.Timeout.Store(int64(deadline))
		sim.Net(t).Delay(hosts[0], hosts[1], deadline/4)
		if r, err := nodes[0].Parts.Checker.CheckWithin(t.Context(), WholeCheck); err != nil || len(r.Problems) > 0 || r.Inodes < 300 {
			t.Errorf("the check found %+v, %v", r, err)
		}

		sim.Net(t).Cut(hosts[0], hosts[1])
		for _, p := range nodes[0].Parts.Coord.Partitions() {
			if p.Local() == nil {
				_, err := nodes[0].Parts.Coord.ScanView(t.Context(), p.ID)
				assert.Kind(t, err, object.KindUnavailable)
			}
		}
	})
}
