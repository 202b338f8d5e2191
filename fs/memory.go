package fs

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/history"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

const (
	// nodeBytes is the approximate memory per inode that the kernel caches. Inodes get an extra
	// quarter of MemoryBytes.
	nodeBytes = 500
	// snapshotNodeBytes is the same inside .snapshots, whose nodes get an eighth.
	snapshotNodeBytes = 800
	// trimEvery is how often memory is reclaimed. pruneBatch bounds the inodes per round.
	trimEvery  = 250 * time.Millisecond
	pruneBatch = 1 << 15
)

// MemoryNeed returns the Go memory that the mount currently needs, for debug.SetMemoryLimit. That
// is twice MemoryBytes: beyond the buffers, a quarter for inodes, three eighths for metadata, an
// eighth for listings, and the rest for requests in flight and garbage. Before Linux 6.18 the
// kernel cannot be asked to evict inodes, so the result grows with their number. It shrinks by up to a
// half for what the mount keeps outside the Go heap.
func (s *Server) MemoryNeed() int64 {
	memory := s.fs.opts.MemoryBytes
	heap := 2*memory - min(s.fs.conn.Bytes()+s.fs.journal.Bytes()+s.fs.client.Arena.Bytes(), memory)>>20<<20
	if !s.fs.kernel.Lacks(kernel.Prune) {
		return heap
	}
	return heap + max(0, int64(s.fs.client.Inodes.Len())*nodeBytes-memory/4) +
		max(0, int64(s.fs.snapshotNodes.len())*snapshotNodeBytes-memory/8)
}

// trim drops idle prefetched data and asks the kernel to evict excess inodes, until the mount ends.
// Older kernels evict only under memory pressure.
func (f *filesystem) trim() {
	prunes := !f.kernel.Lacks(kernel.Prune)
	for wait.Sleep(f.client.Ops.Context, trimEvery) == nil {
		f.conn.Trim()
		f.client.Arena.Trim()
		f.formerReplayers.dropEnded()
		f.progress.dropEnded()
		if f.client.Prefetched() > 0 {
			for _, h := range f.handles.files() {
				h.DropIdle()
			}
			for _, h := range handlesOf[*history.File](&f.handles) {
				h.DropIdle()
			}
		}
		if prunes {
			// Inodes that stay are retried in the next round.
			_ = f.conn.Prune(f.client.Inodes.Excess(int(f.opts.MemoryBytes/4/nodeBytes), pruneBatch))
			_ = f.conn.Prune(f.snapshotNodes.excess(int(f.opts.MemoryBytes/8/snapshotNodeBytes), pruneBatch))
		}
	}
}

// kernelReadAhead is also what a page fault at a random place fetches. The mount's own prefetch serves
// sequential reads, so more would gain those less than a tenth.
const kernelReadAhead = 256 << 10

// raiseReadAhead raises the kernel's readahead from 128 KiB, which needs root.
func (f *filesystem) raiseReadAhead(dir string) {
	var st unix.Statx_t // DONT_SYNC avoids a request to this mount
	if os.Geteuid() != 0 || unix.Statx(unix.AT_FDCWD, dir, unix.AT_STATX_DONT_SYNC, 0, &st) != nil {
		return
	}
	path := fmt.Sprintf("/sys/class/bdi/%d:%d/read_ahead_kb", st.Dev_major, st.Dev_minor)
	if err := os.WriteFile(path, []byte(fmt.Sprint(kernelReadAhead>>10)), 0o644); err != nil {
		f.kernel.Log.Debug("the kernel's read-ahead stays at its default", "error", err)
	}
}
