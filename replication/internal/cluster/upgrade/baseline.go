package upgrade

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file takes a cluster from the formats of any older release to formats.Baseline, without which
// no node serves.

// baselinePoll is the pause between two attempts.
const baselinePoll = 500 * time.Millisecond

// ErrHeld is in the error of ReachBaseline when a hold stops it.
var ErrHeld = errors.New("its upgrade is held")

// ReachBaseline finishes the upgrade to the previous release, once every member runs this build and
// responds. It passes each obstacle to blocked, and gives up if that returns an error.
func (svc *Service) ReachBaseline(ctx context.Context, blocked func(error) error) error {
	for {
		obstacle := svc.tryBaseline(ctx)
		if obstacle == nil {
			return nil
		}
		if err := blocked(obstacle); err != nil {
			return err
		}
		if wait.Sleep(ctx, baselinePoll) != nil {
			return object.Errorf(object.KindUnavailable, "%s: %w", Unfinished, obstacle)
		}
	}
}

// Unfinished says why a node does not serve before ReachBaseline has returned.
const Unfinished = "the store has formats from before " + formats.PreviousRelease + ", and serves nothing until it is upgraded"

// WaysOn is the advice to an operator whose cluster may still have nodes of an older release.
const WaysOn = "either start all nodes with " + formats.Release + ", or start this one with its earlier release again and finish " +
	"an upgrade to " + formats.PreviousRelease + " first"

func (svc *Service) tryBaseline(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, finishTimeout)
	defer cancel()
	root, err := svc.Coord.GetAttr(ctx, object.RootInode)
	if err != nil {
		return err
	}
	// A finish that has begun ends whatever is held: earlier releases already refuse some stores.
	if svc.Dir.SealedFor() < formats.PreviousProtocol && intentFor(root, formats.PreviousProtocol) != intentFinishing && intentOf(root) != intentFinishing {
		if err := svc.beginBaseline(ctx, root); object.IsKind(err, object.KindExists) { // a hold or another node came first
			return svc.tryBaseline(ctx)
		} else if err != nil {
			return err
		}
	}
	return svc.complete(ctx, formats.Baseline)
}

// beginBaseline stores the intent to finish, unless something holds the upgrade.
func (svc *Service) beginBaseline(ctx context.Context, root *object.Inode) error {
	if intentOf(root) == intentHeld {
		return object.Errorf(object.KindVersion, "%w", ErrHeld)
	}
	_, members, err := svc.survey(ctx, formats.Baseline)
	if err != nil || members == nil {
		return err
	}
	for _, id := range slices.Sorted(maps.Keys(members)) {
		if members[id].Upgrade.Held {
			return object.Errorf(object.KindVersion, "%w by Config.HoldUpgrade of node %s", ErrHeld, id)
		}
	}
	return svc.createIntent(ctx, txn.Mutation{}, formats.PreviousProtocol, intentFinishing)
}
