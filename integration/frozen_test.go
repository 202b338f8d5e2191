package integration

import (
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The node stands still for longer than a lease. So does the mount, whose renewals come some seconds
// after the node has resumed.
func TestFrozenNodeKeepsLocksAndOpenFiles(t *testing.T) {
	need.Long(t)
	t.Parallel() // it waits for a lease
	n, m := mounted(t)
	lock, unlinked := opened(t, m.Dir+"/lock"), opened(t, m.Dir+"/unlinked")
	var st unix.Stat_t
	check(t, errors.Join(unix.Flock(int(lock.Fd()), unix.LOCK_EX), unix.Fstat(int(unlinked.Fd()), &st), os.Remove(unlinked.Name())))
	_, err := lock.WriteString("unflushed")
	check(t, errors.Join(err, m.Pause(), n.Pause()))
	resume := func(after time.Duration, process interface{ Resume() error }) {
		<-time.After(after) // the length of the fault
		check(t, process.Resume())
	}
	resume(33*time.Second, n)
	resume(5*time.Second, m)
	if err := lock.Sync(); err != nil {
		t.Errorf("fsync under the lock: %v", err)
	}
	if _, err := client(t, n, api.ClientOptions{}).GetAttr(t.Context(), object.InodeID(st.Ino)); err != nil {
		t.Errorf("the unlinked file: %v", err)
	}
}
