//go:build full

package integration

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
)

// This file repeats the upgrade tests with the bases that need a release before the latest.
// `make full` runs the tests named TestOlderRelease… as a part of their own.

func TestOlderRelease1DataOpensWhole(t *testing.T) {
	baseAt(released.First).run(t, TestReleasedDataOpensWhole)
}

func TestOlderRelease1Upgrades(t *testing.T) { baseAt(released.First).run(t, TestUpgrade) }

func TestOlderRelease2DataOpensWhole(t *testing.T) {
	baseAt(released.Second).run(t, TestReleasedDataOpensWhole)
}

func TestOlderRelease2Upgrades(t *testing.T) { baseAt(released.Second).run(t, TestUpgrade) }

// 0.2.0 leaves the labels of moved and linked files wrong. The cluster corrects them.
func TestOlderRelease2UpgradesUnderTenants(t *testing.T) {
	baseAt(released.Second).run(t, TestUpgradeUnderTenants)
}

func TestOlderRelease3DataOpensWhole(t *testing.T) {
	baseAt(released.Third).run(t, TestReleasedDataOpensWhole)
}

func TestOlderRelease3SplitDirectoryOpensWhole(t *testing.T) {
	baseAt(released.Third).run(t, TestReleasedSplitDirectoryOpensWhole)
}

func TestOlderRelease3Upgrades(t *testing.T) { baseAt(released.Third).run(t, TestUpgrade) }

func TestOlderRelease3UpgradesUnderTenants(t *testing.T) {
	baseAt(released.Third).run(t, TestUpgradeUnderTenants)
}

func TestOlderRelease3UpgradesAndReturns(t *testing.T) {
	baseAt(released.Third).run(t, TestUpgradeAndReturn)
}

func TestOlderRelease3SingleNodeUpgradesAndReturns(t *testing.T) {
	baseAt(released.Third).run(t, TestSingleNodeUpgradesAndReturns)
}

func TestOlderRelease3RefusesANewStore(t *testing.T) {
	baseAt(released.Third).run(t, TestNewStoreHasNoUpgradeToFinish)
}

func TestOlderRelease3OpensANodeThatJoined(t *testing.T) {
	baseAt(released.Third).run(t, TestNodeThatJoinsDuringTheHoldCanReturn)
}

func TestOlderRelease3Mirrors(t *testing.T) {
	baseAt(released.Third).run(t, TestMirrorsWorkWithPreviousRelease)
}

func TestOlderRelease3ServesNewCommands(t *testing.T) {
	baseAt(released.Third).run(t, TestNewCommandsWorkWithPreviousRelease)
}

func TestOlderRelease3ServesNewMounts(t *testing.T) {
	baseAt(released.Third).run(t, TestNewMountsWorkWithPreviousRelease)
}

func TestOlderRelease3RenewsNewLogin(t *testing.T) {
	baseAt(released.Third).run(t, TestPreviousReleaseUsesAndRenewsNewLogin)
}

func TestOlderRelease3ReadsNewDiskCache(t *testing.T) {
	baseAt(released.Third).run(t, TestPreviousReleaseReadsFromNewDiskCache)
}

func TestOlderRelease3ContinuesNewBackup(t *testing.T) {
	baseAt(released.Third).run(t, TestPreviousReleaseRestoresAndContinuesNewBackup)
}

func TestOlderRelease3PassesCSIVolumes(t *testing.T) {
	baseAt(released.Third).run(t, TestCSIVolumesPassBetweenReleases)
}

func TestOlderRelease3KeepsALockThroughHandovers(t *testing.T) {
	baseAt(released.Third).run(t, TestHandoverKeepsALockInAHalfUpgradedClusterThatLosesANode)
}

func TestOlderRelease3ServesAMountAfterACrash(t *testing.T) {
	baseAt(released.Third).run(t, TestWritebackMountOfReleasedNodesWorksAfterACrash)
}

func TestOlderRelease4DataOpensWhole(t *testing.T) {
	baseAt(released.Fourth).run(t, TestReleasedDataOpensWhole)
}

func TestOlderRelease4UpgradesAndReturns(t *testing.T) {
	baseAt(released.Fourth).run(t, TestUpgradeAndReturn)
}

func TestOlderReleaseHeldDataOpensWhole(t *testing.T) {
	heldBase(released.Latest).run(t, TestReleasedDataOpensWhole)
}

func TestOlderReleaseHeldUpgradesAndReturns(t *testing.T) {
	heldBase(released.Latest).run(t, TestUpgradeAndReturn)
}
