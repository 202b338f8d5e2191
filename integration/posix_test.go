package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/hanwen/go-fuse/v2/posixtest"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/integration/posix"
)

// Our POSIX suite on a mount of three nodes, all of it in processes of their own.
func TestPOSIXSuite(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	need.Root(t) // other users enter, and a read-only mount
	var n *harness.Node
	if usesHostNode() {
		n = hostNode(t)
	} else {
		n = newCluster(t, harness.ClusterOptions{Nodes: 3}).Nodes[1]
	}
	cli(t, n, "mb", "box")
	runPOSIXSuite(t, n, mount(t, n, "box", "--allow-other"))
}

// runPOSIXSuite runs the suite on a mount of the bucket "box". Its second mount gets the flags.
func runPOSIXSuite(t *testing.T, n *harness.Node, m *harness.Mount, flags ...string) {
	check(t, os.Chmod(m.Dir, 0o755))
	for dir := filepath.Dir(m.Dir); len(dir) > len(os.TempDir()); dir = filepath.Dir(dir) {
		check(t, os.Chmod(dir, 0o755)) // testing makes them for root alone
	}
	sh(t, m.Dir, `ls; mkdir ro suite; mkdir ro/d; echo x > ro/f; ln -s f ro/l; chmod 777 suite`)
	ro := mount(t, n, "box/ro", append(flags, "--read-only")...)
	posix.Run(t, posix.Options{Dir: m.Dir + "/suite", Elsewhere: t.TempDir(), ReadOnly: ro.Dir, MountPoint: m.Dir,
		NoTmpfile: kernelLacks(m, "TMPFILE"), NoZeroRange: kernelLacks(m, "ZERO_RANGE")})
}

// kernelLacks reports whether a mount has logged that its kernel lacks a feature.
func kernelLacks(m *harness.Mount, feature string) bool {
	return regexp.MustCompile(`lacks=\S*\b` + feature + `\b`).MatchString(m.Log(1 << 20))
}

// go-fuse's own suite.
func TestGoFuseSuite(t *testing.T) {
	need.Long(t)
	_, m := mounted(t)
	for name, run := range posixtest.All {
		// It wants a process to be refused its own lock, and so fails on every filesystem.
		if name == "FcntlFlockLocksFile" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(m.Dir, name)
			check(t, os.Mkdir(dir, 0o755))
			run(t, dir)
			check(t, os.RemoveAll(dir))
		})
	}
}

// Who may not keep setuid takes it away by a change, also where another mount has set it since he opened the file.
func TestSetuidOfAnotherMount(t *testing.T) {
	need.Root(t)
	need.Command(t, "setpriv", "perl")
	n := exercised(t)
	here, there := mount(t, n, "box", "--allow-other"), mount(t, n, "box", "--allow-other", "--cache-ttl", "0")
	caller := "--bounding-set -fsetid"
	if kernelLacks(here, "HANDLE_KILLPRIV_V2") { // the mount then goes by the user ID
		caller = "--reuid 65534 --regid 65534 --clear-groups"
		sh(t, "/", `chmod 777 "$1"; chmod 755 "${1%/*}" "${2%/*}" "${1%/*/*}"`, here.Dir, there.Dir)
	}
	for i, c := range []struct{ do, want string }{
		{`chmod 04644, $there; syswrite F, "x"`, "644"},
		{`chmod 04644, $there; truncate F, 5`, "644"},
		{`syswrite F, "x"; chmod 04644, $here`, "4644"},
	} {
		script := `($here, $there) = @ARGV; open F, "+>", $here or die; syswrite F, "before"; close F; open F, "+<", $here or die; ` + c.do + `; close F or die`
		name := fmt.Sprint("/f", i)
		if out := sh(t, "/", "setpriv "+caller+` perl -e "$@"; stat -c %a "$3"`, script, here.Dir+name, there.Dir+name); out != c.want+"\n" {
			t.Errorf("after %s the mode is %s", c.do, out)
		}
	}
}
