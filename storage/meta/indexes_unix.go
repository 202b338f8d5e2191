//go:build unix && !linux

package meta

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// detachPages gives a part of a file's mapping private pages with the given content. Only Linux can move
// anonymous memory into place, so this maps the file again, copy-on-write, and writes to every page.
func detachPages(mapped, content []byte, f *os.File, offset int64) error {
	_, err := unix.MmapPtr(int(f.Fd()), offset, unsafe.Pointer(&mapped[0]), uintptr(len(mapped)), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_FIXED)
	if err == nil {
		copy(mapped, content)
	}
	return err
}
