package replication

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

	"github.com/skshohagmiah/bucketdb/internal/testkit/chunktest"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/check"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// spread fills two directories of different partitions with files that are
// linked and copied from one to the other.
func spread(t *testing.T, n *Node, files int) (a, b object.InodeID) {
	t.Helper()
	ctx := t.Context()
	a = mkdirs(t, n, "a")
	other := ""
	for i := 0; b == 0 || b.Partition() == a.Partition(); i++ {
		other = fmt.Sprintf("b%d", i)
		b = mkdirs(t, n, other)
	}
	for i := range files {
		name := fmt.Sprintf("f%d", i)
		mustPut(t, n, "a/"+name, randomBytes(int64(i), 100_000))
		f, err := n.Lookup(ctx, a, name)
		if err == nil && i%2 == 0 {
			_, err = n.Link(ctx, f.ID, b, "linked"+name)
		}
		if err == nil && i%3 == 0 {
			_, err = n.Copy(ctx, "box", "a/"+name, "box", other+"/copied"+name, CopyOptions{})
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
	txn := n.meta.Partition(p).Begin()
	defer txn.Discard()
	var found []byte
	err := txn.Ascend([]byte(prefix), []byte{prefix[0] + 1}, func(k, _ []byte) (bool, error) { found = slices.Clone(k); return last, nil })
	if err != nil || !strings.HasPrefix(string(found), prefix) {
		t.Fatalf("no record %q in partition %d: %q, %v", prefix, p, found, err)
	}
	if err := txn.Delete(found); err != nil {
		t.Fatal(err)
	}
	if err := txn.Commit(n.meta.Partition(p).Applied()); err != nil {
		t.Fatal(err)
	}
}

// TestDamageOfARealStore loses records and files of a node's store, whose other
// sides are in other partitions.
func TestDamageOfARealStore(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		n := openNode(t, cfg)
		if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		a, b := spread(t, n, 12)
		snapshotBox(t, n, "s")
		_, err := n.SetAttr(t.Context(), a, SetAttr{Mode: new(uint32(0o700))}) // which moves its record to the history
		must(t, err)
		if r := checkAtRest(t, n); r.Chunks != 24 || r.Extents != 32 {
			t.Fatalf("%+v", r)
		}
		for _, kind := range []string{"d", "c", "e", "h"} {
			forget(t, n, a.Partition(), kind)
		}
		forgetLast(t, n, a.Partition(), "i") // a file: the first one can be the bucket's root, which counts for nothing
		for _, kind := range []string{"d", "f"} {
			forget(t, n, b.Partition(), kind)
		}
		stored := storedChunks(t, cfg.StoragePaths[0])
		lost, stray := stored[len(stored)-1].ID, stored[0].ID
		stray.Ordinal += 9
		_, err = n.chunks.Put(t.Context(), stray, []byte("stray"))
		must(t, err)
		must(t, n.chunks.Delete(t.Context(), lost))
		want, err := n.Check(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, k := range ProblemKinds() {
			if k != ProblemUnchecked && k != ProblemLocks && k != ProblemReplicas && !slices.ContainsFunc(want.Problems, func(p Problem) bool { return p.Kind == k }) {
				t.Errorf("no problem of kind %s: %v", k, want.Problems)
			}
		}
		for _, id := range []object.ChunkID{lost, stray} {
			if !slices.ContainsFunc(want.Problems, func(p Problem) bool { return strings.Contains(p.Text, id.String()) }) {
				t.Errorf("%s is not in %v", id, want.Problems)
			}
		}
		for _, limits := range []check.Limits{smallCheck, {Sums: 2, Rows: 5}, {Sums: 1 << 10, Rows: 3}} {
			got, err := n.checker.CheckWithin(t.Context(), limits)
			if err != nil || !slices.Equal(got.Problems, want.Problems) {
				t.Errorf("within %+v: %v\nfound  %v\nwanted %v", limits, err, got.Problems, want.Problems)
			}
		}
	})
}

// storedChunks lists the chunks in a storage path, which must have some.
func storedChunks(t *testing.T, dir string) []chunktest.Chunk {
	t.Helper()
	list, err := chunktest.List(dir)
	if err != nil || len(list) == 0 {
		t.Fatalf("%d chunks, %v", len(list), err)
	}
	return list
}

// TestFilesAreExactOnARunningStore checks while objects come and go: what the
// listing of files and the records see at different times is no problem.
func TestFilesAreExactOnARunningStore(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		cfg.FS = slowListing{cfg.FS}
		n, ctx := nodeWith(t, cfg)
		ctx, cancel := context.WithCancel(ctx)
		var puts atomic.Int64
		done := make(chan error, 2)
		for w := range 2 {
			go func() {
				for i := 0; ctx.Err() == nil; i++ {
					key := fmt.Sprintf("d%d/%d", w, i%4)
					_, err := n.Put(context.Background(), "box", key, strings.NewReader(strings.Repeat("x", 70_000)), PutOptions{Size: 70_000})
					if puts.Add(1); err == nil && i%2 == 1 {
						err = n.Delete(context.Background(), "box", key, Conditions{})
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
				if p.Kind == ProblemMissing || p.Kind == ProblemStray {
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
		checkAtRest(t, n)
	})
}

// TestCheckOfLocks loses one side of each of two locks, and a locked inode.
func TestCheckOfLocks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := lockNode(t)
		dir, l := mkdirs(t, n), newLocker(t, n)
		var want []string
		for i, lose := range []struct{ record, says string }{
			{"L", "would outlive it"}, {"l", "not recorded"}, {"i", "does not exist"},
		} {
			checkLocks(t, n, want)
			ino := newFile(t, n, dir, fmt.Sprint(i), "x").ID
			l.lock(ino, exclusive(1, 0, 9))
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
	r, err := n.checker.CheckWithin(t.Context(), wholeCheck)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, p := range r.Problems {
		if p.Kind == ProblemLocks {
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
		nodes := twoNodes(t, func(i int, cfg *Config) {
			hosts = append(hosts, sim.Net(t).NewHost())
			cfg.Env, cfg.ReplicationFactor = hosts[i].Env(), 1
		})
		inForce(t, nodes[0], 2, 1)
		var remote string // a directory in a partition of n2
		for i := 0; remote == ""; i++ {
			if dir := fmt.Sprint(i); nodes[0].coord.Partitions()[mustPut(t, nodes[0], dir+"/f", nil).Inode.ID.Partition()].Local() == nil {
				remote = dir
			}
		}
		for i := range 300 {
			mustPut(t, nodes[1], fmt.Sprint(remote, "/", i), []byte("x"))
		}
		const deadline = 500 * time.Millisecond
		nodes[0].coord.Hooks.Timeout.Store(int64(deadline))
		sim.Net(t).Delay(hosts[0], hosts[1], deadline/4)
		if r, err := nodes[0].checker.CheckWithin(t.Context(), wholeCheck); err != nil || len(r.Problems) > 0 || r.Inodes < 300 {
			t.Errorf("the check found %+v, %v", r, err)
		}

		sim.Net(t).Cut(hosts[0], hosts[1])
		for _, p := range nodes[0].coord.Partitions() {
			if p.Local() == nil {
				_, err := nodes[0].coord.ScanView(t.Context(), p.ID)
				assert.Kind(t, err, object.KindUnavailable)
			}
		}
	})
}
