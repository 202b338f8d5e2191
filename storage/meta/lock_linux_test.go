package meta

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"golang.org/x/sys/unix"
)

// A child process shares all descriptors, and their locks, between its fork and its exec.
func TestClosedDatabaseOpensWhileAChildHasItsDescriptors(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	db := open(t, small(dir))
	descriptors, err := os.ReadDir("/proc/self/fd")
	must(t, err)
	inherited := 0
	for _, d := range descriptors {
		if path, _ := os.Readlink("/proc/self/fd/" + d.Name()); strings.HasPrefix(path, dir+"/") {
			fd, err := strconv.Atoi(d.Name())
			must(t, err)
			if fd, err = unix.Dup(fd); errors.Is(err, unix.EBADF) { // Badger has closed it
				continue
			}
			must(t, err)
			defer unix.Close(fd)
			inherited++
		}
	}
	if inherited == 0 {
		t.Fatal("the database has no open file")
	}
	must(t, db.Close())
	open(t, small(dir))
}

func TestBadgersOwnToolsCannotOpenARunningDatabase(t *testing.T) {
	dir := t.TempDir()
	open(t, small(dir))
	other, err := badger.Open(badger.DefaultOptions(filepath.Join(dir, dataName)).WithLogger(nil))
	if err == nil {
		must(t, other.Close())
	}
	if err == nil || !strings.Contains(err.Error(), "directory lock") {
		t.Errorf("got %v, want a refusal for the lock", err)
	}
}
