package upgrade

import (
	"context"
	"fmt"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// intent is what has been decided about the upgrade. The values are stored.
type intent string

const (
	intentNone      intent = ""
	intentHeld      intent = "held"
	intentFinishing intent = "finishing"
)

// intentName names the root directory's attribute that has the intent. Each protocol has its own,
// so a hold never outlasts its upgrade. No mount shows a name with this prefix.
func intentName(protocol uint64) string {
	return types.ReservedAttr(fmt.Sprintf("bucketdb.upgrade-%d", protocol))
}

func intentFor(root *object.Inode, protocol uint64) intent {
	return intent(root.Xattrs[intentName(protocol)])
}

// intentOf returns the intent for the upgrade to this release. Finishing that would also finish the
// upgrades to earlier releases, so a hold of one of those counts too, until a later one is finishing.
func intentOf(root *object.Inode) intent {
	for protocol := uint64(formats.Protocol); protocol >= formats.FirstSealed; protocol-- {
		switch in := intentFor(root, protocol); {
		case in == intentFinishing && protocol < formats.Protocol:
			return intentNone
		case in != intentNone:
			return in
		}
	}
	return intentNone
}

// localIntent reads this node's replica, which may be stale. Without one, there is no intent.
func (svc *Service) localIntent(ctx context.Context) (in intent) {
	if r := svc.Coord.Partitions()[object.Control].Local(); r != nil {
		_ = txn.InLocalView(ctx, r, func(v *namespace.View) error { // it only describes; the log decides
			root, err := v.Inode(object.RootInode)
			if err == nil {
				in = intentOf(root)
			}
			return err
		})
	}
	return in
}

// createIntent fails with KindExists if there is an intent already.
func (svc *Service) createIntent(ctx context.Context, mut txn.Mutation, protocol uint64, in intent) error {
	return svc.changeIntent(ctx, mut, protocol, namespace.SetXattr{Value: []byte(in), Create: true}, nil)
}

func (svc *Service) changeIntent(ctx context.Context, mut txn.Mutation, protocol uint64, op namespace.SetXattr, seen *namespace.Seen) error {
	op.Inode, op.Name = object.RootInode, intentName(protocol)
	_, err := svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
		return svc.Coord.Commit(ctx, mut, object.Control, &namespace.Command{SetXattr: &op, Seen: seen})
	})
	return err
}

// maxHoldAttempts bounds the attempts while others change the intent or the list of buckets.
const maxHoldAttempts = 16

// SetHold keeps the upgrade from finishing by itself, or allows that again. A hold fails with
// KindConflict once the upgrade is finishing or finished.
//
// The same goes for each upgrade to an earlier release that is still open: a node that returns would
// otherwise finish it.
func (svc *Service) SetHold(ctx context.Context, mut txn.Mutation, hold bool) error {
	err := svc.setHold(ctx, mut, formats.Protocol, hold)
	finished := max(svc.Dir.SealedFor(), formats.FirstSealed-1)
	for protocol := uint64(formats.PreviousProtocol); err == nil && protocol > finished; protocol-- {
		err = svc.setHold(ctx, mut.Auxiliary(), protocol, hold)
	}
	return object.WithOp(err, "upgrade hold", "", "")
}

func (svc *Service) setHold(ctx context.Context, mut txn.Mutation, protocol uint64, hold bool) (err error) {
	for range maxHoldAttempts {
		var retry bool
		if retry, err = svc.trySetHold(ctx, mut, protocol, hold); !retry {
			break
		}
		mut = mut.Auxiliary() // the client's token has stored the refusal
	}
	return err
}

func (svc *Service) trySetHold(ctx context.Context, mut txn.Mutation, protocol uint64, hold bool) (retry bool, _ error) {
	s, err := svc.Coord.Control(ctx)
	if err != nil {
		return false, err
	}
	root, err := svc.Coord.GetAttr(ctx, object.RootInode)
	if err != nil {
		return false, err
	}
	switch in := intentFor(root, protocol); {
	case protocol < formats.Protocol && in == intentFinishing: // only the way back to the release before is closing
		return false, nil
	case hold && s.Floor.Has(formats.Newest):
		return false, object.Errorf(object.KindConflict, "there is no upgrade to hold: the cluster uses the formats of %s", formats.Release)
	case hold && (in == intentFinishing || svc.Dir.Sealed()):
		return false, object.Errorf(object.KindConflict, "the upgrade is already finishing, and cannot be held")
	case hold == (in == intentHeld):
		return false, nil
	case hold:
		err = svc.createIntent(ctx, mut, protocol, intentHeld)
		return object.IsKind(err, object.KindExists), err
	}
	var seen *namespace.Seen
	if s.Floor.Has(formats.QueuedConditions) { // an older replica would ignore the condition
		seen = &namespace.Seen{Inode: root.ID, Change: root.Change, Ctime: -1} // no ctime, so Change must match
	}
	err = svc.changeIntent(ctx, mut, protocol, namespace.SetXattr{Remove: true}, seen)
	return object.IsKind(err, object.KindConflict) || object.IsKind(err, object.KindNoAttr), err
}
