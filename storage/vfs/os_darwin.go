package vfs

import "golang.org/x/sys/unix"

func blockSize(vfs *unix.Statfs_t) uint64 { return uint64(vfs.Bsize) }

// Sync is Go's, which uses F_FULLFSYNC. On macOS, fsync leaves the data in the disk's cache.
func (f osFile) Sync(_ Op) error { return f.File.Sync() }

func poolOf(_ *unix.Statfs_t, device uint64) (pool, dataset uint64) { return device, 0 }
