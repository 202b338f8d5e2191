package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the stores that each release left when it was killed under load: with renames between
// partitions in flight, a locked file, and a directory with a claim. Of three nodes, one had
// died earlier, and the archive lacks it.

func TestKilledNodeOfEachReleaseOpensWhole(t *testing.T)    { verifyKilledStores(t, 1) }
func TestKilledClusterOfEachReleaseOpensWhole(t *testing.T) { verifyKilledStores(t, 3) }

func verifyKilledStores(t *testing.T, nodes int) {
	need.Long(t)
	need.FUSE(t)
	var all sync.WaitGroup // they mostly wait for a lease to end
	for _, release := range released.All() {
		all.Go(func() { t.Run(release.Name(), func(t *testing.T) { verifyKilledStore(t, release, nodes) }) })
	}
	all.Wait()
}

func verifyKilledStore(t *testing.T, release released.Release, nodes int) {
	s := unpackKilledStore(t, release, nodes)
	first := s.alive()[0]
	s.launch(t, bin(t))
	if nodes > 1 {
		if release != released.Latest {
			wantNotServing(t, first, "node n3 last ran "+release.Name(), "remove it")
			wantWords(t, cli(t, first, "cluster", "upgrade"), "n3", release.Name())
		}
		check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
			if out, err := tryCLI(t, first, "cluster", "remove", "n3"); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		}))
	}
	s.awaitReady(t)
	awaitUpgradeState(t, s.alive(), api.UpgradePending)
	s.verifyObjects(t)
	s.verifyReleased(t)
	if release != released.First { // which has no claims
		claimed := bucketFixture(&gateStore{rest: client(t, first, api.ClientOptions{})}, claimedBucket)
		claimed.wantKeys(t, "marked")
		claimed.put(t, "marked", []byte("replaced"))
		claimed.wantObject(t, "marked", []byte("replaced"))
	}
	verifyInvariants(t, s.alive()[:1])

	s.kill(t)
	s.launch(t, previousBinary(t))
	s.awaitReady(t)
	s.verifyObjects(t)

	s.kill(t)
	s.launch(t, bin(t))
	s.awaitReady(t)
	finishUpgrade(t, s.alive())
	s.verifyObjects(t)
	verifyInvariants(t, s.alive()[:1])
}

// wantNotServing waits until a node refuses a client, for a reason that has all the words.
func wantNotServing(t *testing.T, n *harness.Node, words ...string) {
	t.Helper()
	c := client(t, n, api.ClientOptions{Retries: -1})
	check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
		_, err := c.CreateBucket(t.Context(), "refused", "")
		if err == nil {
			t.Fatalf("node %s serves", n.ID)
		}
		for _, word := range append(words, "earlier release") {
			if !object.IsKind(err, object.KindUnavailable) || !strings.Contains(err.Error(), word) {
				return fmt.Errorf("want a refusal with %q: %w", word, err)
			}
		}
		return nil
	}))
	if out, err := tryCLI(t, n, "health"); err == nil {
		t.Errorf("node %s is healthy: %s", n.ID, out)
	}
}

const (
	killedBucket, claimedBucket = "load", "claimed"
	// killedMovers each move one object from directory to directory.
	killedMovers, killedDirectories = 24, 8
)

type killedStore struct {
	dir     string
	cluster *harness.Cluster
	// moves counts the acknowledged renames of each mover. One more may have been applied.
	moves [killedMovers]int
}

func newKilledStore(t *testing.T, binary string, nodes int) *killedStore {
	s := &killedStore{dir: dataDir(t)}
	var err error
	s.cluster, err = harness.NewCluster(t.Context(), harness.ClusterOptions{Nodes: nodes, Binary: binary, Dir: s.dir,
		Args: []string{"-partitions", fmt.Sprint(gatePartitions)}})
	check(t, err)
	t.Cleanup(func() {
		if err := s.cluster.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("the logs:\n%s", s.cluster.Logs(4<<10))
		}
	})
	return s
}

func unpackKilledStore(t *testing.T, release released.Release, nodes int) *killedStore {
	s := newKilledStore(t, "", nodes)
	unpackStore(t, fmt.Sprintf("%s-killed-%d", release.Name(), nodes), s.dir, func(t *testing.T) string { return writeKilledStore(t, release, nodes) })
	text, err := os.ReadFile(filepath.Join(s.dir, manifestFile))
	check(t, errors.Join(err, json.Unmarshal(text, &s.moves)))
	if nodes > 1 { // both have moved
		s.cluster.Nodes[0].Join = []string{s.cluster.Nodes[1].Peer}
	}
	return s
}

func (s *killedStore) alive() []*harness.Node { return s.cluster.Nodes[:min(2, len(s.cluster.Nodes))] }

func (s *killedStore) launch(t *testing.T, binary string) {
	for _, n := range s.alive() {
		n.Binary = binary
		check(t, n.Launch())
	}
}

func (s *killedStore) awaitReady(t *testing.T) {
	t.Helper()
	for _, n := range s.alive() {
		check(t, n.Ready(t.Context()))
	}
}

func (s *killedStore) kill(t *testing.T) {
	for _, n := range s.alive() {
		check(t, n.Signal(unix.SIGSTOP)) // all at one instant
	}
	for _, n := range s.alive() {
		check(t, n.Kill())
	}
}

func movedKey(mover, moves int) string {
	return fmt.Sprintf("%d/%d-%d", (mover+moves)%killedDirectories, mover, moves)
}

// killedContent is too large to be inline.
func killedContent(name string) []byte { return bytes.Repeat(seededBytes(name, 67), 1000) }

func writeKilledStore(t *testing.T, release released.Release, nodes int) (dir string) {
	binary := releasedBinary(t, release)
	s := newKilledStore(t, binary, nodes)
	first := s.cluster.Nodes[0]
	moveToArchiveHost(s.cluster.Nodes...)
	check(t, s.cluster.Start(t.Context()))
	check(t, s.cluster.Settled(t.Context(), first, nodes, settleTime))
	restartWithBuild(t, s.cluster, binary, (*harness.Node).Stop) // nodes that have moved find each other by the map in their tables
	c := client(t, first, api.ClientOptions{})
	_, err := c.CreateBucket(t.Context(), killedBucket, "")
	check(t, err)
	f := bucketFixture(&gateStore{rest: c}, killedBucket)
	for i := range killedDirectories {
		f.put(t, fmt.Sprint(i, "/stays"), nil)
	}
	for mover := range killedMovers {
		f.put(t, movedKey(mover, 0), killedContent(fmt.Sprint(mover)))
	}
	if nodes > 1 {
		check(t, s.cluster.Nodes[2].Kill())
		check(t, os.RemoveAll(s.cluster.Nodes[2].Dir))
	}

	var writeback []string
	if release != released.First {
		writeback = []string{"--writeback"}
		_, err = c.CreateBucket(t.Context(), claimedBucket, "")
		check(t, err)
		writeQueuedBatch(t, bucketFixture(&gateStore{upgradeBase: baseAt(release), node: first, rest: c}, claimedBucket))
	}
	mount := mountWithBinary(t, binary, []string{first.URL()}, killedBucket, writeback...)
	check(t, os.Mkdir(filepath.Join(mount.Dir, "claimed"), 0o777))
	locked, err := os.Create(filepath.Join(mount.Dir, "claimed/locked"))
	check(t, err)
	defer locked.Close()
	_, err = locked.Write(killedContent("locked"))
	check(t, errors.Join(err, locked.Sync(), unix.Flock(int(locked.Fd()), unix.LOCK_EX)))

	ctx, stop := context.WithCancel(t.Context())
	var movers sync.WaitGroup
	var total atomic.Int64
	for mover := range killedMovers {
		movers.Go(func() {
			for n := &s.moves[mover]; c.RenameObject(ctx, killedBucket, movedKey(mover, *n), api.Target{Bucket: killedBucket, Key: api.Name(movedKey(mover, *n+1))}) == nil; *n++ {
				total.Add(1)
			}
		})
	}
	eventually(t, "the load", func() bool { return total.Load() >= 4*killedMovers })
	check(t, os.WriteFile(filepath.Join(mount.Dir, "claimed/queued"), nil, 0o666))
	s.kill(t)
	stop()
	movers.Wait()
	check(t, mount.Kill())
	_ = mount.Wait() // it was killed
	text, err := json.Marshal(s.moves)
	check(t, errors.Join(err, os.WriteFile(filepath.Join(s.dir, manifestFile), text, 0o600)))
	return s.dir
}

// verifyObjects checks that each moved object has one name, which is not older than its last acknowledged one.
func (s *killedStore) verifyObjects(t *testing.T) {
	t.Helper()
	c := client(t, s.alive()[0], api.ClientOptions{})
	page, err := c.List(t.Context(), killedBucket, api.ListOptions{})
	check(t, err)
	keys := map[int][]string{}
	for _, o := range page.Objects {
		var dir, mover int
		if _, err := fmt.Sscanf(string(o.Key), "%d/%d-", &dir, &mover); err == nil {
			keys[mover] = append(keys[mover], string(o.Key))
		}
	}
	for mover, moves := range s.moves {
		got := keys[mover]
		if len(got) != 1 || got[0] != movedKey(mover, moves) && got[0] != movedKey(mover, moves+1) {
			t.Fatalf("after %d acknowledged renames, object %d has the keys %q", moves, mover, got)
		}
		wantObjectBytes(t, c, killedBucket, got[0], killedContent(fmt.Sprint(mover)))
	}
	wantObjectBytes(t, c, killedBucket, "claimed/locked", killedContent("locked"))
}

// verifyReleased checks that the dead mount's lock and delegation end.
func (s *killedStore) verifyReleased(t *testing.T) {
	mount := mountWithBinary(t, bin(t), []string{s.alive()[0].URL()}, killedBucket, "--writeback")
	locked, err := os.Open(filepath.Join(mount.Dir, "claimed/locked"))
	check(t, err)
	eventually(t, "the lock", func() bool { return unix.Flock(int(locked.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil })
	check(t, errors.Join(locked.Close(), mount.Unmount()))
	bucketFixture(&gateStore{rest: client(t, s.alive()[0], api.ClientOptions{})}, killedBucket).put(t, "claimed/queued", []byte("replaced"))
}

// The dead node is given up by a recovery, which is the only way if it had the only copy of a chunk.
func TestKilledClusterIsRecoveredBeforeItServes(t *testing.T) {
	need.Long(t)
	s := unpackKilledStore(t, released.Fourth, 3)
	recover := func(args ...string) { cli(t, s.alive()[0], append([]string{"cluster", "recover"}, args...)...) }
	s.launch(t, bin(t)) // which records their addresses
	wantNotServing(t, s.alive()[0], "node n3 last ran")
	plan, reports := filepath.Join(s.dir, "plan"), []string{}
	for _, n := range s.alive() {
		check(t, n.Stop())
		reports = append(reports, filepath.Join(s.dir, n.ID+".report"))
		recover("--metadata", n.Metadata(), "--report", reports[len(reports)-1])
	}
	recover(append([]string{"--lost", "n3", "--plan", plan}, reports...)...)
	for _, n := range s.alive() {
		recover("--metadata", n.Metadata(), "--plan", plan, "--force")
	}
	s.launch(t, bin(t))
	s.awaitReady(t)
	awaitUpgradeState(t, s.alive(), api.UpgradePending)
	s.verifyObjects(t)
	verifyInvariants(t, s.alive()[:1])
}
