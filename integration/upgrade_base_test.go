package integration

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// upgradeBase is what has written a store.
type upgradeBase struct {
	release released.Release
	// held means that 0.3.0 has founded the cluster, and that the upgrade from it is held.
	held bool
}

func baseAt(release released.Release) upgradeBase { return upgradeBase{release: release} }

func latestBase() upgradeBase { return baseAt(released.Latest) }

func heldBase(release released.Release) upgradeBase { return upgradeBase{release: release, held: true} }

func (b upgradeBase) String() string {
	if b.held {
		return b.release.Name() + "-held"
	}
	return b.release.Name()
}

// floor is the protocol in which the base writes, if that is 22 or later.
func (b upgradeBase) floor() uint64 {
	switch b {
	case latestBase():
		return formats.PreviousProtocol
	case baseAt(released.Fourth):
		return 23
	}
	return 22
}

// founder returns the build that founds a cluster, which then needs enter.
func (b upgradeBase) founder(t *testing.T) string {
	if b.held {
		return releasedBinary(t, released.Third)
	}
	return releasedBinary(t, b.release)
}

// enter takes a new cluster from its founder to the base.
func (b upgradeBase) enter(t *testing.T, c *harness.Cluster) {
	if b.held {
		restartWithBuild(t, c, releasedBinary(t, b.release), (*harness.Node).Stop)
		holdUpgrade(t, c.Nodes[0], true)
	}
}

// restartWithBuild ends all nodes, and then starts them with a build.
func restartWithBuild(t *testing.T, c *harness.Cluster, binary string, end func(*harness.Node) error) {
	t.Helper()
	for _, n := range c.Nodes {
		check(t, end(n))
		n.Binary = binary
	}
	restartCluster(t, c)
}

// upgrade starts the stopped nodes of the base with this build, and ends the hold that keeps them from serving.
func (b upgradeBase) upgrade(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		n.Binary = bin(t)
		check(t, n.Launch())
	}
	if b.held {
		wantNotServing(t, c.Nodes[0], "hold --undo")
		wantWords(t, cli(t, c.Nodes[0], "cluster", "upgrade"), api.UpgradeHeld, "serves nothing", "can return to 0.3.0", "hold --undo")
		_, err := s3Client(c.Nodes[0].S3, api.NewCredentials()).ListBuckets(t.Context(), nil, func(o *s3.Options) { o.RetryMaxAttempts = 1 })
		wantS3ErrorCode(t, "an S3 request", err, "ServiceUnavailable")
		cli(t, c.Nodes[0], "cluster", "upgrade", "hold", "--undo")
	}
	check(t, c.Ready(t.Context()))
	check(t, c.Settled(t.Context(), c.Nodes[0], len(c.Nodes), settleTime))
}

// previousBinary returns the build to which nodes can return.
func previousBinary(t *testing.T) string {
	t.Helper()
	return releasedBinary(t, released.Latest)
}

// releasedBinary returns the path of a release's bucketdb, and makes the test a long one. A test that
// needs any but the latest belongs in upgrade_full_test.go, since CI builds no other.
func releasedBinary(t *testing.T, release released.Release) string {
	t.Helper()
	need.Long(t)
	if release != released.Latest && need.All() && !need.Full() {
		t.Fatalf("only `make full` may build release %s", release.Name())
	}
	need.Command(t, "git", "tar")
	if _, err := release.Source(t.Context()); err != nil {
		need.Skip(t, "the git history lacks the releases: %v", err)
	}
	path, err := release.Binary(t.Context())
	check(t, err)
	return path
}
