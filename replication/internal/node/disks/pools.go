package disks

import (
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// pools returns the capacity of each device that takes chunks, however many storage paths share it.
// The datasets of a pool add up what they use, but not what is free. If quotas make that differ, the
// largest figure is all that the pool is known to have.
func pools(disks []chunk.DiskUsage) map[uint64]vfs.Usage {
	byDevice, counted := map[uint64]vfs.Usage{}, map[[2]uint64]bool{}
	for _, d := range disks {
		dataset := [2]uint64{d.Device, d.Dataset}
		if d.Bypassed || counted[dataset] {
			continue
		}
		counted[dataset] = true
		p, free := byDevice[d.Device], usableBytes(d.Usage)
		byDevice[d.Device] = vfs.Usage{
			Device:      d.Device,
			TotalBytes:  p.TotalBytes + d.TotalBytes - min(p.FreeBytes, free),
			FreeBytes:   max(p.FreeBytes, free),
			TotalInodes: p.TotalInodes + d.TotalInodes - min(p.FreeInodes, d.FreeInodes),
			FreeInodes:  max(p.FreeInodes, d.FreeInodes),
		}
	}
	return byDevice
}

// usableBytes is the free space of a data disk. One that is out of inodes has none.
func usableBytes(u vfs.Usage) uint64 {
	if u.LacksInodes(chunk.ReservedInodes) {
		return 0
	}
	return u.FreeBytes
}
