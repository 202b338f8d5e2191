package fs

import (
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/history"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// snapshotsFS adds .snapshots to the root of each bucket that has a snapshot and no entry of that
// name. See "Snapshots" in DESIGN.md.
type snapshotsFS struct {
	fuse.RawFileSystem // serves all other nodes
	live               *filesystem
	source             *history.Snapshots
	nodes              *nodeTable[snapshotPath, *history.Node]
}

// snapshotPath is a name in a directory. A snapshot's own name needs its ID, since names are reused.
type snapshotPath struct {
	dir      uint64 // a node ID
	name     string
	snapshot uint64
}

func savedSnapshotNode(p snapshotPath, n *history.Node) journal.Synthetic {
	return journal.Synthetic{Dir: p.dir, Name: p.name, SnapshotID: p.snapshot, Snapshot: n.Saved()}
}

// withSnapshots adds .snapshots, if the backend has snapshots and the mount has a bucket's root. If
// the mount's root lies in a snapshot, it serves that instead.
func withSnapshots(f *filesystem, rest fuse.RawFileSystem) fuse.RawFileSystem {
	if f.client.Snapshot != nil {
		f.snapshotNodes.root = &f.client.Snapshot
	} else if f.client.Snapshots == nil || len(client.SplitPath(f.opts.Prefix)) > 0 {
		return rest
	}
	return &snapshotsFS{rest, f, f.client.Snapshots, f.snapshotNodes}
}

// Lookup resolves .snapshots, unless a real entry has that name, and its contents.
func (s *snapshotsFS) Lookup(cancel <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	dir, inside := s.nodes.get(in.NodeId)
	if !inside {
		st := s.RawFileSystem.Lookup(cancel, in, name, out)
		if st == fuse.OK && name == api.SnapshotsDir {
			s.nodes.detach(snapshotPath{dir: in.NodeId, name: name})
		}
		if st != fuse.ENOENT || name != api.SnapshotsDir || isSynthetic(in.NodeId) {
			return st
		}
	}
	r := s.live.request(cancel, in)
	defer r.end()
	p := snapshotPath{dir: in.NodeId, name: name}
	known := func(snapshot uint64) *history.Node {
		p.snapshot = snapshot
		n, _ := s.nodes.get(s.nodes.idOf(p))
		return n
	}
	var n *history.Node
	var err error
	if inside {
		if n, err = s.source.Lookup(r, dir, name, known); cluster.IsMissing(err) && isStats(in.NodeId, name) {
			return lookupStats(out)
		}
	} else if n, err = s.source.FindRoot(r, s.live.inodeID(in.NodeId), known(0)); cluster.IsMissing(err) {
		s.nodes.detach(p)
	}
	if err == nil {
		s.fillEntry(out, p, n)
	}
	return status(err)
}

// fillAttr converts a node's attributes.
func (s *snapshotsFS) fillAttr(a *fuse.Attr, n *history.Node) {
	s.live.opts.convertAttr(a, n.Inode)
	a.Ino = n.Ino()
}

// fillEntry replies with a node, which gives the kernel a reference to it.
func (s *snapshotsFS) fillEntry(out *fuse.EntryOut, p snapshotPath, n *history.Node) {
	*out = fuse.EntryOut{NodeId: s.nodes.remember(p, n), Generation: s.nodes.generation}
	s.fillAttr(&out.Attr, n)
	ttl := n.TTL()
	if n.Snapshot() == 0 { // a real entry may take its name
		ttl = min(ttl, s.live.opts.CacheTTL)
	}
	out.SetEntryTimeout(ttl)
	out.SetAttrTimeout(ttl)
}

// Forget drops kernel references.
func (s *snapshotsFS) Forget(id, nlookup uint64) {
	if !s.nodes.forget(id, nlookup) {
		s.RawFileSystem.Forget(id, nlookup)
	}
}

// GetAttr implements stat(2).
func (s *snapshotsFS) GetAttr(cancel <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	n, ok := s.nodes.get(in.NodeId)
	if !ok {
		return s.RawFileSystem.GetAttr(cancel, in, out)
	}
	r := s.live.request(cancel, &in.InHeader)
	defer r.end()
	ttl, err := s.source.Validity(r, n)
	if err == nil {
		s.fillAttr(&out.Attr, n)
		out.SetTimeout(ttl)
	}
	return statusOfInode(err)
}

// Readlink returns a link's target.
func (s *snapshotsFS) Readlink(cancel <-chan struct{}, in *fuse.InHeader) ([]byte, fuse.Status) {
	switch n, ok := s.nodes.get(in.NodeId); {
	case !ok:
		return s.RawFileSystem.Readlink(cancel, in)
	case n == nil:
		return nil, statusStale
	default:
		return []byte(n.Inode.Target), fuse.OK
	}
}

// GetXAttr reads an extended attribute.
func (s *snapshotsFS) GetXAttr(cancel <-chan struct{}, in *fuse.InHeader, name string, dest []byte) (uint32, fuse.Status) {
	switch n, ok := s.nodes.get(in.NodeId); {
	case !ok:
		return s.RawFileSystem.GetXAttr(cancel, in, name, dest)
	case n == nil:
		return 0, statusStale
	default:
		return s.live.opts.replyValue(n.Inode.Xattrs, name, dest)
	}
}

// ListXAttr lists extended attributes.
func (s *snapshotsFS) ListXAttr(cancel <-chan struct{}, in *fuse.InHeader, dest []byte) (uint32, fuse.Status) {
	switch n, ok := s.nodes.get(in.NodeId); {
	case !ok:
		return s.RawFileSystem.ListXAttr(cancel, in, dest)
	case n == nil:
		return 0, statusStale
	default:
		return s.live.request(cancel, in).replyNames(n.Inode.Xattrs, dest)
	}
}

// StatFs reports on the mount's root.
func (s *snapshotsFS) StatFs(cancel <-chan struct{}, in *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	if s.nodes.covers(in.NodeId) {
		root := *in
		root.NodeId, in = fuse.FUSE_ROOT_ID, &root
	}
	return s.RawFileSystem.StatFs(cancel, in, out)
}

// isSnapshotsDir reports whether the kernel's last lookup of a name found .snapshots.
func (s *snapshotsFS) isSnapshotsDir(dir uint64, name string) bool {
	return name == api.SnapshotsDir && s.nodes.idOf(snapshotPath{dir: dir, name: name}) != 0
}

// Rmdir refuses .snapshots itself.
func (s *snapshotsFS) Rmdir(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	if s.isSnapshotsDir(in.NodeId, name) {
		return fuse.EROFS
	}
	return s.RawFileSystem.Rmdir(cancel, in, name)
}

// Rename refuses to move or replace .snapshots itself.
func (s *snapshotsFS) Rename(cancel <-chan struct{}, in *fuse.RenameIn, name, newName string) fuse.Status {
	if s.isSnapshotsDir(in.NodeId, name) || s.isSnapshotsDir(in.Newdir, newName) {
		return fuse.EROFS
	}
	return s.RawFileSystem.Rename(cancel, in, name, newName)
}
