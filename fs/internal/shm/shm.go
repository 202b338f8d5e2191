// Package shm provides memory that outlives a process, for as long as another has its file open.
package shm

import (
	"os"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// SegmentBytes is the size of a segment. It has room for the largest FUSE request, and is a multiple
// of every page size. Only pages that were written take memory.
const SegmentBytes = 1<<20 + 64<<10

// NoFile stands for memory that ends with the process.
const NoFile = -1

// Create returns the descriptor of a new, empty file in memory, which only this user can open.
func Create(name string) (int, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return fd, os.NewSyscallError("memfd_create", err)
	}
	return fd, os.NewSyscallError("fchmod", unix.Fchmod(fd, 0o600))
}

// Memory is a file that is mapped in segments, which never move. It is not safe for concurrent use.
type Memory struct {
	fd       int
	Segments [][]byte
	mappings [][]byte
}

// Open maps a file, or NoFile. The file must stay open.
func Open(fd int) (m *Memory, err error) {
	var st unix.Stat_t
	if m = (&Memory{fd: fd}); fd != NoFile {
		err = os.NewSyscallError("fstat", unix.Fstat(fd, &st))
	}
	if err == nil && st.Size >= SegmentBytes {
		_, err = m.mapNext(int(st.Size / SegmentBytes))
	}
	return m, err
}

func (m *Memory) size() int64 { return int64(len(m.Segments)) * SegmentBytes }

// Grow adds some segments of zeros, and returns them as one.
func (m *Memory) Grow(segments int) ([]byte, error) {
	if m.fd != NoFile {
		if err := unix.Ftruncate(m.fd, m.size()+int64(segments)*SegmentBytes); err != nil {
			return nil, os.NewSyscallError("ftruncate", err)
		}
	}
	return m.mapNext(segments)
}

// Run returns some segments as one. They must have been added together.
func (m *Memory) Run(first, segments int) []byte { return m.Segments[first][:segments*SegmentBytes] }

func (m *Memory) mapNext(segments int) ([]byte, error) {
	offset, flags := m.size(), unix.MAP_SHARED
	if m.fd == NoFile {
		offset, flags = 0, flags|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE
	}
	mapping, err := unix.Mmap(m.fd, offset, segments*SegmentBytes, unix.PROT_READ|unix.PROT_WRITE, flags)
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	m.mappings = append(m.mappings, mapping)
	for i := range segments {
		m.Segments = append(m.Segments, mapping[i*SegmentBytes:][:SegmentBytes])
	}
	return mapping, nil
}

// Close unmaps the segments. Nothing may use them afterwards.
func (m *Memory) Close() {
	for _, mapping := range m.mappings {
		_ = unix.Munmap(mapping) // it fails only for what is not mapped
	}
	m.Segments, m.mappings = nil, nil
}

// Discard frees whole pages whose content is no longer needed, and reports whether they are zeros now.
// Otherwise they stay in use.
func Discard(pages []byte) bool { return unix.Madvise(pages, unix.MADV_REMOVE) == nil }

// Populate makes whole pages present and writable, and keeps their content. Nobody else may be writing
// to them.
func Populate(pages []byte) {
	if unix.Madvise(pages, unix.MADV_POPULATE_WRITE) == nil { // from Linux 5.14
		return
	}
	for at := 0; at < len(pages); at += os.Getpagesize() {
		Word(pages[at:], 0).Add(0)
	}
}

// Pin is Populate, and also keeps the pages from being swapped if the limit on locked memory allows that.
// Call Unpin before Discard.
func Pin(pages []byte) {
	Populate(pages)
	_ = unix.Mlock(pages)
}

// Unpin undoes Pin.
func Unpin(pages []byte) { _ = unix.Munlock(pages) }

// Word returns the aligned 32-bit word at an index. If the process dies after a store to it, all
// earlier writes are in the file too.
func Word(b []byte, index int) *atomic.Uint32 {
	return (*atomic.Uint32)(unsafe.Pointer(&b[4*index : 4*index+4][0]))
}
