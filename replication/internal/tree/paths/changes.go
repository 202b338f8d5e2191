package paths

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A change by key needs no read of its path if the node has resolved the directory before: the
// partition that applies it confirms the path. See ../DESIGN.md, "Cached directories".

// cachedChain is the directories of a dirPath under a settled epoch, the bucket's root first.
type cachedChain struct {
	epoch uint64
	dirs  []object.InodeID
}

// ChangeAt runs change on the location of a key. If that is Unconfirmed, whatever change commits
// first must go to its directory and carry its epoch, and if change fails without a result, it is
// run again on a confirmed one.
func (res *Resolver) ChangeAt(
	ctx context.Context, bucket, key string, change func(*Location) (*namespace.Result, error),
) (*namespace.Result, error) {
	if err := res.Coord.ConfirmSettings(ctx); err != nil {
		return nil, err
	}
	at, _, cacheable := res.splitKey(bucket, key)
	var settled uint64
	if cacheable {
		settled = res.settledEpoch()
	}
	if p, ok := res.locateUnconfirmed(at, key, settled); ok {
		r, err := change(&p)
		if err == nil || r != nil && !errors.Is(err, coord.ErrAgain) {
			return r, err
		}
		res.chains.Remove(at)
		if r != nil || ctx.Err() != nil || types.IsIndeterminate(err) || object.IsKind(err, object.KindUnavailable) {
			return r, err
		}
		// No partition has confirmed that the error is about this key.
	}
	p, err := res.Locate(ctx, bucket, key)
	if err != nil {
		return nil, err
	}
	if p.Epoch == settled && p.Found() {
		res.cacheChain(at, &p)
	}
	return change(&p)
}

// LocateForChange is Locate for a caller that goes on to act on the bucket's settings.
func (res *Resolver) LocateForChange(ctx context.Context, bucket, key string) (Location, error) {
	if err := res.Coord.ConfirmSettings(ctx); err != nil {
		return Location{}, err
	}
	return res.Locate(ctx, bucket, key)
}

func (res *Resolver) cacheChain(at dirPath, p *Location) {
	dirs := []object.InodeID{p.Dir}
	for c := p.Ancestors; c != nil; c = c.Up {
		dirs = append(dirs, c.Parent)
	}
	if slices.Reverse(dirs); len(dirs) == strings.Count(at.prefix, "/")+1 { // else Ancestors is incomplete
		res.chains.Add(at.clone(), cachedChain{p.Epoch, dirs})
	}
}

// locateUnconfirmed returns where a key was last resolved, unless that is likely to be outdated or
// the change involves more than the key's directory.
func (res *Resolver) locateUnconfirmed(at dirPath, key string, settled uint64) (p Location, ok bool) {
	// An older node does not wait out the settings lease, and counts on a read for each change.
	if settled == 0 || !res.Cluster.HasFloor(types.PageProtocol) {
		return p, false
	}
	chain, ok := res.chains.Get(at)
	if !ok || chain.epoch != settled {
		return p, false
	}
	root, below := chain.dirs[0], chain.dirs[1:]
	if res.Cluster.Versioning(root) != nil {
		return p, false
	}
	s := res.speculate() // nil unless the cluster relies on leases
	if s == nil {
		return p, false
	}
	defer s.Close()
	p, _ = walk(chain.epoch, root, key, func(object.InodeID, string) (sub object.InodeID, _ error) {
		sub, below = below[0], below[1:]
		return sub, nil
	})
	p.Unconfirmed = true
	// A directory that was removed would cost a log entry to find out.
	parent, name := object.RootInode, at.bucket
	if p.Ancestors != nil {
		parent, name = p.Ancestors.Parent, p.Ancestors.Name
	}
	if local := s.Machine(parent.Partition()); local != nil {
		dir, _ := local.Dir(parent, name)
		return p, dir == p.Dir
	}
	return p, true
}
