package fs

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The mount clears setuid and setgid on modified files itself (HANDLE_KILLPRIV_V2). Otherwise the
// kernel would send a GETATTR before each chown and a GETXATTR before each write. The rules are
// those of setattr_should_drop_suidgid in Linux 6.2.

// modeWithoutSuid returns a file's mode after c modifies it: without setuid, and without setgid if
// that grants a privilege or c is not in the group.
func (am *attrManager) modeWithoutSuid(n *object.Inode, c fuse.Caller) uint32 {
	mode := n.Mode &^ syscall.S_ISUID
	if mode&syscall.S_ISGID != 0 && (mode&syscall.S_IXGRP != 0 || c.Uid != 0 && !inGroup(c, am.group(n))) {
		mode &^= syscall.S_ISGID
	}
	return mode
}

// inGroup reports whether the caller is known to be in a group. FUSE passes only the primary one.
func inGroup(c fuse.Caller, gid uint32) bool {
	return c.Gid == gid || slices.Contains(strings.Fields(procfs.Status(c.Pid)["Groups"]), strconv.FormatUint(uint64(gid), 10))
}

// killSuid clears the bits with the next flush, and reports whether any were set. The flush sends
// the whole mode, which undoes a concurrent remote chmod. The caller holds fl.mu.
func (am *attrManager) killSuid(fl *file, c fuse.Caller) (had bool) {
	n := fl.view()
	mode := am.modeWithoutSuid(n, c)
	if mode != n.Mode {
		am.writeback.changeLocked(fl, func(l *dirty.Layer, now int64) { l.SetAttr(api.SetAttr{Mode: &mode}, now) })
	}
	fl.suidKiller = suidKiller{true, c, mode}
	return mode != n.Mode
}

// suidKiller is the last unprivileged caller with an unsent change.
type suidKiller struct {
	active bool
	fuse.Caller
	mode uint32 // the mode after that change
}

// killSuidAgain repeats killSuid if a flush's response shows a mode that another client set
// meanwhile. It reports whether there is more to send. A mount that dies before sending it leaves
// the bits set. The caller holds fl.mu.
func (am *attrManager) killSuidAgain(fl *file) (more bool) {
	u := fl.suidKiller
	if !u.active {
		return false
	}
	if fl.view().Mode != u.mode {
		more = am.killSuid(fl, u.Caller)
	}
	fl.suidKiller.active = fl.isDirty()
	return more
}

// killSuidUnlessRoot is killSuid for requests in which the kernel does not say whether the caller
// is privileged.
func (am *attrManager) killSuidUnlessRoot(fl *file, c fuse.Caller) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if c.Uid != 0 {
		am.killSuid(fl, c)
		fl.suidKiller.active = fl.isDirty()
	}
}

// modeAfter returns a file's mode after a change of owner or size, or nil if it stays. The kernel
// sends an empty change (idle) before a write, and for chown(path, -1, -1) without checking
// permission.
func (am *attrManager) modeAfter(ctx context.Context, ino object.InodeID, c fuse.Caller, idle bool) (*uint32, fuse.Status) {
	var err error
	var n *object.Inode
	if fl := am.files.get(ino); fl != nil {
		fl.mu.Lock()
		n, idle = fl.view(), idle && fl.writers == 0
		fl.mu.Unlock()
	} else if n, err = am.backend.GetAttr(ctx, ino); err != nil {
		return nil, statusOfInode(err)
	}
	switch mode := am.modeWithoutSuid(n, c); {
	case mode == n.Mode || n.IsDir():
		return nil, fuse.OK
	case idle && c.Uid != 0 && c.Uid != am.owner(n):
		return nil, fuse.EPERM
	default:
		return &mode, fuse.OK
	}
}
