package kernel

import (
	"context"
	"encoding/binary"
	"os"
	"reflect"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Dropping a name from the kernel's cache detaches the mounts on and below it, and breaks getcwd
// there. From Linux 6.5 a name can be expired instead, so that the next lookup decides.

// anyInode, in a link, stands for every inode.
const anyInode = ^object.InodeID(0)

// expiryDevice returns the server's /dev/fuse, or nil. go-fuse has no method for expiring a name and
// does not export the device. TestInvalidationKeepsMountsBelow detects a release that
// keeps it elsewhere.
func expiryDevice(s *fuse.Server) syscall.RawConn {
	holder := reflect.ValueOf(s).Elem().FieldByName("fuseFD")
	if holder.Kind() != reflect.Pointer {
		return nil
	}
	file := holder.Elem().FieldByName("file")
	if !file.IsValid() || file.Type() != reflect.TypeFor[*os.File]() {
		return nil
	}
	conn, _ := (*os.File)(file.UnsafePointer()).SyscallConn() // nil after an error
	return conn
}

// CanExpire reports whether names are expired, and not dropped.
func (k *Kernel) CanExpire() bool { return k.device != nil }

// ExpireName makes the kernel look a name up again. It takes the lock of the directory. On older
// kernels it drops the name, so the caller must know that the name has changed.
func (k *Kernel) ExpireName(at object.Spot) {
	defer k.Gate.pass(at.Dir)()
	if !k.CanExpire() {
		k.server.EntryNotify(k.NodeID(at.Dir), at.Name)
		return
	}
	body := fuse.NotifyInvalEntryOut{Parent: k.NodeID(at.Dir), NameLen: uint32(len(at.Name)), Flags: fuse.EXPIRE_ONLY}
	// go-fuse negates the codes of notifications, as it does an errno.
	header := fuse.OutHeader{Status: -int32(fuse.NOTIFY_INVAL_ENTRY)}
	header.Length = uint32(binary.Size(header) + binary.Size(body) + len(at.Name) + 1)
	message, _ := binary.Append(nil, binary.NativeEndian, header) // both have a fixed size
	message, _ = binary.Append(message, binary.NativeEndian, body)
	message = append(append(message, at.Name...), 0)
	// It fails only if the name is not cached, or the mount has ended.
	_ = k.device.Control(func(fd uintptr) { _, _ = syscall.Write(int(fd), message) })
}

// ExpireMissing returns once the kernel would look up a name again, unless that name exists.
func (k *Kernel) ExpireMissing(ctx context.Context, at object.Spot) error {
	return k.expireNow(ctx, []link{{Spot: at, Inode: anyInode}})
}

// Evict asks the kernel to drop an inode and its names unless they are in use, and reports whether
// it can do that.
func (k *Kernel) Evict(ino object.InodeID) bool {
	return !k.Lacks(Prune) && k.server.PruneNotify([]uint64{k.NodeID(ino)}) == fuse.OK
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
