package vfs

import (
	"hash/fnv"
	"strings"
	"sync"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

const (
	zfsMagic = 0x2fc12fc1
	// pooled is set in the IDs of pools. The kernel's device numbers have 32 bits.
	pooled = 1 << 63
)

// zfsPools caches the pool of each mounted dataset, since every put measures its disk.
var zfsPools sync.Map // of zfsMount to uint64

// zfsMount includes the filesystem's ID, because a later mount may reuse the device number.
type zfsMount struct {
	device uint64
	fsid   unix.Fsid
}

// poolOf returns Usage.Device and Usage.Dataset. Each btrfs subvolume and each ZFS dataset has a
// device number of its own, but takes its space from a pool.
func poolOf(vfs *unix.Statfs_t, device uint64) (pool, dataset uint64) {
	switch uint32(vfs.Type) {
	case unix.BTRFS_SUPER_MAGIC:
		// Both words come from the filesystem's UUID. The subvolume's number changes only the second.
		return pooled | uint64(uint32(vfs.Fsid.Val[0])), 0
	case zfsMagic:
		key := zfsMount{device, vfs.Fsid}
		if known, ok := zfsPools.Load(key); ok {
			return known.(uint64), device
		}
		mounts, _ := mountinfo.GetMounts(mountinfo.FSTypeFilter("zfs")) // see zfsPool
		pool = zfsPool(mounts, device)
		zfsPools.Store(key, pool)
		return pool, device
	}
	return device, 0
}

// zfsPool identifies the pool in a dataset's name, such as tank in tank/data. Datasets that are not
// in mounts count as one pool, which can only understate the free space.
func zfsPool(mounts []*mountinfo.Info, device uint64) uint64 {
	h := fnv.New64a()
	for _, m := range mounts {
		if unix.Mkdev(uint32(m.Major), uint32(m.Minor)) == device {
			name, _, _ := strings.Cut(m.Source, "/")
			h.Write([]byte(name))
			break
		}
	}
	return pooled | h.Sum64()
}
