package integration

import (
	"fmt"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

// Workers pass a directory on with rename(2), and unlike mv they call stat on nothing first.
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
