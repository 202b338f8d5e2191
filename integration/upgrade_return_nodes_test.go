package integration

import (
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file has the stores that TestUpgradeAndReturn lacks: single, new and joining nodes.

// A single node has no peer to catch up from. Mounts of both builds stay mounted throughout.
func TestSingleNodeUpgradesAndReturns(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	previous, current := previousBinary(t), bin(t)
	n := startBuild(t, previous)
	nodes, as := []*harness.Node{n}, deployBucket(t, n, harness.Tenancy(), mountLoadBucket)
	mounts := []*mountLoad{
		startMountLoad(t, "old", mountWithBinary(t, previous, []string{n.URL()}, mountLoadBucket, as)),
		startMountLoad(t, "new-writeback", mountWithBinary(t, current, []string{n.URL()}, mountLoadBucket, as, "--writeback")),
	}
	exercise := func() {
		t.Helper()
		awaitProgress(t, mounts)
		for i, m := range mounts {
			m.verifyVisibleTo(t, mounts[i^1])
			m.verifyFiles(t, n)
		}
	}
	exercise()

	switchBuild(t, n, current, n.Stop)
	awaitUpgradeState(t, nodes, api.UpgradePending)
	exercise()

	switchBuild(t, n, previous, n.Kill)
	exercise()

	switchBuild(t, n, current, n.Kill)
	awaitUpgradeState(t, nodes, api.UpgradePending)
	cli(t, n, "cluster", "upgrade", "hold")
	awaitUpgradeState(t, nodes, api.UpgradeHeld)
	wantWords(t, cli(t, n, "cluster", "upgrade"), formats.Release, formats.PreviousRelease)
	exercise()

	cli(t, n, "cluster", "upgrade", "finish")
	awaitUpgradeState(t, nodes, api.UpgradeFinished)
	exercise()
	for _, m := range mounts {
		m.stop() // with a file open on a mount, no process could start while the node is down
	}
	wantRefusedByPrevious(t, n, n.Stop)
	awaitUpgradeState(t, nodes, api.UpgradeFinished)
	for i, m := range mounts {
		m.verifyVisibleTo(t, mounts[i^1])
		m.verifyStored(t, n)
	}
	verifyInvariants(t, nodes)
}

func TestNewStoreHasNoUpgradeToFinish(t *testing.T) {
	need.Long(t)
	t.Run("single node", func(t *testing.T) {
		n := startNode(t)
		awaitUpgradeState(t, []*harness.Node{n}, api.UpgradeFinished)
		wantRefusedByPrevious(t, n, n.Kill)
	})
	t.Run("cluster", func(t *testing.T) {
		c := newCluster(t, harness.ClusterOptions{Nodes: 3})
		awaitUpgradeState(t, c.Nodes, api.UpgradeFinished)
		wantRefusedByPrevious(t, c.Nodes[2], c.Nodes[2].Kill)
	})
}

// Empty directories get the cluster's format, not this build's newest.
func TestNodeThatJoinsDuringTheHoldCanReturn(t *testing.T) {
	need.Long(t)
	previous := previousBinary(t)
	c := newCluster(t, harness.ClusterOptions{Nodes: 2, Binary: previous})
	first, objects := c.Nodes[0], bucketFixture(&gateStore{rest: anywhere(t, c, 0, api.ClientOptions{})}, "box")
	cli(t, first, "mb", objects.bucket)
	seeds := map[string]string{}
	write := func(stage string) {
		for i := range 8 { // directories, which spread over the partitions
			key := fmt.Sprintf("%s-%d/object", stage, i)
			objects.put(t, key, seededBytes(key, 20_000))
			seeds[key] = key
		}
	}
	write("old")
	for _, n := range c.Nodes {
		switchBuild(t, n, bin(t), n.Stop)
	}
	holdUpgrade(t, first, true)

	joiner, err := c.Add(t.Context())
	check(t, err)
	joiner.Binary = bin(t)
	check(t, joiner.Start(t.Context()))
	check(t, c.Balanced(t.Context(), joiner, []string{"n1", "n2", "n3"}, settleTime))
	check(t, c.Settled(t.Context(), joiner, 3, settleTime))
	awaitUpgradeState(t, c.Nodes, api.UpgradeHeld)
	write("joined")
	wantReplicasEqual(t, joiner, c.Nodes)

	switchBuild(t, joiner, previous, joiner.Kill)
	awaitUpgradeState(t, c.Nodes, api.UpgradeHeld)
	verifyInvariants(t, []*harness.Node{joiner})
	check(t, first.Stop()) // every majority now needs the joiner
	write("returned")
	wantSeededObjects(t, bucketFixture(&gateStore{rest: client(t, joiner, api.ClientOptions{})}, objects.bucket), seeds)
}

// The store's upgrade from 0.3.0 is still held when the one to this build begins.
func TestHeldUpgradeOfPreviousReleaseStaysOpen(t *testing.T) {
	need.FUSE(t)
	heldBase(released.Latest).run(t, func(t *testing.T) {
		previous := previousBinary(t)
		a := openArchivedStore(t, heldBase(released.Fourth))
		n1, n2, n3 := a.nodes[0], a.nodes[1], a.nodes[2]
		wantAtRelease := func(state string, protocol uint64) {
			t.Helper()
			eventually(t, "the release to report "+state, func() bool {
				u, err := a.rest.Upgrade(t.Context())
				return err == nil && u.Release == formats.PreviousRelease && u.State == state && u.Protocol == protocol
			})
		}
		awaitUpgradeState(t, a.nodes, api.UpgradeHeld)
		wantWords(t, fmt.Sprint(setUserLimits(t, a.newBucket(t, "early"))), "upgrade finish")
		edits := a.newBucket(t, "edits")
		a.mountAll(t)
		writeVersionEdits(t, edits)
		check(t, a.mount.Unmount())

		restartWithBuild(t, a.cluster, previous, func(n *harness.Node) error {
			defer wantPreviousFormat(t, n)
			return n.Kill()
		})
		wantAtRelease(api.UpgradeHeld, formats.AutomaticProtocol)
		a.mountAll(t)
		verifyVersionEdits(t, edits)
		verifyRecords(t, "returned", a.gateStore, a.records)
		check(t, a.mount.Unmount())

		// The command passes over the release's node, and acts on all open upgrades.
		switchBuild(t, n2, bin(t), n2.Stop)
		both := "--endpoint=" + n1.URL() + "," + n2.URL()
		cli(t, n1, "cluster", "upgrade", "hold", "--undo", both)
		awaitUpgradeState(t, a.nodes, api.UpgradeMixed)
		wantAtRelease(api.UpgradePending, formats.AutomaticProtocol)
		cli(t, n1, "cluster", "upgrade", "hold", both)
		wantAtRelease(api.UpgradeHeld, formats.AutomaticProtocol)

		// The release finishes its own upgrade beside this build, which can still return.
		check(t, harness.Poll(t.Context(), upgradeTimeout, func() error { return a.rest.FinishUpgrade(t.Context()) }))
		wantAtRelease(api.UpgradeFinished, formats.PreviousProtocol)
		latestBase().run(t, func(t *testing.T) {
			awaitUpgradeState(t, a.nodes, api.UpgradeHeld)
			writeUserLimits(t, a.newBucket(t, "limited"))
			wantReplicasEqual(t, n2, a.nodes)
			switchBuild(t, n2, previous, n2.Kill)
			verifyInvariants(t, []*harness.Node{n2, n3})
		})
	})
}
