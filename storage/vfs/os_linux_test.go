package vfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestUsageCountsFragments(t *testing.T) {
	t.Parallel()
	// As Docker Desktop's virtiofs reports it.
	u := usageOf(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 100, Bavail: 10}, 0)
	if u.TotalBytes != 100*4096 || u.FreeBytes != 10*4096 {
		t.Errorf("%+v", u)
	}
}
