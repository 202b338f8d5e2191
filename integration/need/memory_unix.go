//go:build unix

package need

import (
	"cmp"
	"os"
	"syscall"
	"testing"
)

// MemoryDir is a directory in a tmpfs with room for it, or else on the disk.
func MemoryDir(t testing.TB) string {
	const room = 4 << 30
	tmpfs := cmp.Or(os.Getenv("BUCKETDB_TEST_TMPFS"), "/dev/shm")
	var st syscall.Statfs_t
	if syscall.Statfs(tmpfs, &st) != nil || st.Bavail*uint64(st.Bsize) < room {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(tmpfs, "bucketdb-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
