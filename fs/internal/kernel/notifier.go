package kernel

import (
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/internal/credit"
)

// notifier sends the notifications that take kernel locks. A call that pauses for the user's rate limit
// can hold such a lock, so a notification that blocks ends the pauses.
type notifier struct {
	*fuse.Server
	credit *credit.Account
}

func (n notifier) InodeNotify(node uint64, off, length int64) fuse.Status {
	defer n.credit.Hurry()()
	return n.Server.InodeNotify(node, off, length)
}

func (n notifier) InodeNotifyStoreCache(node uint64, off int64, data []byte) fuse.Status {
	defer n.credit.Hurry()()
	return n.Server.InodeNotifyStoreCache(node, off, data)
}

func (n notifier) EntryNotify(parent uint64, name string) fuse.Status {
	defer n.credit.Hurry()()
	return n.Server.EntryNotify(parent, name)
}

func (n notifier) DeleteNotify(parent, child uint64, name string) fuse.Status {
	defer n.credit.Hurry()()
	return n.Server.DeleteNotify(parent, child, name)
}
