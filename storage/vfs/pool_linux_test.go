package vfs

import (
	"testing"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

func TestSubvolumesShareADevice(t *testing.T) {
	device := func(filesystem, subvolume int32) uint64 {
		stat := unix.Statfs_t{Fsid: unix.Fsid{Val: [2]int32{filesystem, 0x1234 ^ subvolume}}}
		setMagic(&stat.Type, unix.BTRFS_SUPER_MAGIC)
		return usageOf(&stat, uint64(subvolume)).Device
	}
	if device(-7, 256) != device(-7, 257) || device(-7, 256) == device(8, 256) {
		t.Error("the device does not identify the filesystem")
	}
}

// setMagic sets a field whose type depends on the architecture.
func setMagic[T int32 | uint32 | int64](field *T, magic uint32) { *field = T(magic) }

func TestDatasetsShareTheirPool(t *testing.T) {
	mounts := []*mountinfo.Info{{Minor: 40, Source: "tank"}, {Minor: 300, Source: "tank/a/b"}, {Minor: 42, Source: "tank2/a"}}
	pool := func(minor uint32) uint64 { return zfsPool(mounts, unix.Mkdev(0, minor)) }
	if pool(40) != pool(300) || pool(40) == pool(42) {
		t.Error("the device does not identify the pool")
	}
}
