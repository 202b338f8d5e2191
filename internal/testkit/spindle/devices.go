package spindle

import (
	"cmp"
	"hash/crc32"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Devices makes some directories seem to be filesystems of their own, whose free space never changes.
type Devices struct {
	vfs.FS
	Free map[string]uint64 // bytes, by directory
	Same map[string]string // directories on the filesystem of one in Free
}

// Usage implements vfs.FS.
func (d Devices) Usage(op vfs.Op, dir string) (vfs.Usage, error) {
	u, err := d.FS.Usage(op, dir)
	dir = cmp.Or(d.Same[dir], dir)
	if free, ok := d.Free[dir]; ok {
		u.Device, u.FreeBytes, u.TotalBytes = uint64(crc32.ChecksumIEEE([]byte(dir))), free, 2*free
	}
	return u, err
}
