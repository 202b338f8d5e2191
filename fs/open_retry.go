package fs

import (
	"context"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// On ESTALE the kernel repeats a path lookup, but only once. That is not enough for a lock file
// that other mounts create and remove continuously. So the mount tracks which threads are on their
// second attempt, and opens what that lookup found even if it has been unlinked since.

// maxRetries bounds the size of openRetries.
const maxRetries = 1 << 10

// openRetries tracks the threads whose open got ESTALE. It is safe for concurrent use.
type openRetries struct {
	mu sync.Mutex
	m  map[uint32]openRetry
}

type openRetry struct {
	until time.Time
	found object.InodeID // by the thread's latest lookup
	// missed says that this lookup found nothing, which ends the open unless it creates the name.
	missed bool
	// taken is the symbolic link or special file that had the name of the thread's create, or nil.
	taken *takenName
}

type takenName struct {
	at        object.Spot
	reference func() client.Entry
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

// noteTaken records, after begin, what has taken the name of a thread's create.
func (r *openRetries) noteTaken(thread uint32, taken *takenName) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if again, ok := r.m[thread]; ok {
		again.taken = taken
		r.m[thread] = again
	}
}

// takenAt returns, once, what had a name during a thread's first attempt to create it, or nil.
func (r *openRetries) takenAt(thread uint32, at object.Spot) *takenName {
	r.mu.Lock()
	defer r.mu.Unlock()
	again := r.m[thread]
	taken := again.taken
	if taken == nil || taken.at != at || time.Now().After(again.until) {
		return nil
	}
	again.taken = nil
	r.m[thread] = again
	return taken
}

// lookupInWalk is client.Lookup for the kernel. If a create has met a symbolic link or a special file, its
// second walk finds that even if it is gone: another create could meet the next one, and only the kernel
// can open those.
func (f *filesystem) lookupInWalk(ctx context.Context, thread uint32, at object.Spot) (client.Entry, error) {
	e, err := f.client.Lookup(ctx, at)
	if taken := f.retries.takenAt(thread, at); taken != nil && cluster.IsMissing(err) {
		e, err = taken.reference(), nil
		e.NameTTL = 0
	}
	f.retries.noteLookup(thread, e.Inode)
	return e, err
}

// noteStatus records the status of a request that may belong to an open: ESTALE uses up the
// kernel's retry. What the second walk of another call finds must not be opened later.
func (r *openRetries) noteStatus(thread uint32, st *fuse.Status, ttl time.Duration) {
	if *st != statusStale || !r.canRetry(thread) {
		return
	}
	if call := procfs.CurrentCall(thread); call == "" || !call.MayOpen() {
		ttl = 0
	}
	r.begin(thread, ttl)
}

// canRetry reports whether the kernel is certain to retry a thread's open on ESTALE.
func (r *openRetries) canRetry(thread uint32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	again, used := r.m[thread]
	return (!used || again.missed) && thread != 0
}

// noteLookup records what a thread looked up, or with nil that it found nothing.
func (r *openRetries) noteLookup(thread uint32, n *object.Inode) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch again, ok := r.m[thread]; {
	case !ok:
	case n == nil:
		r.m[thread] = openRetry{until: again.until, missed: true}
	case again.missed && time.Now().After(again.until): // otherwise the first was a revalidation
		delete(r.m, thread)
	default:
		r.m[thread] = openRetry{until: again.until, found: n.ID, taken: again.taken}
	}
}

// end records that a thread's walk has ended, and reports whether that may have been its second.
func (r *openRetries) end(thread uint32) (second bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, second = r.m[thread]
	delete(r.m, thread)
	return second || thread == 0
}

// walks returns a thread's retry, if it has one, for a successor's inherit.
func (r *openRetries) walks(thread uint32) []journal.Walk {
	r.mu.Lock()
	defer r.mu.Unlock()
	again, ok := r.m[thread]
	if !ok {
		return nil
	}
	return []journal.Walk{{Thread: thread, Left: max(0, time.Until(again.until)), Found: again.found, Ended: again.missed}}
}

func (r *openRetries) inherit(all []journal.Walk) {
	r.m = map[uint32]openRetry{}
	for _, v := range all {
		r.m[v.Thread] = openRetry{until: time.Now().Add(v.Left), found: v.Found, missed: v.Ended}
	}
}

// retryWindow is how long after ESTALE an open may use what its second walk has found.
func (f *filesystem) retryWindow() time.Duration { return max(f.opts.CacheTTL, metacache.ShortTTL) }

// found reports whether the inode had its name during the thread's retried open.
func (r *openRetries) found(thread uint32, ino object.InodeID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.m[thread].found == ino && time.Now().Before(r.m[thread].until)
}

// openExisting opens, for Create, a file that another client created after the kernel's lookup. It
// returns ENOENT if the name is gone again. The kernel assumes that the file is new and checks no
// permissions. While it has a retry left, it gets ESTALE for all but a plain file of the caller, and
// then looks the file up and checks. On its last attempt the mount checks instead.
func (f *filesystem) openExisting(ctx context.Context, r *request, in *fuse.CreateIn, at object.Spot, last bool, out *fuse.CreateOut) fuse.Status {
	n, usable, reference, err := f.client.Existing(ctx, at)
	if err != nil {
		return status(err)
	}
	// A security module would refuse the open only after the truncation.
	cuts := in.Flags&syscall.O_TRUNC != 0 && n.Size > 0
	st := statusStale
	switch {
	case n.IsDir():
		return fuse.Status(syscall.EISDIR)
	case n.Type != object.TypeRegular: // only the kernel can follow a link, or open a FIFO or a device
	case !cuts && f.opts.owner(n) == in.Uid && n.Mode&0o7711 == 0o600 && usable:
		st = fuse.OK
	case last:
		st = f.checkOpen(ctx, in, at.Dir, n)
	}
	if st == statusStale {
		f.retries.begin(in.Pid, f.retryWindow())
		if n.Type != object.TypeRegular && !last {
			f.retries.noteTaken(in.Pid, &takenName{at, reference})
		}
	}
	if st != fuse.OK {
		return st
	}
	e := reference() // first, so that the open knows the name under which it saves a version
	try := openAttempt{ino: n.ID, flags: in.Flags, linked: true}
	if !r.IsRoot() {
		try.killSuid = r
	}
	if st = f.open(ctx, &in.InHeader, try, &out.OpenOut); st != fuse.OK {
		f.client.Forget(n.ID, 1)
		if st == statusStale { // it is gone again
			return fuse.ENOENT
		}
		return st
	}
	if in.Flags&syscall.O_TRUNC != 0 {
		e.Inode = f.client.Files.Overlay(n)
	}
	f.fillEntry(&out.EntryOut, e)
	return fuse.OK
}

// checkOpen checks the permissions for an open of an existing file. It returns ESTALE where only the
// kernel can decide.
func (f *filesystem) checkOpen(ctx context.Context, in *fuse.CreateIn, dir object.InodeID, n *object.Inode) fuse.Status {
	var want uint32
	if in.Flags&syscall.O_ACCMODE != syscall.O_WRONLY {
		want |= unix.R_OK
	}
	if in.Flags&(syscall.O_ACCMODE|syscall.O_TRUNC) != syscall.O_RDONLY {
		want |= unix.W_OK
	}
	// After the truncation the kernel could still find the file being executed.
	if fl := f.client.Files.Get(n.ID); fl != nil && in.Flags&syscall.O_TRUNC != 0 && n.Mode&0o111 != 0 {
		if open := fl.State(); open.Handles > open.Writers {
			return statusStale
		}
	}
	ids, visible := procfs.IDsOf(in.Pid)
	if f.opts.owner(n) != in.Uid {
		// A sticky directory may protect other users' files, and the IDs in /proc may not be this mount's.
		parent, _, err := f.client.GetAttr(ctx, dir)
		if err != nil || parent.Mode&syscall.S_ISVTX != 0 || !visible || ids.UID != in.Uid || in.Flags&syscall.O_NOATIME != 0 {
			return statusStale
		}
	}
	if !f.opts.permits(n, in.Uid, ids.Groups, want) && !procfs.OverridesPermissions(in.Pid) {
		return fuse.EACCES
	}
	return fuse.OK
}
