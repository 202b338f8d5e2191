package fs

import (
	"context"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Upon ESTALE the kernel looks a path up again, once. That is too little for a lock file that other mounts make and remove all
// the time: DESIGN.md, "Names made elsewhere during O_CREAT".

const (
	// createTries bounds how often Create finds a name taken, and then gone.
	createTries = 16
	// maxRetries bounds retries.
	maxRetries = 1 << 10
)

// retries are the threads whose open was answered ESTALE. It is safe for concurrent use.
type retries struct {
	mu sync.Mutex
	m  map[uint32]retry
}

type retry struct {
	until time.Time
	found object.InodeID // by its last lookup since
}

// begin notes that a thread's open is tried again.
func (r *retries) begin(thread uint32, ttl time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.m == nil || len(r.m) >= maxRetries {
		r.m = map[uint32]retry{}
	}
	if thread != 0 { // all of another pid namespace
		r.m[thread] = retry{until: time.Now().Add(ttl)}
	}
}

// answered takes in what a request came to that may have been of an open: an ESTALE uses the kernel's retry up.
func (r *retries) answered(thread uint32, st *fuse.Status) {
	if *st == fuse.Status(syscall.ESTALE) && r.left(thread) {
		r.begin(thread, 0)
	}
}

// left reports whether the kernel is certain to try a thread's open again upon ESTALE.
func (r *retries) left(thread uint32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, used := r.m[thread]
	return !used && thread != 0
}

// note takes in what a thread looked up; nil: its open is over.
func (r *retries) note(thread uint32, n *object.Inode) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if again, ok := r.m[thread]; ok && n != nil {
		r.m[thread] = retry{again.until, n.ID}
	} else {
		delete(r.m, thread)
	}
}

// found reports whether an inode had its name during the open that a thread tries again.
func (r *retries) found(thread uint32, ino object.InodeID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.m[thread].found == ino && time.Now().Before(r.m[thread].until)
}

// openTaken opens for Create what others have put at its name since the kernel looked; ENOENT: it is gone again. The kernel
// takes that for new and checks nothing, so it has to be a plain file of the caller's own, for whom no ACL counts. Of all others
// ESTALE has it look again.
func (f *filesystem) openTaken(ctx context.Context, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	dir, asked := f.inode(in.NodeId), f.nodes.asking()
	n, err := f.b.Lookup(ctx, dir, name)
	if err != nil {
		return status(err)
	}
	cuts := in.Flags&syscall.O_TRUNC != 0 && n.Size > 0 // a security module refuses an open only after this
	if cuts || n.Type != object.TypeRegular || f.owner(n) != in.Uid || n.Mode&0o7711 != 0o600 || n.Keeps || f.nodes.guided {
		f.retries.begin(in.Pid, f.o.CacheTTL)
		return fuse.Status(syscall.ESTALE)
	}
	st := f.open(ctx, n.ID, &fuse.OpenIn{InHeader: in.InHeader, Flags: in.Flags}, attempt{named: true}, &out.OpenOut)
	if st == fuse.OK {
		f.entry(&out.EntryOut, n, asked, dir, name)
	}
	return st
}
