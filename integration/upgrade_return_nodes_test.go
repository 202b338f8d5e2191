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

// The previous release runs a cluster whose upgrade from 0.3.0 is still held.
func TestNodesRolledIntoAnOpenUpgradeGoBackWhole(t *testing.T) {
	need.FUSE(t)
	previous, a := previousBinary(t), unpackArchivedStore(t, heldBase(released.Fourth))
	for _, n := range a.nodes {
		n.Binary = previous
	}
	restartCluster(t, a.cluster)
	a.reconnect(t)
	roll := func(n *harness.Node, binary string) {
		check(t, n.Kill())
		n.Binary = binary
		check(t, n.Launch())
	}
	_, err := a.rest.CreateBucket(t.Context(), "beside", "")
	check(t, err)
	roll(a.nodes[1], bin(t))
	wantNotServing(t, a.nodes[1], "start all nodes with "+formats.Release)
	beside := bucketFixture(a.gateStore, "beside")
	beside.put(t, "key", beside.content("key", chunkedSize))
	roll(a.nodes[2], bin(t)) // a majority
	wantNotServing(t, a.nodes[2], "hold --undo")

	for _, n := range a.nodes[1:] {
		roll(n, previous)
		wantSame(t, "directory format", directoryFormat(t, n), formats.DirectoryOf(a.floor()))
	}
	check(t, a.cluster.Ready(t.Context()))
	beside.wantObject(t, "key", beside.content("key", chunkedSize))
	if u, err := a.rest.Upgrade(t.Context()); err != nil || u.State != api.UpgradeHeld || u.Protocol != a.floor() {
		t.Errorf("the previous release reports %+v, %v", u, err)
	}
	wantReplicasEqual(t, a.nodes[2], a.nodes)
	verifyInvariants(t, a.nodes[1:2])
}
