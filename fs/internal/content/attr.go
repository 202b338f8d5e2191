package content

import (
	"context"
	"math"
	"syscall"

	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Stat returns the view of a file after flushing it, or nil if it needs no flush. Like NFS it
// flushes a new file: the cluster assigns the ctime, and git records what fstat returned before
// close. Otherwise the first git status would hash every checked-out file again. Errors are left
// for Close and Sync.
func (w *Writer) Stat(ctx context.Context, fl *File) *object.Inode {
	fl.mu.Lock()
	unflushed := fl.isDirty() && !fl.defersFlush()
	if fl.mu.Unlock(); !unflushed {
		return nil
	}
	if _ = w.Flush(ctx, fl); fl.IsInherited() {
		return nil
	}
	return fl.View() // as fresh as the flush's response
}

// SetAttr buffers a if a flush is due anyway, or if it truncates through a writable handle. It
// returns nil if the caller must send a.
func (w *Writer) SetAttr(ctx context.Context, fl *File, a api.SetAttr, throughHandle bool) (*object.Inode, error) {
	fl.mu.Lock()
	unflushed := fl.isDirty() || fl.keepsPermissions(a)
	if a.Mode != nil {
		fl.suidKiller.active = false // this mode supersedes the writer's change
	}
	fl.mu.Unlock()
	switch {
	case a.Size != nil && !throughHandle && unflushed: // it was written after the caller flushed it
		return nil, w.Flush(ctx, fl)
	case !unflushed && (a.Size == nil || !throughHandle):
		return nil, nil
	}
	to := int64(0)
	if a.Size != nil && *a.Size > 0 {
		to = math.MaxInt64 // past anything appended
	}
	if err := w.admit(ctx, fl, to, false); err != nil {
		return nil, err
	}
	defer fl.mu.Unlock()
	return w.changeLocked(fl, func(l *dirty.Layer, now int64) {
		if a.Size != nil {
			fl.truncate(l, *a.Size, now)
		}
		l.SetAttr(a, now)
	}), nil
}

// keepsPermissions reports whether a gives an empty file that is open for writing the owner or the
// mode that it has. SQLite does that to each journal and rsync to each copy, and it can wait for the
// first flush. The caller holds fl.mu.
func (fl *File) keepsPermissions(a api.SetAttr) bool {
	keeps := func(to *uint32, has uint32) bool { return to == nil || *to == has }
	rest := a
	rest.UID, rest.GID, rest.Mode = nil, nil, nil
	return rest.IsZero() && !a.IsZero() && fl.unclosed > 0 && fl.base.Size == 0 &&
		keeps(a.UID, fl.base.UID) && keeps(a.GID, fl.base.GID) && keeps(a.Mode, fl.base.Mode)
}

// ModeWithoutSuid returns a file's mode after a caller modifies it: without setuid, and without
// setgid if that grants a privilege or the caller is not in the group. The rules are those of
// setattr_should_drop_suidgid in Linux 6.2.
func ModeWithoutSuid(n *object.Inode, who op.Caller) uint32 {
	mode := n.Mode &^ syscall.S_ISUID
	if mode&syscall.S_ISGID != 0 && (mode&syscall.S_IXGRP != 0 || !who.IsRoot() && !who.InGroupOf(n)) {
		mode &^= syscall.S_ISGID
	}
	return mode
}

// killSuid clears the bits with the next flush, and reports whether any were set. The flush sends
// the whole mode, which undoes a concurrent remote chmod. The caller holds fl.mu.
func (w *Writer) killSuid(fl *File, who op.Caller) (had bool) {
	n := fl.view()
	mode := ModeWithoutSuid(n, who)
	if mode != n.Mode {
		w.changeLocked(fl, func(l *dirty.Layer, now int64) { l.SetAttr(api.SetAttr{Mode: &mode}, now) })
	}
	fl.suidKiller = suidKiller{true, who, mode}
	return mode != n.Mode
}

// suidKiller is the last unprivileged caller with an unsent change.
type suidKiller struct {
	active bool
	who    op.Caller
	mode   uint32 // the mode after that change
}

// killSuidAgain repeats killSuid if a flush's response shows a mode that another client set
// meanwhile. It reports whether there is more to send. A client that dies before sending it leaves
// the bits set. The caller holds fl.mu.
func (w *Writer) killSuidAgain(fl *File) (more bool) {
	u := fl.suidKiller
	if !u.active {
		return false
	}
	if fl.view().Mode != u.mode {
		more = w.killSuid(fl, u.who)
	}
	fl.suidKiller.active = fl.isDirty()
	return more
}

// KillSuid clears the bits with the next flush, for an unprivileged caller that has changed the file.
func (w *Writer) KillSuid(fl *File, who op.Caller) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	w.killSuid(fl, who)
	fl.suidKiller.active = fl.isDirty()
}

func (w *Writer) killSuidUnlessRoot(fl *File, who op.Caller) {
	if !who.IsRoot() {
		w.KillSuid(fl, who)
	}
}
