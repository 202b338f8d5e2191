package paths

import (
	"cmp"
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A change by key needs no read of its path if the node has resolved the directory before: the
// partition that applies it confirms the path. See ../DESIGN.md, "Cached directories".

// ChangeAt runs change on the location of a key. If that is Unconfirmed, whatever change commits
// first must go to its directory and carry its Via, and if change fails without a result, it is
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
		settled = res.pathCacheEpoch()
	}
	if p, ok := res.locateUnconfirmed(at, key, settled); ok {
		r, err := change(&p)
		if err == nil || r != nil && !errors.Is(err, txn.ErrAgain) {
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
	if p.Via.Epoch == settled && p.Found() {
		res.chains.Add(at.clone(), cachedDir{epoch: settled, root: p.Bucket, steps: cloneSteps(p.steps)})
	}
	resolved := p
	r, err := change(&p)
	if r == nil {
		err = res.ConfirmRefusal(ctx, &resolved, err)
	}
	return r, err
}

// Guess is Locate for a caller that needs only a likely location. That may be Unconfirmed.
func (res *Resolver) Guess(ctx context.Context, bucket, key string) (Location, error) {
	if at, _, cacheable := res.splitKey(bucket, key); cacheable {
		if p, ok := res.locateUnconfirmed(at, key, res.pathCacheEpoch()); ok {
			return p, nil
		}
	}
	return res.Locate(ctx, bucket, key)
}

// ConfirmRefusal passes on an error that no log entry has produced. If that refuses a change for what a
// read has found at p, and the key may have led elsewhere by then, it returns txn.ErrAgain instead.
func (res *Resolver) ConfirmRefusal(ctx context.Context, p *Location, err error) error {
	if err == nil || errors.Is(err, txn.ErrAgain) || len(p.steps) == 0 || p.Unconfirmed || !p.Via.ByKey() || p.Via.Epoch == AnyEpoch {
		return err
	}
	switch object.KindOf(err) {
	case object.KindNotFound, object.KindExists, object.KindPrecondition, object.KindLoop, object.KindNotDirectory, object.KindIsDirectory:
		return cmp.Or(res.Recheck(ctx, p), err)
	}
	return err
}

// LocateForChange is Locate for a caller that goes on to act on the bucket's settings.
func (res *Resolver) LocateForChange(ctx context.Context, bucket, key string) (Location, error) {
	if err := res.Coord.ConfirmSettings(ctx); err != nil {
		return Location{}, err
	}
	return res.Locate(ctx, bucket, key)
}

// locateUnconfirmed returns where a key was last resolved, unless that is likely to be outdated or
// the change involves more than the key's directory.
func (res *Resolver) locateUnconfirmed(at dirPath, key string, settled uint64) (p Location, ok bool) {
	if settled == 0 {
		return p, false
	}
	chain, ok := res.chains.Get(at)
	if !ok || chain.epoch != settled {
		return p, false
	}
	if res.Cluster.Versioning(chain.root) != nil {
		return p, false
	}
	s := res.speculate() // nil unless the cluster relies on leases
	if s == nil {
		return p, false
	}
	defer s.Close()
	below := chain.steps
	p, _ = res.walk(chain.epoch, chain.root, key, func(object.InodeID, string) (sub namespace.Subdir, _ error) {
		sub, below = below[0].Subdir, below[1:]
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
		return p, dir == p.Parent
	}
	return p, true
}
