package fs

import (
	"sync"
	"syscall"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An overlay's copy-up sets a file's capabilities, size, mode and owner, in that order, and expects
// the privileges to stay. FUSE sends that change of owner exactly like the one of chown(2), which must
// clear them. But for chown(2) and truncate(2) the kernel first reads security.capability, under the
// inode's lock. So a change is the kernel's own if it follows the grant of a privilege without that.

// maxGrants bounds the size of grants. Forgetting one only clears privileges.
const maxGrants = 1 << 10

// grants has the files that were just given a privilege, and the thread that gave it. It is safe for
// concurrent use.
type grants struct {
	added func(ino object.InodeID, thread uint32) // may be nil

	mu sync.Mutex
	by map[object.InodeID]uint32
}

// add records that a thread has set a file's capabilities, or its setuid or setgid bit.
func (g *grants) add(ino object.InodeID, thread uint32) {
	if g.added != nil {
		g.added(ino, thread)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.by == nil || len(g.by) >= maxGrants {
		g.by = map[object.InodeID]uint32{}
	}
	g.by[ino] = thread
}

// take forgets a file, and reports whether the thread had given it a privilege.
func (g *grants) take(ino object.InodeID, thread uint32) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	by, ok := g.by[ino]
	delete(g.by, ino)
	return ok && by == thread
}

// walks returns a thread's grant to a file, if it has one, for a successor.
func (g *grants) walks(ino object.InodeID, thread uint32) []journal.Walk {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.by[ino] != thread {
		return nil
	}
	return []journal.Walk{{Thread: thread, Found: ino}}
}

// all returns the grants of all threads, for a successor.
func (g *grants) all() (all []journal.Walk) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for ino, thread := range g.by {
		all = append(all, journal.Walk{Thread: thread, Found: ino})
	}
	return all
}

// noteSetAttr records a change, and reports whether it must keep the file's privileges.
func (g *grants) noteSetAttr(ino object.InodeID, thread uint32, a api.SetAttr) (keeps bool) {
	granted, chown := g.take(ino, thread), a.UID != nil || a.GID != nil
	switch {
	case a.Atime != nil || a.Mtime != nil || a.IsZero():
		return false
	case !chown && (granted || a.Mode != nil && *a.Mode&(syscall.S_ISUID|syscall.S_ISGID) != 0):
		g.add(ino, thread)
	}
	return granted && (chown || a.Size != nil)
}

// completeKillSuid decides whether a change of size or owner clears setuid and setgid, if the kernel
// does not say. Such a kernel may send a mode with it, but leaves setgid in that unless the group may
// execute the file.
func (r *request) completeKillSuid(ino object.InodeID, change *client.AttrChange) error {
	modifies := change.Size != nil || change.UID != nil || change.GID != nil
	if !r.f.kernel.Lacks(kernel.KillSuid) || !modifies || r.IsRoot() {
		return nil
	}
	if change.KillSuid = true; change.Mode == nil || *change.Mode&syscall.S_ISGID == 0 {
		return nil
	}
	n, _, err := r.f.client.GetAttr(r, ino)
	if err != nil || n.IsDir() {
		return err
	}
	changed := *n
	changed.Mode = *change.Mode
	change.Mode = new(content.ModeWithoutSuid(&changed, r))
	return nil
}

// completeKillSetgid decides whether an ACL clears setgid, if the kernel does not say. As with chmod,
// only root and the members of the file's group keep it.
func (r *request) completeKillSetgid(ino object.InodeID, x *client.Xattr) (err error) {
	if !r.f.kernel.Lacks(kernel.KillSetgidForACL) || x.Name != object.XattrACL || r.IsRoot() {
		return nil
	}
	var n *object.Inode
	if fl := r.f.client.Files.Get(ino); fl != nil { // GetAttr would flush a new file
		n = fl.View()
	} else if n, _, err = r.f.client.GetAttr(r, ino); err != nil {
		return err
	}
	x.KillSetgid = !r.InGroupOf(n)
	return nil
}
