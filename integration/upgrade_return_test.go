package integration

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// TestUpgradeAndReturn takes three nodes from the previous release to this build, back, and forward
// again, one at a time and under load, and then finishes the upgrade. Some nodes are killed, so that
// the other build replays their log. To cover a new feature, add a row to upgradeFeatures.
func TestUpgradeAndReturn(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	previous, current := previousBinary(t), bin(t)
	r := startRoundTrip(t)
	defer r.features.stop()
	nodes := r.cluster.Nodes
	n1, n2, n3 := nodes[0], nodes[1], nodes[2] // the features go through n1
	r.load.awaitProgress(t)
	r.exercise("old")

	r.switchBuild(n1, current, n1.Stop, api.UpgradeMixed)
	wantFinishRefused(t, n1, n2)
	holdUpgrade(t, n1, true) // two of the three replicas that store it run the previous release
	r.switchBuild(n2, current, n2.Kill, api.UpgradeHeld)
	r.exercise("mixed")
	wantFinishRefused(t, n2, n3)
	wantReplicasEqual(t, n1, nodes)
	r.switchBuild(n3, current, n3.Stop, api.UpgradeHeld)
	holdUpgrade(t, n3, false)
	awaitUpgradeState(t, nodes, api.UpgradePending)
	holdUpgrade(t, n2, true)

	check(t, n2.Kill())
	wantFinishRefused(t, n3, n2)
	check(t, n2.Start(t.Context()))
	r.awaitService(n2, api.UpgradeHeld)
	r.exercise("new")
	wantReplicasEqual(t, n2, nodes)

	r.switchBuild(n1, previous, n1.Kill, api.UpgradeHeld)
	wantFinishRefused(t, n2, n1) // though it has run this build before
	r.switchBuild(n3, previous, n3.Kill, api.UpgradeHeld)
	r.switchBuild(n2, previous, n2.Stop, api.UpgradeHeld)
	r.exercise("returned")
	r.load.verifyAcknowledged(t)
	r.logf("the previous release has all acknowledged writes")

	r.switchBuild(n3, current, n3.Kill, api.UpgradeHeld) // the hold has outlasted the return
	r.switchBuild(n2, current, n2.Stop, api.UpgradeHeld)
	r.switchBuild(n1, current, n1.Kill, api.UpgradeHeld)
	wantReplicasEqual(t, n3, nodes)

	finishUpgrade(t, nodes)
	r.logf("the upgrade is finished")
	r.load.awaitProgress(t)
	r.exercise("finished")
	wantRefusedByPrevious(t, n1, n1.Kill)
	r.awaitService(n1, api.UpgradeFinished)

	r.load.stopAndVerify(t)
	r.exercise(lastStage)
	wantReplicasEqual(t, n1, nodes)
	verifyInvariants(t, nodes)
}

// roundTrip is the cluster of TestUpgradeAndReturn with its clients.
type roundTrip struct {
	t        *testing.T
	began    time.Time
	cluster  *harness.Cluster
	load     *upgradeLoad
	features *featureRuns
}

// startRoundTrip starts three nodes of the previous release, and the load.
func startRoundTrip(t *testing.T) *roundTrip {
	t.Helper()
	s := &gateStore{upgradeBase: latestBase(), keyFile: filepath.Join(t.TempDir(), "keys"), webhooks: startWebhookSink(t, inject.Env{})}
	s.webhooks.accept()
	writeMasterKey(t, previousBinary(t), s.keyFile)
	c := newCluster(t, harness.ClusterOptions{Nodes: 3, Binary: previousBinary(t), S3: true,
		Args: []string{gateChunkFlag, "--encryption-key-file", s.keyFile}})
	s.nodes, s.s3Address = c.Nodes, c.Nodes[0].S3
	s.connect(t, c.Nodes[0])
	return &roundTrip{t: t, began: time.Now(), cluster: c, load: startUpgradeLoad(t, c), features: startFeatures(t, s)}
}

// switchBuild restarts a node with a build, after which the upgrade must be in the given state.
func (r *roundTrip) switchBuild(n *harness.Node, binary string, end func() error, state string) {
	r.t.Helper()
	switchBuild(r.t, n, binary, end)
	r.awaitService(n, state)
}

// awaitService waits until a restarted node has rejoined, and all clients make progress.
func (r *roundTrip) awaitService(n *harness.Node, state string) {
	r.t.Helper()
	r.logf("node %s is ready (this build: %t)", n.ID, runsThisBuild(r.t, n))
	check(r.t, r.cluster.Settled(r.t.Context(), n, len(r.cluster.Nodes), settleTime))
	awaitUpgradeState(r.t, r.cluster.Nodes, state)
	r.load.awaitProgress(r.t)
	r.logf("all clients make progress")
}

func (r *roundTrip) exercise(stage string) {
	r.t.Helper()
	r.features.exercise(r.t, stage)
	r.logf("the features have passed stage %q", stage)
}

func (r *roundTrip) logf(format string, args ...any) {
	r.t.Helper()
	r.t.Logf("%5.1fs  "+format, append([]any{time.Since(r.began).Seconds()}, args...)...)
}
