// Package openfiles keeps the files that clients have open from being reclaimed after their last
// name is removed. An open-file reference is a pin (package pins) that the client renews.
package openfiles

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Service uses.
type Deps struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator

	LeasePeriod time.Duration
}

// Service is safe for concurrent use.
type Service struct {
	Deps
	silent   silentNodes
	releases releases
}

// New returns a service without references. Call Run.
func New(d Deps) *Service {
	return &Service{Deps: d, releases: releases{
		at: cache.NewLRU[reference, time.Duration](maxReleases), unchecked: map[object.PartitionID][]release{}}}
}

// Acquire takes or renews a session's open-file references. Each lasts until Release. One that this node has
// not renewed for a lease period is parked, and then lasts for a day. If a file was already deleted, Acquire
// references the rest and returns KindStale.
func (svc *Service) Acquire(ctx context.Context, session object.ClientID, inos []object.InodeID) error {
	byPartition := groupByPartition(inos)
	var parts errgroup.Group // in parallel, so that a leaderless partition blocks no other
	var stale atomic.Pointer[error]
	for id, all := range byPartition {
		parts.Go(func() error {
			return svc.holdInPartition(ctx, id, session, all, max(1, maxParallel/len(byPartition)), &stale)
		})
	}
	if err := parts.Wait(); err != nil || stale.Load() == nil {
		return err // earlier references are unaffected
	}
	return *stale.Load()
}

func groupByPartition(inos []object.InodeID) map[object.PartitionID][]object.InodeID {
	byPartition := map[object.PartitionID][]object.InodeID{}
	for _, ino := range inos {
		byPartition[ino.Partition()] = append(byPartition[ino.Partition()], ino)
	}
	return byPartition
}

// holdInPartition is Acquire for one partition. It stores a deleted inode's error in stale.
func (svc *Service) holdInPartition(
	ctx context.Context, id object.PartitionID, session object.ClientID, inos []object.InodeID, parallel int,
	stale *atomic.Pointer[error],
) error {
	var mu sync.Mutex // guards unlinked
	var unlinked []object.InodeID
	g, each := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for _, ino := range inos {
		g.Go(func() error {
			links, err := svc.pin(each, session, ino)
			if object.IsKind(err, object.KindStale) {
				stale.Store(&err)
				return nil
			}
			if mu.Lock(); err == nil && links == 0 {
				unlinked = append(unlinked, ino)
			}
			mu.Unlock()
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for list := range slices.Chunk(unlinked, maxKeep) {
		deleted, err := svc.confirmUnlinked(ctx, svc.Coord.Partitions()[id], session, list)
		if err != nil {
			return err
		}
		if deleted != nil {
			stale.Store(&deleted)
		}
	}
	return nil
}

const (
	// maxKeep bounds the inodes in one Keep log entry.
	maxKeep = 1000
	// maxParallel bounds the inodes checked concurrently. Those of a partition share a quorum
	// round.
	maxParallel = 64
	// MaxAttempts bounds the attempts to take a reference that expires before it is confirmed.
	MaxAttempts = 5
)

// pin takes or renews one reference. If links is 0, the inode has no name and may be being
// reclaimed, so the reference is not yet confirmed.
func (svc *Service) pin(ctx context.Context, session object.ClientID, ino object.InodeID) (links uint32, err error) {
	p, err := svc.Coord.Partition(ino.Partition())
	if err != nil {
		return 0, err
	}
	for range MaxAttempts {
		var confirmed bool
		err := svc.Coord.WithPinLease(ctx, p, func() (err error) {
			confirmed, err = p.Pins.Hold(ctx, ino, session)
			return err
		})
		if err != nil || confirmed {
			return 1, err
		}
		rec, err := svc.readPinned(ctx, p, ino, session)
		if err != nil || rec.Nlink == 0 {
			return 0, err
		}
		if err = p.Pins.Sure(ino, session); err == nil {
			return rec.Nlink, nil
		}
	}
	return 0, errPinExpired(ino)
}

// readPinned reads an inode after it was pinned, and releases the pin if the inode was deleted.
func (svc *Service) readPinned(
	ctx context.Context, p *txn.Partition, ino object.InodeID, session object.ClientID,
) (*object.Inode, error) {
	rec, err := svc.Coord.GetAttr(ctx, ino)
	if object.IsKind(err, object.KindStale) {
		p.Pins.Release(ino, session)
	}
	return rec, err
}

func errPinExpired(ino object.InodeID) error {
	return object.Errorf(object.KindUnavailable,
		"inode %s could not be opened before its reference expired: the node is slow, try again", ino)
}

// confirmUnlinked confirms references to unlinked inodes of one partition. A log entry exempts them
// from reclamation in progress, so those that exist after it are safe. stale is the error of an
// inode that did not.
func (svc *Service) confirmUnlinked(
	ctx context.Context, p *txn.Partition, session object.ClientID, inos []object.InodeID,
) (stale, err error) {
	for range MaxAttempts {
		for _, ino := range inos { // renew first, because the commit takes time
			err := svc.Coord.WithPinLease(ctx, p, func() error {
				_, err := p.Pins.Hold(ctx, ino, session)
				return err
			})
			if err != nil {
				return stale, err
			}
		}
		if _, err := svc.Coord.Apply(ctx, p.ID, &namespace.Command{Keep: &namespace.Keep{Inodes: inos}}); err != nil {
			return stale, err
		}
		var retry []object.InodeID
		for _, ino := range inos {
			_, err := svc.readPinned(ctx, p, ino, session)
			switch {
			case object.IsKind(err, object.KindStale):
				stale = err
			case err != nil:
				return stale, err
			case p.Pins.Sure(ino, session) != nil:
				retry = append(retry, ino)
			}
		}
		if inos = retry; len(inos) == 0 {
			return stale, nil
		}
	}
	return stale, errPinExpired(inos[0])
}

// Release drops a session's open-file references. Parked ones follow in the background.
func (svc *Service) Release(_ context.Context, session object.ClientID, inos []object.InodeID) error {
	// A reference that is taken from now on stays unparked for a lease. Half of that is left for the clocks' errors.
	parkedBy := svc.Cluster.Earliest().Add(svc.LeasePeriod / 2).UnixNano()
	for _, ino := range inos {
		p, err := svc.Coord.Partition(ino.Partition())
		if err != nil {
			return err
		}
		p.Pins.Release(ino, session)
		p.WakeGC()
		if absence.IsAllowed(svc.Cluster) {
			svc.releases.at.Add(reference{ino, session}, svc.Cluster.Uptime())
			svc.releases.queue(p.ID, release{reference{ino, session}, parkedBy})
		}
	}
	return nil
}
