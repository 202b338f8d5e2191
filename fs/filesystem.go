package fs

import (
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/device"
	"github.com/skshohagmiah/bucketdb/fs/internal/history"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/internal/diskcache"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// filesystem implements fuse.RawFileSystem, with one method per FUSE operation.
//
// go-fuse's node API is not used. Inode IDs are persistent and never reused, so they serve as node
// IDs and no tree has to follow renames. The raw API also exposes lock owners and notifications by
// ID.
type filesystem struct {
	fuse.RawFileSystem // returns ENOSYS for unimplemented operations

	opts        Options
	client      *client.Client
	kernel      *kernel.Kernel
	conn        *device.Conn
	journal     *journal.Journal // nil without a keeper
	journalFile int
	disk        *diskcache.Cache // nil if there is none

	handles         handleTable
	retries         openRetries
	exits           exits
	latePages       latePages
	grants          grants
	snapshotNodes   *nodeTable[snapshotPath, *history.Node]
	versionNodes    *nodeTable[history.VersionPath, versionNode]
	formerReplayers formerReplayers
	progress        progress
}

func newFilesystem(o Options, t client.Target, disk *diskcache.Cache, origin *journal.Origin, j *journal.Journal, onLoss func(error)) *filesystem {
	k := kernel.New()
	c := client.New(t, client.Options{Frontend: k, DropPages: k.DropPagesNow, Log: o.Logger.With("component", "fs"), Dir: o.Dir,
		ReadOnly: o.ReadOnly, NoAtime: o.NoAtime, NoDirAtime: o.NoDirAtime, StrictAtime: o.StrictAtime,
		NoDelegations: o.NoDelegations, Writeback: o.Writeback, ByHandle: o.Export, MemoryBytes: o.MemoryBytes, Disk: disk,
		CacheTTL: o.CacheTTL, OpTimeout: o.OpTimeout, WritebackDelay: o.WritebackDelay, OverwriteDelay: o.OverwriteDelay,
		HoldRenew: o.HoldRenew, ResponseWait: o.responseWait, TokenLife: o.tokenLife, Journal: j, OnLoss: onLoss})
	k.Core = kernel.Core{Root: t.Root.ID, Credit: c.Ops.Credit, Inodes: c.Inodes, Cache: c.Cache, Events: c.Events,
		Overlay: c.Files.Overlay, Resolve: c.Resolve, Poll: c.Poll}
	k.Log, k.TracksPages = o.Logger.With("component", "fs"), origin.TracksPages
	k.Inherit(j)
	f := &filesystem{RawFileSystem: fuse.NewDefaultRawFileSystem(), opts: o, client: c, kernel: k, disk: disk, journal: j,
		handles:       handleTable{journal: j, m: map[uint64]tableHandle{}},
		snapshotNodes: newNodeTable(firstSnapshotNode, firstPlaceholder, origin.Generation, j, savedSnapshotNode),
		versionNodes:  newNodeTable(firstVersionNode, firstSnapshotNode, origin.Generation, j, savedVersionNode)}
	f.inheritSynthetic()
	return f
}

func (f *filesystem) String() string { return "bucketdb" }

func (f *filesystem) SetDebug(bool) {}

// mapsDirect reports whether a handle that bypasses the page cache can be mapped.
func (f *filesystem) mapsDirect() bool { return !f.kernel.Lacks(kernel.MapDirect) }

func (f *filesystem) inodeID(id uint64) object.InodeID { return f.kernel.InodeID(id) }

// dentry returns a name in the directory of a request.
func (f *filesystem) dentry(in *fuse.InHeader, name string) object.Spot {
	return object.Spot{Dir: f.inodeID(in.NodeId), Name: name}
}

// Access is left to the kernel (default_permissions).
func (f *filesystem) Access(<-chan struct{}, *fuse.AccessIn) fuse.Status { return fuse.ENOSYS }

// Forget drops kernel references to an inode.
func (f *filesystem) Forget(id, count uint64) {
	f.kernel.Forget(f.inodeID(id), count)
	f.client.Forget(f.inodeID(id), count)
}

// StatFs reports the cluster's capacity, or the bucket's quota.
func (f *filesystem) StatFs(cancel <-chan struct{}, in *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	r := f.request(cancel, in)
	defer r.end()
	ino := f.inodeID(in.NodeId)
	if in.NodeId == statsNode { // the cluster does not know it
		ino = f.client.Root.ID
	}
	u, err := f.client.StatFS(r, ino)
	if err == nil {
		*out = fuse.StatfsOut{Blocks: u.TotalBytes / cluster.DiskBlock, Bfree: u.FreeBytes / cluster.DiskBlock, Bavail: u.FreeBytes / cluster.DiskBlock,
			Files: u.TotalInodes, Ffree: u.FreeInodes, Bsize: cluster.DiskBlock, Frsize: cluster.DiskBlock, NameLen: object.MaxName}
	}
	return status(err)
}
