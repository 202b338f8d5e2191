package fs

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The kernel leaves it to us to take setuid and setgid from a file that is changed (HANDLE_KILLPRIV_V2), or it would stat
// before each chown. The rules are those of setattr_should_drop_suidgid in Linux 6.2.

// withoutPriv is the mode of a file after somebody changed it: without setuid, and without setgid where that is a
// privilege, or he is not in the group.
func (f *filesystem) withoutPriv(n *object.Inode, c fuse.Caller) uint32 {
	mode := n.Mode &^ syscall.S_ISUID
	if mode&syscall.S_ISGID != 0 && (mode&syscall.S_IXGRP != 0 || c.Uid != 0 && !inGroup(c, f.group(n))) {
		mode &^= syscall.S_ISGID
	}
	return mode
}

// inGroup reports whether a caller is known to be in a group. FUSE tells only his first one.
func inGroup(c fuse.Caller, gid uint32) bool {
	return c.Gid == gid || slices.Contains(strings.Fields(threadStatus(c.Pid)["Groups"]), strconv.FormatUint(uint64(gid), 10))
}

// killPriv takes them away with the next flush, and reports whether there were any. The file's lock is held.
func (f *filesystem) killPriv(fl *file, c fuse.Caller) (had bool) {
	n := fl.look()
	mode := f.withoutPriv(n, c)
	if mode != n.Mode {
		f.changeLocked(fl, func(l *layer, now int64) { l.setAttr(api.SetAttr{Mode: &mode}, now) })
	}
	fl.unprivileged = unprivileged{true, c, mode}
	return mode != n.Mode
}

// unprivileged is the last one who made a change that is not sent yet, and may not keep setuid and setgid.
type unprivileged struct {
	there bool
	fuse.Caller
	mode uint32 // that the file was left with
}

// killLate is killPriv once more, when the answer to a change tells of a mode that others have set meanwhile. It reports whether
// there is more to send. The file's lock is held.
func (f *filesystem) killLate(fl *file) (more bool) {
	u := fl.unprivileged
	if !u.there {
		return false
	}
	if fl.look().Mode != u.mode {
		more = f.killPriv(fl, u.Caller)
	}
	fl.unprivileged.there = fl.isDirty()
	return more
}

// dropPriv is killPriv for calls with which the kernel does not tell whether the caller may keep them: root may.
func (f *filesystem) dropPriv(fl *file, c fuse.Caller) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if c.Uid != 0 {
		f.killPriv(fl, c)
		fl.unprivileged.there = fl.isDirty()
	}
}

// modeAfter is the mode that a file has after a change of its owner or size; nil: the one it has. The kernel asks for no change
// at all (idle) before a write, and for chown(path, -1, -1), of which it does not judge who may.
func (f *filesystem) modeAfter(ctx context.Context, ino object.InodeID, c fuse.Caller, idle bool) (*uint32, fuse.Status) {
	var err error
	var n *object.Inode
	if fl := f.nodes.file(ino); fl != nil {
		fl.mu.Lock()
		n, idle = fl.look(), idle && fl.writers == 0
		fl.mu.Unlock()
	} else if n, err = f.b.GetAttr(ctx, ino); err != nil {
		return nil, statusOfInode(err)
	}
	switch mode := f.withoutPriv(n, c); {
	case mode == n.Mode || n.IsDir():
		return nil, fuse.OK
	case idle && c.Uid != 0 && c.Uid != f.owner(n):
		return nil, fuse.EPERM
	default:
		return &mode, fuse.OK
	}
}
