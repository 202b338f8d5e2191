package integration

import (
	"fmt"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// Workers pass a directory on, and their renames are the first calls to use its new path.
func TestRenameOfADirectoryThatAnotherClientHasMoved(t *testing.T) {
	t.Parallel()
	need.Root(t) // the mount reads its caller's system call
	n := startNode(t)
	cli(t, n, "mb", "box")
	other := mount(t, n, "box", "--cache-ttl", "0").Dir
	for i, flags := range [][]string{nil, {"--cache-ttl", "0"}, {"--writeback"}} {
		m := mount(t, n, "box", flags...).Dir
		for _, next := range []string{"done", "new"} { // onward, and back into a directory that the rename locks
			top := fmt.Sprint(next, i)
			sh(t, m, `mkdir -p $1/{new/job/sub,ready,done}; echo text >$1/new/job/sub/file; sync .`, top)
			sh(t, other, `mv $1/new/job $1/ready/`, top)
			if err := unix.Rename(filepath.Join(m, top, "ready/job"), filepath.Join(m, top, next, "moved")); err != nil {
				t.Errorf("with %q, the rename into %s: %v", flags, next, err)
			} else if got := sh(t, m, `cat $1/$2/moved/sub/file; ls $1/ready`, top, next); got != "text\n" {
				t.Errorf("with %q, the rename into %s leaves %q", flags, next, got)
			}
		}
	}
}

// twoMountsThatExpireNames returns a mount, and the directory of another. On a kernel that can only drop
// names, the event of a move detaches the mounts in that directory.
func twoMountsThatExpireNames(t *testing.T) (m *harness.Mount, other string) {
	n, m := mounted(t)
	if kernelLacks(m, "HAS_EXPIRE_ONLY") {
		need.Skip(t, "the kernel cannot expire a name")
	}
	return m, mount(t, n, "box", "--cache-ttl", "0").Dir
}

func TestRenameDetachesNoMountFromAMovedDirectory(t *testing.T) {
	t.Parallel()
	need.Root(t)
	need.Command(t, "unshare")
	m, other := twoMountsThatExpireNames(t)
	sh(t, m.Dir, `mkdir -p new/job/inner ready done`)
	// The first mv may fail with ESTALE, for which stat is the manual's remedy.
	sh(t, m.Dir, `unshare --mount bash -ec 'mount -t tmpfs none new/job/inner; touch new/job/inner/file
		mv "$0/new/job" "$0/ready/"
		mv ready/job done/ || { stat ready/job; mv ready/job done/; }
		[ -e done/job/inner/file ]' "$1"`, other)
}

// The kernel moves the dentry of a parent by itself. A drop would detach mounts that the caller cannot see.
func TestRenameInAMovedDirectoryKeepsTheMountsOfOthers(t *testing.T) {
	t.Parallel()
	need.Root(t)
	need.Command(t, "unshare", "nsenter")
	m, other := twoMountsThatExpireNames(t)
	sh(t, m.Dir, `mkdir -p new/job/inner ready; touch new/job/draft`)
	sh(t, m.Dir, `unshare --mount bash -ec 'mount -t tmpfs none new/job/inner; touch new/job/inner/file
		mv "$0/new/job" "$0/ready/"
		nsenter --mount=/proc/$1/ns/mnt mv "$PWD/ready/job/draft" "$PWD/ready/job/final"
		[ -e ready/job/inner/file ]' "$1" $$ || exit`, other) // "|| exit" keeps the outer shell, and its namespace
}
