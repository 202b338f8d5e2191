package fs

import (
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
)

// This file decides whether a write is an append. A WRITE has the flags of the descriptor, but not the
// RWF_APPEND or RWF_NOAPPEND with which a call overrides them. See "Appends" in DESIGN.md.

const (
	// A handle spends one part in inspectionShare of its time on inspecting writes that look ordinary.
	inspectionShare = 100
	// freshFileGrace is how long the first writes to a new or truncated file are not inspected. Most
	// files of a copied tree are complete by then.
	freshFileGrace = time.Millisecond
)

// writeInspector reads in /proc which calls write through a handle. It is safe for concurrent use.
type writeInspector struct {
	mu        sync.Mutex // guards the fields below
	usesFlags bool       // a call was pwritev2, so all are inspected
	next      time.Time  // no other ordinary write is inspected before this
}

// inspect returns the call of a thread if the write is suspect, or a sample is due. fresh says that the
// write is at the start of a file that the handle has created or emptied.
func (w *writeInspector) inspect(thread uint32, suspect, fresh bool) (call procfs.WriteCall) {
	if thread == 0 { // it is in another PID namespace
		return call
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	start := time.Now()
	if fresh && w.next.IsZero() {
		w.next = start.Add(freshFileGrace)
	}
	if suspect || w.usesFlags || !start.Before(w.next) {
		call = procfs.CurrentWrite(thread)
		w.usesFlags = w.usesFlags || call.TakesFlags
		w.next = start.Add(inspectionShare * time.Since(start))
	}
	return call
}

// isAppend reports whether a write that is not from a mapping goes to the end of its file, wherever that is
// when the cluster stores it.
func (f *filesystem) isAppend(h *handle, in *fuse.WriteIn) (bool, fuse.Status) {
	offset, appends := int64(in.Offset), in.Flags&syscall.O_APPEND != 0
	position := f.kernel.PositionOf(h.cached, offset)
	if !appends && position == kernel.NotAtEnd {
		return false, fuse.OK
	}
	suspect := position == kernel.AtLeastEnd || appends && position != kernel.AtEnd
	call := h.writes.inspect(in.Pid, suspect, offset == 0 && h.flags&(syscall.O_EXCL|syscall.O_TRUNC) != 0)
	switch {
	case call.Flags&unix.RWF_APPEND != 0:
		return true, fuse.OK
	case call.Flags&unix.RWF_NOAPPEND != 0:
		return false, fuse.OK
	case !call.Known && position == kernel.NotAtEnd && offset != h.File.View().Size:
		// It looks like RWF_NOAPPEND, but to take an append for that would overwrite data. Kernels
		// that lack the flag return the same error.
		return false, fuse.Status(syscall.EOPNOTSUPP)
	}
	return appends, fuse.OK
}
