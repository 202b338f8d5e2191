package iobuf

import "golang.org/x/sys/unix"

// useHugePages asks for huge pages, and drops the small ones that the memory may have from an earlier
// use. Where either call fails, the memory is only slower.
func useHugePages(b []byte) {
	if unix.Madvise(b, unix.MADV_HUGEPAGE) == nil {
		_ = unix.Madvise(b, unix.MADV_DONTNEED)
	}
}
