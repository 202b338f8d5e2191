package paths

import (
	"context"
	"math"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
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
	root  object.InodeID
	steps []step
	moves Moves // only reads set it
}

func (c cachedDir) dir() object.InodeID {
	if len(c.steps) == 0 {
		return c.root
	}
	return c.steps[len(c.steps)-1].Inode
}

// limitsIn returns the highest epochs of a partition under which a cached directory is at its path.
// It reports false if the path has no guard there.
func (res *Resolver) limitsIn(c cachedDir, id object.PartitionID) (limits namespace.Epochs, ok bool) {
	if limits = (namespace.Epochs{Rename: c.epoch, Path: math.MaxUint64}); needsGuard(c.epoch, c.steps) {
		limits.Path = path{res, c.steps}.cachedGuard(id)
	}
	return limits, limits.Path != 0
}

func isWithin(epochs, limits namespace.Epochs) bool {
	return epochs.Rename <= limits.Rename && epochs.Path <= limits.Path
}

// splitKey returns a file's directory and name. ok is false if the directory is not to be cached.
func (res *Resolver) splitKey(bucket, key string) (dir dirPath, name string, ok bool) {
	i := strings.LastIndexByte(key, '/') + 1
	return dirPath{bucket, key[:i]}, key[i:], i < len(key) && i <= object.MaxKey && !res.seesVersions && !res.Cluster.Alone()
}

// pathCacheEpoch is settledEpoch for the caches that lead from keys to directories. A single node needs
// none, because its own replicas cache each step.
func (res *Resolver) pathCacheEpoch() uint64 {
	if res.Cluster.Alone() {
		return 0
	}
	return res.settledEpoch()
}

// settledEpoch returns a rename epoch that all later renames under the record will exceed, after all
// earlier ones have ended. It returns 0 if the local control replica shows none. That replica may be
// stale, because such an epoch stays one.
func (res *Resolver) settledEpoch() uint64 {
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
func (res *Resolver) cacheDir(bucket string, p *Location, moves Moves, settled uint64) {
	if at, _, ok := res.splitKey(bucket, p.Key); ok && p.Via.Epoch == settled {
		res.dirs.Add(at.clone(), cachedDir{settled, p.Bucket, cloneSteps(p.steps), moves})
	}
}

// findInCachedDir is Find for a file in a cached directory. found.Inode is 0 if the key certainly names
// no file. It reports false for anything else but a plain success.
func (res *Resolver) findInCachedDir(ctx context.Context, bucket, key string, w want) (found Found, ok bool) {
	at, name, ok := res.splitKey(bucket, key)
	if !ok {
		return Found{}, false
	}
	cached, ok := res.dirs.Get(at)
	if !ok || simhook.Strikes(simhook.SkipDirectoryCache) {
		return Found{}, false
	}
	req := &findRequest{Dir: res.Coord.FragmentOf(cached.dir(), name), Name: []byte(name), Want: w}
	if req.Limits, ok = res.limitsIn(cached, req.Dir.Partition()); !ok {
		return Found{}, false
	}
	if w != WantName {
		if f, ok := res.findInLocalReplica(ctx, req.Dir, name, w, req.Limits); ok {
			return Found{Inode: f.Inode.ID, file: f, moves: cached.moves}, true
		}
	}
	resp := res.findInPartition(ctx, req)
	return Found{Inode: resp.Inode, file: resp.File, moves: cached.moves}, resp.Certain
}

// findInLocalReplica reads a file that is in the partition of its name, usually from memory.
func (res *Resolver) findInLocalReplica(
	ctx context.Context, dir object.InodeID, name string, w want, limits namespace.Epochs,
) (f namespace.File, ok bool) {
	s := res.speculate()
	if s == nil {
		return f, false
	}
	defer s.Close()
	local, p := s.Machine(dir.Partition()), &Location{Dir: dir, Name: name}
	if local == nil || !isWithin(localEpochs(local), limits) {
		return f, false
	}
	f, ok = localFile(local, p, w)
	return f, ok && s.Confirm(ctx, func(object.PartitionID) bool {
		return isWithin(localEpochs(local), limits) && fileUnchanged(local, p, f.Inode)
	})
}

// RootByName returns a bucket's root directory.
func (res *Resolver) RootByName(ctx context.Context, bucket string) (object.InodeID, error) {
	at := dirPath{bucket: bucket}
	if root, ok := res.confirmCachedRoot(ctx, at); ok {
		return root, nil
	}
	settled := res.pathCacheEpoch()
	b, err := res.Bucket(ctx, bucket)
	if err == nil && settled != 0 {
		res.dirs.Add(at.clone(), cachedDir{epoch: settled, root: b.Root})
	}
	return b.Root, err
}

// confirmCachedRoot returns a bucket's cached root, if it was the bucket's at one instant during the call.
func (res *Resolver) confirmCachedRoot(ctx context.Context, at dirPath) (object.InodeID, bool) {
	cached, ok := res.dirs.Get(at)
	if !ok {
		return 0, false
	}
	s := res.speculate()
	if s == nil {
		return 0, false
	}
	defer s.Close()
	local := s.Machine(cached.root.Partition())
	isAlive := func(object.PartitionID) bool {
		v, err := local.Local()
		if err != nil {
			return false
		}
		defer v.Close()
		return v.TakesEntries(cached.root)
	}
	return cached.root, local != nil && isAlive(0) && s.Confirm(ctx, isAlive)
}

// localEpochs returns a replica's epochs, or the highest possible ones if it cannot be read.
func localEpochs(local *access.Machine) namespace.Epochs {
	if epochs, ok := local.Epochs(); ok {
		return epochs
	}
	if v, err := local.Local(); err == nil {
		defer v.Close()
		if epochs, err := v.Epochs(); err == nil {
			return epochs
		}
	}
	return namespace.Epochs{Rename: math.MaxUint64, Path: math.MaxUint64}
}
