//go:build systemd

package systemd

import (
	"os"
	"testing"
)

// TestRelease gives each scenario a machine of its own. They share one release: that in
// BUCKETDB_DIST, or else one of the current commit. Its packages are built once more as revision 2,
// to have something to upgrade to.
func TestRelease(t *testing.T) {
	dist := t.TempDir() + "/dist"
	const prepare = `arch=$(dpkg --print-architecture)
if [ -n "$2" ]; then cp -r "$2" "$1"; else BUCKETDB_RELEASE_ARCH=$arch ../../scripts/release.sh "$1"; fi
tar -C "$1" -xzf "$1"/bucketdb-*-linux-$arch.tar.gz
../../scripts/packages/build.sh "$1"/bucketdb-*-linux-$arch "$1" 2
cd "$1"
ln bucketdb_*-1_$arch.deb first.deb; ln bucketdb_*-2_$arch.deb second.deb
ln bucketdb-*-1.$(uname -m).rpm first.rpm; ln bucketdb-*-2.$(uname -m).rpm second.rpm
mv bucketdb-*-linux-$arch unpacked`
	check(t, host("bash", "-euc", prepare, "bash", dist, os.Getenv("BUCKETDB_DIST")))

	for _, scenario := range []struct {
		name string
		test func(*machine)
	}{
		{"DebFromInstallToPurge", debFromInstallToPurge},
		{"DebOverManualInstallation", debOverManualInstallation},
		{"RPMFromInstallToErase", rpmFromInstallToErase},
		{"SetupOfThreeNodesSurvivesADeadDisk", setupOfThreeNodesSurvivesADeadDisk},
		{"SetupWithoutDisksTakesOneLater", setupWithoutDisksTakesOneLater},
		{"SetupFromTheBareProgram", setupFromTheBareProgram},
	} {
		t.Run(scenario.name, func(t *testing.T) { scenario.test(boot(t, dist)) })
	}
}
