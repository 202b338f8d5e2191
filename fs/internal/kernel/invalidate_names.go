package kernel

import (
	"context"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Dropping a name from the kernel's cache detaches the mounts on and below it, and breaks getcwd
// there. From Linux 6.5 a name can be expired instead, so that the next lookup decides.

// anyInode, in a link, stands for every inode.
const anyInode = ^object.InodeID(0)

// CanExpire reports whether names are expired, and not dropped.
func (k *Kernel) CanExpire() bool { return !k.Lacks(ExpireNames) }

// ExpireName makes the kernel look a name up again. It takes the lock of the directory. On older
// kernels it drops the name, so the caller must know that the name has changed.
func (k *Kernel) ExpireName(at object.Spot) {
	defer k.Gate.pass(at.Dir)()
	var flags uint32
	if k.CanExpire() {
		flags = fuse.EXPIRE_ONLY
	}
	k.conn.InvalidateName(k.NodeID(at.Dir), at.Name, flags)
}

// ExpireMissing returns once the kernel would look up a name again, unless that name exists.
func (k *Kernel) ExpireMissing(ctx context.Context, at object.Spot) error {
	return k.expireNow(ctx, []link{{Spot: at, Inode: anyInode}})
}

// Evict asks the kernel to drop an inode and its names unless they are in use, and reports whether
// it can do that.
func (k *Kernel) Evict(ino object.InodeID) bool {
	return !k.Lacks(Prune) && k.conn.Prune([]uint64{k.NodeID(ino)}) == nil
}

// expireNow returns once the kernel uses none of these links, unless it is valid.
func (k *Kernel) expireNow(ctx context.Context, links []link) error {
	if len(links) == 0 {
		return nil
	}
	done := make(chan error, 1)
	go func() { // a wait in the kernel cannot be interrupted
		if k.CanExpire() {
			for _, l := range links {
				k.ExpireName(l.Spot)
			}
			done <- nil
			return
		}
		done <- op.Parallel(maxChecks, links, func(l link) error {
			ino, err := k.Resolve(ctx, l.Spot)
			if err == nil && ino != l.Inode && (ino == 0 || l.Inode != anyInode) {
				k.ExpireName(l.Spot)
			}
			return err
		})
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
