package paths

import (
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/access"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A read by key involves only its file's partition if the node has resolved the key's directory
// before. See ../DESIGN.md, "Cached directories".

// dirPath is a directory of a bucket, as the common beginning of its keys.
type dirPath struct{ bucket, prefix string }

// clone returns a path that does not keep its key's memory.
func (at dirPath) clone() dirPath { return dirPath{strings.Clone(at.bucket), strings.Clone(at.prefix)} }

// cachedDir is what a dirPath resolved to under a settled epoch.
type cachedDir struct {
	epoch uint64
	dir   object.InodeID
	moved int64 // see lastMove
}

// splitKey returns a file's directory and name. ok is false if the directory is not to be cached.
func (res *Resolver) splitKey(bucket, key string) (dir dirPath, name string, ok bool) {
	i := strings.LastIndexByte(key, '/') + 1
	return dirPath{bucket, key[:i]}, key[i:], i < len(key) && i <= object.MaxKey && !res.seesVersions && !res.Cluster.Alone()
}

// settledEpoch returns a rename epoch that all directory renames from now on will exceed, after all
// earlier ones have ended. It returns 0 if the local control replica shows none. That replica may be
// stale, because such an epoch stays one.
func (res *Resolver) settledEpoch() uint64 {
	if res.Cluster.Alone() {
		return 0
	}
	control := res.Coord.Partitions()[object.Control].Local()
	if control == nil {
		return 0
	}
	if epoch, ok := control.Machine.Epoch(); ok && epoch == res.settled.Load() {
		return epoch
	}
	v, err := control.Machine.Local()
	if err != nil {
		return 0
	}
	defer v.Close()
	epoch, err := v.Epoch()
	if err != nil {
		return 0
	}
	if last, err := v.Rename(); err != nil || last.Active || epoch > max(last.Epoch, 1) {
		return 0
	}
	res.settled.Store(epoch)
	return epoch
}

// cacheDir remembers the directory of p, which exists. settled is what settledEpoch returned before
// p was resolved.
func (res *Resolver) cacheDir(bucket string, p *Location, moved int64, settled uint64) {
	if at, _, ok := res.splitKey(bucket, p.Key); ok && p.Epoch == settled {
		res.dirs.Add(at.clone(), cachedDir{settled, p.Dir, moved})
	}
}

// findInCachedDir is Find for a file in a cached directory. It reports false for anything but a
// plain success.
func (res *Resolver) findInCachedDir(ctx context.Context, bucket, key string, w want) (Found, bool) {
	at, name, ok := res.splitKey(bucket, key)
	if !ok || w == WantName {
		return Found{}, false
	}
	cached, ok := res.dirs.Get(at)
	if !ok {
		return Found{}, false
	}
	s := res.speculate()
	if s == nil {
		return Found{}, false
	}
	defer s.Close()
	local, p := s.Machine(cached.dir.Partition()), &Location{Dir: cached.dir, Name: name}
	if local == nil || !epochAtMost(local, cached.epoch) {
		return Found{}, false
	}
	f, ok := localFile(local, p, w)
	ok = ok && s.Confirm(ctx, func(object.PartitionID) bool {
		return epochAtMost(local, cached.epoch) && fileUnchanged(local, p, f.Inode)
	})
	if !ok {
		return Found{}, false
	}
	return Found{Inode: f.Inode.ID, file: f, moved: cached.moved}, true
}

// missingInCachedDir reports whether a key certainly names no file, by its cached directory alone.
func (res *Resolver) missingInCachedDir(ctx context.Context, bucket, key string) bool {
	at, name, ok := res.splitKey(bucket, key)
	if !ok {
		return false
	}
	_, ok = res.confirmCachedDir(ctx, at, func(v *namespace.View, dir object.InodeID) bool {
		if e, err := v.LookupOne(dir, name, false); err != nil || e != nil {
			return false
		}
		claim, err := v.Claim(dir)
		return err == nil && claim.Index == 0
	})
	return ok
}

// RootByName returns a bucket's root directory.
func (res *Resolver) RootByName(ctx context.Context, bucket string) (object.InodeID, error) {
	at := dirPath{bucket: bucket}
	if root, ok := res.confirmCachedDir(ctx, at, func(*namespace.View, object.InodeID) bool { return true }); ok {
		return root, nil
	}
	settled := res.settledEpoch()
	b, err := res.Bucket(ctx, bucket)
	if err == nil && settled != 0 {
		res.dirs.Add(at.clone(), cachedDir{epoch: settled, dir: b.Root})
	}
	return b.Root, err
}

// confirmCachedDir returns a cached directory if, at one instant during the call, it was at its path
// and holds was true.
func (res *Resolver) confirmCachedDir(
	ctx context.Context, at dirPath, holds func(*namespace.View, object.InodeID) bool,
) (object.InodeID, bool) {
	cached, ok := res.dirs.Get(at)
	if !ok {
		return 0, false
	}
	s := res.speculate()
	if s == nil {
		return 0, false
	}
	defer s.Close()
	local := s.Machine(cached.dir.Partition())
	check := func(object.PartitionID) bool {
		v, err := local.Local()
		if err != nil {
			return false
		}
		defer v.Close()
		if !holds(v, cached.dir) {
			return false
		}
		epoch, err := v.Epoch()
		return err == nil && epoch <= cached.epoch && v.TakesEntries(cached.dir)
	}
	return cached.dir, local != nil && check(0) && s.Confirm(ctx, check)
}

// epochAtMost reports whether a replica knows of no rename epoch above limit.
func epochAtMost(local *access.Machine, limit uint64) bool {
	if epoch, ok := local.Epoch(); ok {
		return epoch <= limit
	}
	v, err := local.Local()
	if err != nil {
		return false
	}
	defer v.Close()
	epoch, err := v.Epoch()
	return err == nil && epoch <= limit
}
