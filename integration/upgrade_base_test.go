package integration

import (
	"cmp"
	"os"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
)

// upgradeBase is what an upgrade starts from.
type upgradeBase struct {
	release released.Release
	// held means that 0.3.0 has founded the cluster, and that the upgrade from it is held.
	held bool
}

func baseAt(release released.Release) upgradeBase { return upgradeBase{release: release} }

func latestBase() upgradeBase { return baseAt(released.Latest) }

func heldBase(release released.Release) upgradeBase { return upgradeBase{release: release, held: true} }

func upgradeBases() (all []upgradeBase) {
	for _, release := range released.All() {
		all = append(all, upgradeBase{release: release})
	}
	return append(all, heldBase(released.Fourth), heldBase(released.Latest))
}

func (b upgradeBase) String() string {
	if b.held {
		return b.release.Name() + "-held"
	}
	return b.release.Name()
}

// floor is the protocol of the cluster while its upgrade to this build is open.
func (b upgradeBase) floor() uint64 {
	switch b {
	case latestBase():
		return formats.PreviousProtocol
	case baseAt(released.Fourth):
		return formats.Revisions.Protocol()
	}
	return formats.AutomaticProtocol
}

// baseEnv names the base of the upgrade tests, if that is not the latest release.
const baseEnv = "BUCKETDB_UPGRADE_FROM"

func baseOf(t *testing.T) upgradeBase {
	t.Helper()
	name := cmp.Or(os.Getenv(baseEnv), latestBase().String())
	i := slices.IndexFunc(upgradeBases(), func(b upgradeBase) bool { return b.String() == name })
	if i < 0 {
		t.Fatalf("%s is %q, want one of %v", baseEnv, name, upgradeBases())
	}
	return upgradeBases()[i]
}

// run runs a test with this base.
func (b upgradeBase) run(t *testing.T, test func(*testing.T)) {
	t.Setenv(baseEnv, b.String())
	test(t)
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

// previousBinary returns the build of the base, to which nodes can return.
func previousBinary(t *testing.T) string {
	t.Helper()
	return releasedBinary(t, baseOf(t).release)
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
