package fs

import (
	"fmt"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// OpenToUnmount holds the open(2) flags with which a program that is about to unmount opens the
// root. They have no other meaning for a directory. An fsync of that descriptor reports lost
// changes and clears the report, so that a second attempt can succeed.
const OpenToUnmount = syscall.O_SYNC | syscall.O_APPEND

// fsyncDataOnly is FUSE_FSYNC_FDATASYNC.
const fsyncDataOnly = 1

// FsyncDir flushes the whole mount on an fsync of the root, since sync(2) and syncfs(2) do not reach
// FUSE.
func (f *filesystem) FsyncDir(cancel <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	d, ok := f.handles.get(in.Fh).(dirHandle)
	if !ok {
		return fuse.EBADF
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	if in.NodeId != fuse.FUSE_ROOT_ID || in.FsyncFlags&fsyncDataOnly != 0 {
		return status(f.client.SyncDir(r, d.Dir))
	}
	if err := f.awaitLatePages(r, d.unmounting); err != nil {
		return status(err)
	}
	handles := f.handles.files()
	mappable := slices.DeleteFunc(slices.Clone(handles), func(h *handle) bool { return !h.mappable })
	if !d.unmounting {
		mappable = possiblyMapped(mappable)
	}
	collected := map[*kernel.File]bool{}
	for _, h := range mappable {
		if !collected[h.cached] {
			collected[h.cached] = true
			if err := f.kernel.CollectMappedPages(r, h.cached); err != nil {
				return status(err)
			}
		}
	}
	if d.unmounting {
		return statusOfInode(f.client.SyncAll(r))
	}
	own := databaseFiles(in.Pid, handles)
	return statusOfInode(f.client.SyncRoot(r, d.Dir, own))
}

// databaseFiles returns the files that a thread's process has opened for writing, or nil unless one
// of them is open O_RDWR. Such a process syncs its data directory, and another program's error
// could be fatal to it. O_WRONLY alone does not count: sync(1) has that when its output is
// redirected.
func databaseFiles(thread uint32, handles []*handle) map[*content.File]bool {
	own, database := map[*content.File]bool{}, false
	for _, h := range handles {
		if h.Writable && procfs.SameProcess(thread, h.opener) {
			own[h.File], database = true, database || h.mappable
		}
	}
	if !database {
		return nil
	}
	return own
}

// possiblyMapped removes the handles of files that no process has a shared mapping of. FUSE is not
// told about mmap, so this asks /proc. A handle stays if its opener cannot be inspected. A mapping
// is missed if an uninspectable process inherited the descriptor from an inspectable one.
func possiblyMapped(handles []*handle) []*handle {
	if len(handles) == 0 {
		return nil
	}
	mapped, inspected := map[object.InodeID]bool{}, map[uint32]bool{}
	for _, h := range handles {
		if _, tried := inspected[h.opener]; !tried {
			inspected[h.opener] = procfs.ReadSharedMappings(fmt.Sprintf("/proc/%d/maps", h.opener), mapped)
		}
	}
	others, _ := filepath.Glob("/proc/[0-9]*/maps") // they may have inherited a descriptor
	for _, path := range others {
		procfs.ReadSharedMappings(path, mapped)
	}
	return slices.DeleteFunc(handles, func(h *handle) bool { return inspected[h.opener] && !mapped[h.File.ID] })
}
