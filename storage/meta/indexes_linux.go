package meta

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// detachPages replaces a part of a file's mapping by anonymous memory with the given content. A
// concurrent reader sees either the file or the whole content.
func detachPages(mapped, content []byte, _ *os.File, _ int64) error {
	size := uintptr(len(mapped))
	pages, err := unix.MmapPtr(-1, 0, nil, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return err
	}
	copy(unsafe.Slice((*byte)(pages), size), content)
	if _, err := unix.MremapPtr(pages, size, unsafe.Pointer(&mapped[0]), size, unix.MREMAP_MAYMOVE|unix.MREMAP_FIXED); err != nil {
		return errors.Join(err, unix.MunmapPtr(pages, size))
	}
	return nil
}
