package fs

import (
	"context"
	"strings"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// legalName reports whether name can be a path component. Keys may have components that cannot ("",
// ".", over 255 bytes). Nodes list those under aliases; the mount hides any that an older node
// lists verbatim.
func legalName(name string) bool {
	return name != "" && name != "." && name != ".." && len(name) <= object.MaxName && !strings.ContainsAny(name, "/\x00")
}

// Lookup resolves a name. If an object and a directory share it, the directory wins. The kernel is
// never allowed to cache a missing name: a program that acquires a lock must find the journal that
// the previous owner left.
func (f *filesystem) Lookup(cancel <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) (st fuse.Status) {
	defer f.retries.noteStatus(in.Pid, &st)
	defer f.paths.noteStatus(in, &st)
	if len(name) > object.MaxName {
		return fuse.Status(syscall.ENAMETOOLONG)
	}
	dir := f.inodeID(in.NodeId)
	f.dirs.lookupsIn(dir).Add(1)
	dots := name == "." || name == ".."
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	if dots {
		return f.lookupByHandle(ctx, dir, name, out)
	}
	n, stamp, err := f.resolve(ctx, dir, name)
	f.retries.noteLookup(in.Pid, n)
	switch {
	case err == nil:
		f.attrs.fillEntry(out, n, stamp, dir, name)
		f.paths.noteFound(in.Pid, n.ID, icache.Dentry{Dir: dir, Name: name})
		return fuse.OK
	case errnoOf(object.KindOf(err)) == syscall.ENOENT && isStats(in.NodeId, name):
		out.NodeId, out.Generation = statsNode, 1
		f.statsAttr(&out.Attr)
		return fuse.OK
	case errnoOf(object.KindOf(err)) == syscall.ENOENT:
		return f.paths.verifyMissing(ctx, in.Pid, dir, name)
	}
	return status(err)
}

// resolve looks a name up, from a delegation or else from what was cached within the TTL.
func (f *filesystem) resolve(ctx context.Context, dir object.InodeID, name string) (n *object.Inode, stamp icache.Stamp, err error) {
	stamp = f.cache.Stamp()
	n, known := f.lookupDelegated(ctx, dir, name)
	if !known {
		n, stamp, err = f.cache.Lookup(ctx, dir, name)
	}
	if n == nil && err == nil {
		err = errNoEntry
	}
	return n, stamp, err
}

// create creates an inode under a new name. Every client finds the name once it returns: O_EXCL and
// lock files depend on that. mayQueue is as for makeEntry.
func (f *filesystem) create(ctx context.Context, dir object.InodeID, name string, node api.NewNode, mayQueue bool) (*object.Inode, fuse.Status) {
	if len(name) > object.MaxName {
		return nil, fuse.Status(syscall.ENAMETOOLONG)
	}
	undo := f.inval.announce(dir, name, false)
	stamp := f.cache.Stamp()
	made, err := f.makeEntry(ctx, object.Spot{Dir: dir, Name: name}, node, mayQueue)
	if err != nil {
		f.cacheParent(nil, stamp)
		undo()
		return nil, status(err)
	}
	f.cacheParent(made.Parent, stamp)
	f.inval.noteOwn(made.Inode)
	return made.Inode, fuse.OK
}

// makeNode is create for inodes that are not opened at once.
func (f *filesystem) makeNode(cancel <-chan struct{}, in *fuse.InHeader, name string, t object.FileType, mode, umask uint32,
	more func(*api.NewNode), out *fuse.EntryOut) fuse.Status {
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	node, st := f.attrs.newNode(in.Caller, t, mode, umask)
	if st != fuse.OK {
		return st
	}
	if more != nil {
		more(&node)
	}
	stamp := f.cache.Stamp()
	n, st := f.create(ctx, f.inodeID(in.NodeId), name, node, false)
	if st == fuse.OK {
		f.attrs.fillEntry(out, n, stamp, f.inodeID(in.NodeId), name)
	}
	return st
}

// Mkdir creates a directory or, at the root of all buckets, a bucket.
func (f *filesystem) Mkdir(cancel <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	return f.makeNode(cancel, &in.InHeader, name, object.TypeDirectory, in.Mode, in.Umask, nil, out)
}

// Mknod creates a file, FIFO, socket or device.
func (f *filesystem) Mknod(cancel <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	t, ok := typeOf(in.Mode)
	if !ok || t == object.TypeDirectory || t == object.TypeSymlink {
		return fuse.EINVAL
	}
	if t == 0 {
		t = object.TypeRegular
	}
	return f.makeNode(cancel, &in.InHeader, name, t, in.Mode, in.Umask, func(n *api.NewNode) { n.Rdev = in.Rdev }, out)
}

// Symlink creates a symbolic link.
func (f *filesystem) Symlink(cancel <-chan struct{}, in *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	if len(target) > object.MaxSymlink {
		return fuse.Status(syscall.ENAMETOOLONG)
	}
	return f.makeNode(cancel, in, name, object.TypeSymlink, 0o777, 0, func(n *api.NewNode) { n.Target = api.Name(target) }, out)
}

// Readlink returns a link's target. A walk may be following the link, so its path is checked.
func (f *filesystem) Readlink(cancel <-chan struct{}, in *fuse.InHeader) ([]byte, fuse.Status) {
	return f.readlink(cancel, in, true)
}

func (f *filesystem) readlink(cancel <-chan struct{}, in *fuse.InHeader, atime bool) (_ []byte, st fuse.Status) {
	defer f.retries.noteStatus(in.Pid, &st)
	defer f.paths.noteStatus(in, &st)
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	path := f.paths.begin(ctx, f.inodeID(in.NodeId))
	n, err := f.backend.GetAttr(ctx, f.inodeID(in.NodeId))
	if st := f.paths.finish(in.Pid, path, false); st != fuse.OK {
		f.retries.begin(in.Pid, f.opts.CacheTTL) // the second walk may open what it finds
		return nil, st
	}
	if err != nil {
		return nil, statusOfInode(err)
	}
	if n.Type != object.TypeSymlink {
		return nil, fuse.EINVAL
	}
	if atime {
		f.atimes.noteRead(n)
	}
	return []byte(n.Target), fuse.OK
}

// Link adds a name to a file. It flushes first, because programs use link to publish a finished
// file.
func (f *filesystem) Link(cancel <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	if len(name) > object.MaxName {
		return fuse.Status(syscall.ENAMETOOLONG)
	}
	if err := f.writeback.flushInode(caller{cancel, in.Pid}, f.inodeID(in.Oldnodeid)); err != nil {
		return status(err)
	}
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	undo := f.inval.announce(f.inodeID(in.NodeId), name, false)
	stamp := f.cache.Stamp()
	n, err := f.backend.Link(ctx, f.inodeID(in.Oldnodeid), f.inodeID(in.NodeId), name)
	f.cache.Invalidate(icache.Listings, icache.FileAttrs, icache.DirAttrs)
	if err != nil {
		undo()
		return status(err)
	}
	f.inval.noteOwn(n)
	f.attrs.fillEntry(out, n, stamp, f.inodeID(in.NodeId), name)
	return fuse.OK
}

// Unlink removes a name.
func (f *filesystem) Unlink(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	if err := f.holdBeforeRemoval(ctx, object.Spot{Dir: f.inodeID(in.NodeId), Name: name}); err != nil {
		return status(err)
	}
	return f.remove(ctx, f.unlink, f.inodeID(in.NodeId), name)
}

// unlink removes a name at the cluster and caches the parent's new attributes.
func (f *filesystem) unlink(ctx context.Context, dir object.InodeID, name string) error {
	stamp := f.cache.Stamp()
	parent, err := f.backend.Remove(ctx, dir, name)
	f.space.noteFreed()
	f.cache.Invalidate(icache.Listings, icache.FileAttrs)
	f.cacheParent(parent, stamp)
	return err
}

// rmdir removes a directory at the cluster. The response names no inode, so all cached attributes
// are invalidated.
func (f *filesystem) rmdir(ctx context.Context, dir object.InodeID, name string) error {
	defer f.cache.Invalidate(icache.Listings, icache.FileAttrs, icache.DirAttrs)
	return f.backend.Rmdir(ctx, dir, name)
}

// Rmdir removes an empty directory or, at the root of all buckets, a bucket.
func (f *filesystem) Rmdir(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	return f.remove(ctx, f.rmdir, f.inodeID(in.NodeId), name)
}

// remove runs unlink or rmdir.
func (f *filesystem) remove(ctx context.Context, verb func(context.Context, object.InodeID, string) error, dir object.InodeID, name string) fuse.Status {
	undo := f.inval.announce(dir, name, true)
	err := verb(ctx, dir, name)
	if err != nil {
		undo()
	} else {
		f.nodes.Unissue(icache.Dentry{Dir: dir, Name: name})
	}
	return status(err)
}

// Rename moves a file or directory. It flushes the file first; otherwise a crash could leave
// neither the old content nor the new.
func (f *filesystem) Rename(cancel <-chan struct{}, in *fuse.RenameIn, name, newName string) fuse.Status {
	if in.Flags&^(unix.RENAME_NOREPLACE|unix.RENAME_EXCHANGE) != 0 {
		return fuse.EINVAL // RENAME_WHITEOUT is not supported
	}
	if len(newName) > object.MaxName {
		return fuse.Status(syscall.ENAMETOOLONG)
	}
	flags := api.RenameFlags{NoReplace: in.Flags&unix.RENAME_NOREPLACE != 0, Exchange: in.Flags&unix.RENAME_EXCHANGE != 0}
	if err := f.writeback.flushRenamed(caller{cancel, in.Pid}, icache.Dentry{Dir: f.inodeID(in.NodeId), Name: name}, icache.Dentry{Dir: f.inodeID(in.Newdir), Name: newName}, flags.Exchange); err != nil {
		return status(err)
	}
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	from, to := f.inodeID(in.NodeId), f.inodeID(in.Newdir)
	if err := f.holdBeforeRemoval(ctx, object.Spot{Dir: to, Name: newName}); err != nil {
		return status(err)
	}
	undoFrom := f.inval.announce(from, name, !flags.Exchange)
	undoTo := f.inval.announce(to, newName, false)
	err := f.backend.Rename(ctx, from, name, to, newName, flags)
	f.cache.Invalidate(icache.Listings, icache.FileAttrs, icache.DirAttrs)
	if from != to {
		f.cache.InvalidateParents()
	}
	if err != nil {
		undoFrom()
		undoTo()
	} else {
		f.nodes.Rename(icache.Dentry{Dir: from, Name: name}, icache.Dentry{Dir: to, Name: newName}, flags.Exchange)
	}
	if object.IsKind(err, object.KindNotSupported) {
		return fuse.EINVAL // renameat2's error for an unsupported flag
	}
	return status(err)
}

// cacheParent caches a directory after a local change to it. parent is nil if no response carried
// it.
func (f *filesystem) cacheParent(parent *object.Inode, stamp icache.Stamp) {
	if parent == nil {
		f.cache.Invalidate(icache.Listings, icache.FileAttrs, icache.DirAttrs)
		return
	}
	f.cache.Put(parent, stamp)
}
