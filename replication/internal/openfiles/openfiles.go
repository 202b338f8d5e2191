// Package openfiles keeps the files that clients have open from being reclaimed after their last
// name is removed. An open-file reference is a pin (package pins) that the client renews.
package openfiles

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service is safe for concurrent use.
type Service struct {
	Coord *coord.Coordinator
}

// Hold keeps files alive while a session has them open, until Release or until
// it is not renewed (by Hold of the same files) for the lease period, at this node
// or at another. All that are there are held; KindStale when one is gone already.
func (svc *Service) Hold(ctx context.Context, session object.ClientID, inos []object.InodeID) error {
	byPartition := map[object.PartitionID][]object.InodeID{}
	for _, ino := range inos {
		byPartition[ino.Partition()] = append(byPartition[ino.Partition()], ino)
	}
	var parts errgroup.Group // side by side: one without a leader keeps no other from its holds
	var stale atomic.Pointer[error]
	for id, all := range byPartition {
		parts.Go(func() error { return svc.holdIn(ctx, id, session, all, max(1, holdsAtOnce/len(byPartition)), &stale) })
	}
	if err := parts.Wait(); err != nil || stale.Load() == nil {
		return err // an earlier hold stands as it did
	}
	return *stale.Load()
}

// holdIn is Hold in one partition, of so many inodes at once; stale gets the error of an inode that is gone.
func (svc *Service) holdIn(ctx context.Context, id object.PartitionID, session object.ClientID, inos []object.InodeID, atOnce int, stale *atomic.Pointer[error]) error {
	var mu sync.Mutex // guards nameless
	var nameless []object.InodeID
	g, each := errgroup.WithContext(ctx)
	g.SetLimit(atOnce)
	for _, ino := range inos {
		g.Go(func() error {
			links, err := svc.hold(each, session, ino)
			if object.IsKind(err, object.KindStale) {
				stale.Store(&err)
				return nil
			}
			if mu.Lock(); err == nil && links == 0 {
				nameless = append(nameless, ino)
			}
			mu.Unlock()
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for list := range slices.Chunk(nameless, maxKeep) {
		gone, err := svc.holdNameless(ctx, svc.Coord.Partitions[id], session, list)
		if err != nil {
			return err
		}
		if gone != nil {
			stale.Store(&gone)
		}
	}
	return nil
}

const (
	// maxKeep bounds the inodes of one Keep entry.
	maxKeep = 1000
	// holdsAtOnce is how many inodes are looked at side by side: those of a partition share a round of its quorum.
	holdsAtOnce = 64
	// MaxAttempts is how often a hold that runs out while it is made is made anew.
	MaxAttempts = 5
)

// hold takes or renews one hold. links 0: the inode is there, has no name, and
// may be going: the hold is not sure yet.
func (svc *Service) hold(ctx context.Context, session object.ClientID, ino object.InodeID) (links uint32, err error) {
	p, err := svc.Coord.Partition(ino.Partition())
	if err != nil {
		return 0, err
	}
	for range MaxAttempts {
		var sure bool
		err := svc.Coord.WithPinLease(ctx, p, func() (err error) {
			sure, err = p.Pins.Hold(ctx, ino, session)
			return err
		})
		if err != nil || sure {
			return 1, err
		}
		rec, err := svc.held(ctx, p, ino, session)
		if err != nil || rec.Nlink == 0 {
			return 0, err
		}
		if err = p.Pins.Sure(ino, session); err == nil {
			return rec.Nlink, nil
		}
	}
	return 0, errHold(ino)
}

// held looks at an inode after it was held, and lets go of one that is not there.
func (svc *Service) held(ctx context.Context, p *coord.Partition, ino object.InodeID, session object.ClientID) (*object.Inode, error) {
	rec, err := svc.Coord.GetAttr(ctx, ino)
	if object.IsKind(err, object.KindStale) {
		p.Pins.Release(ino, session)
	}
	return rec, err
}

func errHold(ino object.InodeID) error {
	return object.Errorf(object.KindUnavailable, "inode %s could not be held for long enough to look at it: the node is slow, try again", ino)
}

// holdNameless makes holds of one partition's inodes without names sure: an
// entry spares them from what is being reclaimed, and who is there after it stays.
// stale: one is gone.
func (svc *Service) holdNameless(ctx context.Context, p *coord.Partition, session object.ClientID, inos []object.InodeID) (stale, err error) {
	for range MaxAttempts {
		for _, ino := range inos { // from here on once more: the entry takes its time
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
		var again []object.InodeID
		for _, ino := range inos {
			_, err := svc.held(ctx, p, ino, session)
			switch {
			case object.IsKind(err, object.KindStale):
				stale = err
			case err != nil:
				return stale, err
			case p.Pins.Sure(ino, session) != nil:
				again = append(again, ino)
			}
		}
		if inos = again; len(inos) == 0 {
			return stale, nil
		}
	}
	return stale, errHold(inos[0])
}

// Release ends holds.
func (svc *Service) Release(_ context.Context, session object.ClientID, inos []object.InodeID) error {
	for _, ino := range inos {
		p, err := svc.Coord.Partition(ino.Partition())
		if err != nil {
			return err
		}
		p.Pins.Release(ino, session)
		p.WakeGC()
	}
	return nil
}
