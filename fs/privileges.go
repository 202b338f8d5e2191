package fs

import (
	"sync"
	"syscall"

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
	mu sync.Mutex
	by map[object.InodeID]uint32
}

// add records that a thread has set a file's capabilities, or its setuid or setgid bit.
func (g *grants) add(ino object.InodeID, thread uint32) {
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
