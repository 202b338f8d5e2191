package bucketdb

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
)

// UpgradeState is how far an upgrade to this version has come.
type UpgradeState = replication.UpgradeState

// The states of an upgrade. If several apply, the last of them is reported.
const (
	UpgradePending   = replication.UpgradePending   // all members run this version, and it finishes by itself
	UpgradeMixed     = replication.UpgradeMixed     // a member runs an older version
	UpgradeHeld      = replication.UpgradeHeld      // it does not finish by itself
	UpgradeFinishing = replication.UpgradeFinishing // it completes once all members respond
	UpgradeFinished  = replication.UpgradeFinished  // the store has this version's formats, as a new one does
)

// UpgradeStatus describes an upgrade. Until that is finished, a store keeps the formats of the
// previous release, and a program built with that release can open it again.
type UpgradeStatus struct {
	State    UpgradeState
	Release  string // the version number of this library
	Protocol uint64 // that the cluster uses
	// ReturnTo is the release to which every node can still return; "" if there is none.
	ReturnTo string
	// FinishesIn is the running time that a pending upgrade has left. It is 0 if the upgrade is due,
	// or if a member does not respond.
	FinishesIn time.Duration
	Nodes      []UpgradeNode // the members, by id
}

// UpgradeNode is one member's part in an upgrade.
type UpgradeNode struct {
	ID, Release string
	Protocol    uint64 // the newest that it speaks
	Reachable   bool
	Error       string        // why it did not respond
	Ran         time.Duration // for how long it has run this version while the upgrade is open
	Held        bool          // it runs with Config.HoldUpgrade
	CanReturn   bool
}

// Upgrade returns the state of the upgrade. It queries every member, and needs no quorum.
func (db *BucketDB) Upgrade(ctx context.Context) (*UpgradeStatus, error) {
	u, err := db.node.Upgrade(ctx)
	if err != nil {
		return nil, err
	}
	out := &UpgradeStatus{State: u.State, Release: u.Release, Protocol: u.Protocol, ReturnTo: u.ReturnTo, FinishesIn: u.FinishesIn}
	for _, n := range u.Nodes {
		out.Nodes = append(out.Nodes, UpgradeNode{ID: n.ID, Release: n.Release, Protocol: n.Protocol, Reachable: n.Reachable, Error: n.Error,
			Ran: n.Ran, Held: n.Held, CanReturn: n.CanReturn})
	}
	return out, nil
}

// HoldUpgrade keeps the upgrade from finishing by itself, or undoes that. Unlike Config.HoldUpgrade,
// this hold is stored, and outlasts restarts. It fails with KindConflict if the upgrade is finishing
// or finished.
func (db *BucketDB) HoldUpgrade(ctx context.Context, hold bool) error {
	return db.node.HoldUpgrade(ctx, hold)
}

// FinishUpgrade switches the store to this version's formats, even under a hold. The previous
// release refuses the store afterwards. It fails with KindVersion if a member runs an older version,
// and with KindUnavailable if one does not respond. It is safe to repeat.
func (db *BucketDB) FinishUpgrade(ctx context.Context) error { return db.node.FinishUpgrade(ctx) }
