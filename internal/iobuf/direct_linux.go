package iobuf

import "golang.org/x/sys/unix"

// pageSize is the alignment that satisfies direct I/O on any common disk.
const pageSize = 4 << 10

// IsWorthReadingDirect reports whether dst and the offset are aligned for ReadDirect, and the page
// cache lacks some of that range. It is false before Linux 6.5, which cannot say.
func IsWorthReadingDirect(fd int, dst []byte, off int64) bool {
	if (address(dst)|uintptr(len(dst))|uintptr(off))%pageSize != 0 {
		return false
	}
	var stat unix.Cachestat_t
	err := unix.Cachestat(uint(fd), &unix.CachestatRange{Off: uint64(off), Len: uint64(len(dst))}, &stat, 0)
	return err == nil && stat.Dirty == 0 && int(stat.Cache)*unix.Getpagesize() < len(dst)
}

// ReadDirect reads past the page cache, and reports whether it has filled dst. If not, the caller
// reads in the usual way, and so meets any lasting error. Nobody else may use fd meanwhile.
func ReadDirect(fd int, dst []byte, off int64) bool {
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_DIRECT); err != nil {
		return false
	}
	n, _ := unix.Pread(fd, dst, off)
	_, err := unix.FcntlInt(uintptr(fd), unix.F_SETFL, 0)
	return err == nil && n == len(dst)
}
