package fs

import (
	"context"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// On ESTALE the kernel repeats a path lookup, but only once. That is not enough for a lock file
// that other mounts create and remove continuously. So the mount tracks which threads are on their
// second attempt, and opens what that lookup found even if it has been unlinked since.

const (
	// createTries bounds how often Create finds a name taken and then gone.
	createTries = 16
	// maxRetries bounds the size of openRetries.
	maxRetries = 1 << 10
)

// openRetries tracks the threads whose open got ESTALE. It is safe for concurrent use.
type openRetries struct {
	mu sync.Mutex
	m  map[uint32]openRetry
}

type openRetry struct {
	until time.Time
	found object.InodeID // by the thread's latest lookup
}

// begin records that a thread's open will be retried.
func (r *openRetries) begin(thread uint32, ttl time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.m == nil || len(r.m) >= maxRetries {
		r.m = map[uint32]openRetry{}
	}
	if thread != 0 { // 0 stands for every thread in another PID namespace
		r.m[thread] = openRetry{until: time.Now().Add(ttl)}
	}
}

// noteStatus records the status of a request that may belong to an open: ESTALE uses up the
// kernel's retry.
func (r *openRetries) noteStatus(thread uint32, st *fuse.Status) {
	if *st == statusStale && r.canRetry(thread) {
		r.begin(thread, 0)
	}
}

// canRetry reports whether the kernel is certain to retry a thread's open on ESTALE.
func (r *openRetries) canRetry(thread uint32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, used := r.m[thread]
	return !used && thread != 0
}

// noteLookup records what a thread looked up. nil means that its open has ended.
func (r *openRetries) noteLookup(thread uint32, n *object.Inode) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if again, ok := r.m[thread]; ok && n != nil {
		r.m[thread] = openRetry{again.until, n.ID}
	} else {
		delete(r.m, thread)
	}
}

// found reports whether the inode had its name during the thread's retried open.
func (r *openRetries) found(thread uint32, ino object.InodeID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.m[thread].found == ino && time.Now().Before(r.m[thread].until)
}

// openExisting opens, for Create, a file that another client created after the kernel's lookup. It
// returns ENOENT if the name is gone again. The kernel assumes that the file is new and checks no
// permissions, so it must be a plain file owned by the caller, to whom no ACL applies. Any other
// file gets ESTALE, which makes the kernel look it up and check.
func (f *filesystem) openExisting(ctx context.Context, in *fuse.CreateIn, at object.Spot, out *fuse.CreateOut) fuse.Status {
	n, usable, reference, err := f.client.Existing(ctx, at)
	if err != nil {
		return status(err)
	}
	// A security module would refuse the open only after the truncation.
	cuts := in.Flags&syscall.O_TRUNC != 0 && n.Size > 0
	if cuts || n.Type != object.TypeRegular || f.opts.owner(n) != in.Uid || n.Mode&0o7711 != 0o600 || !usable {
		f.retries.begin(in.Pid, f.opts.CacheTTL)
		return statusStale
	}
	st := f.open(ctx, in.Pid, openAttempt{ino: n.ID, flags: in.Flags, linked: true}, &out.OpenOut)
	if st == fuse.OK {
		f.fillEntry(&out.EntryOut, reference())
	}
	return st
}
