package kernel

import (
	"github.com/skshohagmiah/bucketdb/fs/internal/device"
	"github.com/skshohagmiah/bucketdb/internal/credit"
)

// notifier sends the notifications that take kernel locks. A call that pauses for the user's rate limit
// can hold such a lock, so a notification that blocks ends the pauses. Callers may ignore the errors,
// which say that nothing was cached, or that the mount has ended.
type notifier struct {
	*device.Conn
	credit *credit.Account
}

func (n notifier) InvalidateInode(node uint64, off, length int64) error {
	defer n.credit.Hurry()()
	return n.Conn.InvalidateInode(node, off, length)
}

func (n notifier) Store(node uint64, off int64, data []byte) error {
	defer n.credit.Hurry()()
	return n.Conn.Store(node, off, data)
}

func (n notifier) InvalidateName(dir uint64, name string, flags uint32) error {
	defer n.credit.Hurry()()
	return n.Conn.InvalidateName(dir, name, flags)
}

func (n notifier) Delete(dir, node uint64, name string) error {
	defer n.credit.Hurry()()
	return n.Conn.Delete(dir, node, name)
}
