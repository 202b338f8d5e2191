package notify

import (
	"cmp"
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The methods in this file tell the mount how to answer the thread's requests.

// Op is the request that a system call of the thread ends in.
type Op int

const (
	walk   Op = iota // only lookups, which get the truth
	prove            // GETATTR
	Make             // MKNOD or MKDIR
	Remove           // UNLINK or RMDIR
	Rename           // RENAME
	Write            // OPEN and FALLOCATE
	Touch            // REMOVEXATTR
	Break            // an OPEN that is refused, if the kernel gets that far
)

// call is a system call of the thread.
type call struct {
	ctx      context.Context
	op       Op
	at, from object.Spot
	ino      object.InodeID
	isDir    bool

	// Handlers set these, with the Replayer's lock.
	armed, fromArmed bool          // the lookup of that name has confirmed the change
	found            *object.Inode // ino, as found under its new name
	err              error         // why a request was declined
}

// Answer is the reply to a lookup.
type Answer int

const (
	Truth       Answer = iota // as for any other caller
	Decline                   // an error that leaves the kernel's dentry in place
	Missing                   // ENOENT
	File                      // a placeholder file
	Dir                       // a placeholder directory
	Destination               // the inode at the destination of the rename, without a TTL
)

// IsThread reports whether a request comes from the replaying thread.
func (r *Replayer) IsThread(id uint32) bool { return id != 0 && id == r.thread.id.Load() }

// current returns the call in progress, or one that expects nothing.
func (r *Replayer) current() *call {
	r.mu.Lock()
	defer r.mu.Unlock()
	return cmp.Or(r.call, &call{ctx: r.ctx})
}

// Context returns the context for the requests of the call in progress.
func (r *Replayer) Context() context.Context { return r.current().ctx }

// Destination returns the new name of the rename in progress, and its inode.
func (r *Replayer) Destination() (object.Spot, object.InodeID) {
	k := r.current()
	return k.at, k.ino
}

// Lookup decides a lookup. For a name that the call changes, the kernel holds the directory's lock
// from now until the call ends.
func (r *Replayer) Lookup(at object.Spot) Answer {
	k := r.current()
	if k.op == Break { // the kernel has forgotten the file, so it has no lease
		return Decline
	}
	if k.op != Make && k.op != Remove && k.op != Rename {
		return Truth
	}
	var n *object.Inode
	err := errOutdated
	if at == k.at || at == k.from {
		n, err = r.peek(k.ctx, at)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	answer := Decline
	if err == nil {
		answer, err = r.decide(k, at, n)
	}
	if k.err = err; at == k.from {
		k.fromArmed = err == nil
	} else {
		k.armed = err == nil
	}
	return answer
}

// decide is Lookup for a name that leads to n, which may be nil.
func (r *Replayer) decide(k *call, at object.Spot, n *object.Inode) (Answer, error) {
	switch old := k.op == Remove || at == k.from; {
	case old && n != nil, !old && (n == nil || n.ID != k.ino):
		return Decline, errOutdated
	case k.op == Rename && slices.Contains(r.Mount.NamesOf(k.ino), k.at):
		return Decline, errInUse // before the old name's reply makes the kernel move the dentry there
	case at == k.from:
		return Destination, nil
	case old && k.isDir:
		return Dir, nil
	case old:
		return File, nil
	}
	k.found = n
	// NamesOf may omit some names of a file that has several.
	if names := r.Mount.NamesOf(n.ID); slices.Contains(names, at) || len(names) > 0 && !n.IsDir() && n.Names() > 1 {
		return Decline, errInUse
	}
	if k.op == Make && n.IsDir() && !k.isDir {
		return Decline, errIsDir
	}
	return Missing, nil
}

// Admits reports whether the kernel may be given an inode that a lookup has found with Truth. A walk
// gets only the one that it expects. Another has replaced that, and its own event is still to come,
// which could not be IN_CREATE once the kernel has the name.
func (r *Replayer) Admits(ino object.InodeID) bool {
	k := r.current()
	if k.op == walk && k.ino != 0 && k.ino != ino {
		r.Fail(errUnreachable)
		return false
	}
	return true
}

// Fail records why a request of the call in progress has failed.
func (r *Replayer) Fail(err error) {
	k := r.current()
	r.locked(func() { k.err = err })
}

// Proves reports whether a GETATTR is the one by which the thread verifies a descriptor. It must get
// an error, and must not be served.
func (r *Replayer) Proves(ino object.InodeID) bool {
	k := r.current()
	r.locked(func() { k.armed = k.armed || k.op == prove && k.ino == ino })
	return k.op == prove
}

// ExpectsName reports whether a request that changes names completes the call in progress. from is
// zero except for Rename.
func (r *Replayer) ExpectsName(op Op, from, at object.Spot) (expected bool) {
	k := r.current()
	r.locked(func() {
		expected = k.op == op && k.at == at && k.from == from && k.armed && (op != Rename || k.fromArmed)
	})
	return expected
}

// IsBreaking reports whether the call in progress is to break a lease.
func (r *Replayer) IsBreaking() bool { return r.current().op == Break }

// ExpectsInode is ExpectsName for Write and Touch.
func (r *Replayer) ExpectsInode(op Op, ino object.InodeID) bool {
	k := r.current()
	return k.op == op && k.ino == ino
}
