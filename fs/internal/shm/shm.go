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

// Create returns the descriptor of a new, empty file in memory.
func Create(name string) (int, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	return fd, os.NewSyscallError("memfd_create", err)
}

// Memory is a file that is mapped in segments, which never move. It is not safe for concurrent use.
type Memory struct {
	fd       int
	Segments [][]byte
}

// Open maps a file, or NoFile. The file must stay open.
func Open(fd int) (m *Memory, err error) {
	var st unix.Stat_t
	if m = (&Memory{fd: fd}); fd != NoFile {
		err = os.NewSyscallError("fstat", unix.Fstat(fd, &st))
	}
	for err == nil && m.size() < st.Size {
		_, err = m.mapNext()
	}
	return m, err
}

func (m *Memory) size() int64 { return int64(len(m.Segments)) * SegmentBytes }

// Grow adds a segment of zeros.
func (m *Memory) Grow() ([]byte, error) {
	if m.fd != NoFile {
		if err := unix.Ftruncate(m.fd, m.size()+SegmentBytes); err != nil {
			return nil, os.NewSyscallError("ftruncate", err)
		}
	}
	return m.mapNext()
}

func (m *Memory) mapNext() ([]byte, error) {
	offset, flags := m.size(), unix.MAP_SHARED
	if m.fd == NoFile {
		offset, flags = 0, flags|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE
	}
	segment, err := unix.Mmap(m.fd, offset, SegmentBytes, unix.PROT_READ|unix.PROT_WRITE, flags)
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	m.Segments = append(m.Segments, segment)
	return segment, nil
}

// Close unmaps the segments. Nothing may use them afterwards.
func (m *Memory) Close() {
	for _, segment := range m.Segments {
		_ = unix.Munmap(segment) // it fails only for what is not mapped
	}
	m.Segments = nil
}

// Discard frees the memory of a segment whose content is no longer needed.
func Discard(segment []byte) {
	_ = unix.Madvise(segment, unix.MADV_REMOVE) // otherwise it stays in use
}

// Word returns the aligned 32-bit word at an index. If the process dies after a store to it, all
// earlier writes are in the file too.
func Word(b []byte, index int) *atomic.Uint32 {
	return (*atomic.Uint32)(unsafe.Pointer(&b[4*index : 4*index+4][0]))
}
