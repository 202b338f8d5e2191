package kernel

import (
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The kernel has one dentry for a directory, and moves it when a lookup finds the directory elsewhere.
// That needs the lock which a rename between directories holds during its own lookups. See "Names" in
// fs/DESIGN.md.

const (
	// dropWait bounds a lookup's wait for the drop of a dentry, whose parent the rename may have locked.
	dropWait = 100 * time.Millisecond
	fsType   = "fuse.bucketdb"
)

// dentries is the part of table that says where the kernel has its directories.
type dentries struct {
	dirAt  map[object.Spot]object.InodeID
	spotOf map[object.InodeID]object.Spot
	drops  map[uint32]chan struct{} // by the thread that renames; closed when the dentry is dropped
}

// place records that a name has a directory or, for 0, none. The caller holds the lock.
func (d *dentries) place(dir object.InodeID, at object.Spot) {
	if d.dirAt[at] == dir {
		return
	}
	d.unplace(d.dirAt[at])
	if d.unplace(dir); dir != 0 {
		d.dirAt[at], d.spotOf[dir] = dir, at
	}
}

// unplace forgets an inode's dentry, if it is recorded. The caller holds the lock.
func (d *dentries) unplace(ino object.InodeID) {
	if at, ok := d.spotOf[ino]; ok {
		delete(d.dirAt, at)
		delete(d.spotOf, ino)
	}
}

// rename applies a local rename. The caller holds the lock.
func (d *dentries) rename(from, to object.Spot, exchange bool) {
	moved, replaced := d.dirAt[from], d.dirAt[to]
	if d.place(moved, to); exchange {
		d.place(replaced, from)
	}
}

// NoteDentry records the name of an inode that BeforeEntry has counted.
func (k *Kernel) NoteDentry(n *object.Inode, at object.Spot) {
	if at.Name == "" {
		return
	}
	k.table.mu.Lock()
	defer k.table.mu.Unlock()
	if n.IsDir() {
		k.table.place(n.ID, at)
	} else {
		k.table.place(0, at)
	}
}

// BeforeFound precedes the reply to a lookup that has found an inode. If a rename's last lookup finds a
// directory that another client has moved, it drops the old dentry, unless that could detach a mount. If the
// drop has to wait for the rename's locks, the lookups of the kernel's second attempt wait for it.
func (k *Kernel) BeforeFound(thread uint32, ino object.InodeID, at object.Spot) {
	t := k.table
	t.mu.Lock()
	old, dropped := t.spotOf[ino], t.drops[thread]
	t.mu.Unlock()
	if old.Dir != 0 && old.Dir != at.Dir && procfs.IsRenaming(thread, at.Name) && !procfs.HasMountsWithin(thread, fsType) {
		dropped = k.dropDentry(thread, old)
	}
	if dropped != nil {
		select {
		case <-dropped:
		case <-time.After(dropWait):
		}
	}
}

// dropDentry drops a name in the background, and returns a channel that is closed afterwards.
func (k *Kernel) dropDentry(thread uint32, at object.Spot) chan struct{} {
	t, dropped := k.table, make(chan struct{})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.drops[thread] = dropped
	go func() { // a wait in the kernel cannot be interrupted
		defer close(dropped)
		end := k.Gate.pass(at.Dir)
		k.conn.InvalidateName(k.NodeID(at.Dir), at.Name, 0)
		end()
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.drops[thread] == dropped {
			delete(t.drops, thread)
		}
	}()
	return dropped
}
