package paths

import (
	"context"
	"math"

	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Resolving step by step costs a call to a leader for each directory of a key. The functions here
// resolve it from the local replicas instead, and confirm all steps in one round of calls. They
// report false for anything but a plain success, and the caller then resolves step by step.

// speculate begins a speculation, or returns nil where none would save anything.
func (res *Resolver) speculate() *access.Speculation {
	if res.Cluster.Alone() {
		return nil
	}
	return res.Coord.Access.Speculate()
}

// locateSpeculatively is Locate for a key whose directories all exist.
func (res *Resolver) locateSpeculatively(ctx context.Context, bucket, key string) (Location, bool) {
	s := res.speculate()
	if s == nil {
		return Location{}, false
	}
	defer s.Close()
	p, ok := res.locateCached(s, bucket, key)
	return p, ok && s.Confirm(ctx, func(object.PartitionID) bool { return false })
}

// findSpeculatively is Find for a file that is in the partition of its name. settled is for
// cacheDir.
func (res *Resolver) findSpeculatively(ctx context.Context, bucket, key string, w want, settled uint64) (Found, bool) {
	s := res.speculate()
	if s == nil {
		return Found{}, false
	}
	defer s.Close()
	p, ok := res.locateCached(s, bucket, key)
	if !ok || p.IsDir || w == WantName {
		return Found{}, false
	}
	moves, ok := res.cachedMovesAbove(&p)
	local := s.Machine(p.Dir.Partition())
	if !ok || local == nil {
		return Found{}, false
	}
	guard := func() {}
	if needsGuard(p.Via.Epoch, p.steps) {
		epoch := localEpochs(local).Path
		if epoch == math.MaxUint64 {
			return Found{}, false
		}
		guard = path{res, p.steps}.beginRead(p.Dir.Partition(), epoch)
	}
	f, ok := localFile(local, &p, w)
	ok = ok && s.Confirm(ctx, func(id object.PartitionID) bool {
		return id == p.Dir.Partition() && !p.walksThrough(id) && fileUnchanged(local, &p, f.Inode)
	})
	if !ok {
		return Found{}, false
	}
	guard()
	res.cacheDir(bucket, &p, moves, settled)
	return Found{Inode: f.Inode.ID, file: f, moves: moves}, true
}

// fileUnchanged reports whether p has named the same state of a file since it was read. Every change
// of the file, including a rename and its reversal, raises its Change.
func fileUnchanged(local *access.Machine, p *Location, read *object.Inode) bool {
	now, ok := localFile(local, p, wantRecord)
	return ok && now.Inode.ID == read.ID && now.Inode.Change == read.Change
}

// locateCached walks a key through the directories that the local replicas have cached.
func (res *Resolver) locateCached(s *access.Speculation, bucket, key string) (p Location, ok bool) {
	control := s.Machine(object.Control)
	if control == nil {
		return p, false
	}
	epoch, ok := control.Epoch()
	if !ok {
		return p, false
	}
	root, ok := control.Dir(object.RootInode, bucket)
	if !ok {
		return p, false
	}
	p, _ = res.walk(epoch, root, key, func(dir object.InodeID, name string) (namespace.Subdir, error) {
		return res.localSubdir(s, dir, name), nil
	})
	return p, p.Found() && len(p.steps) < object.MaxKey // else Ancestors is incomplete
}

// localSubdir returns the directory under a name if a local replica has it cached. Otherwise it is zero.
func (res *Resolver) localSubdir(s *access.Speculation, dir object.InodeID, name string) (sub namespace.Subdir) {
	dir = res.Coord.FragmentOf(dir, name)
	if local := s.Machine(dir.Partition()); local != nil && !res.isHidden(name) {
		sub, _ = local.Subdir(dir, name)
	}
	return sub
}

// walksThrough reports whether a partition has one of the names that lead to p's directory.
func (p *Location) walksThrough(id object.PartitionID) bool {
	for c := p.Ancestors; c != nil; c = c.Up {
		if c.Parent.Partition() == id {
			return true
		}
	}
	return id == object.Control
}

// cachedMovesAbove is movesAbove if that needs no read.
func (res *Resolver) cachedMovesAbove(p *Location) (moves Moves, ok bool) {
	for _, s := range p.steps {
		at, ok := res.cachedMoveTime(p.Via.Epoch, s)
		if !ok {
			return Moves{}, false
		}
		moves = moves.With(at)
	}
	return moves, true
}

// localFile reads the file at p from a replica as it is. It reports false if there is none, if the
// name is marked or part of a transaction, or if the inode is claimed or in another partition.
func localFile(local *access.Machine, p *Location, w want) (namespace.File, bool) {
	if f, ok := local.File(p.Dir, p.Name); ok && (f.Whole || w == wantRecord) {
		return f, true
	}
	v, err := local.Local()
	if err != nil {
		return namespace.File{}, false
	}
	defer v.Close()
	e, err := v.LookupOne(p.Dir, p.Name, false)
	if err != nil || e == nil || e.Tx != nil || e.Marked || e.Inode.Partition() != p.Dir.Partition() {
		return namespace.File{}, false
	}
	f, err := v.File(p.Dir, e, w == wantContent)
	return f, err == nil && !f.Claimed
}
