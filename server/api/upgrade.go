package api

import (
	"context"
	"time"
)

// The states of an upgrade. If several apply, the last of them is reported.
const (
	UpgradePending   = "pending"   // all members run the new build, and it finishes by itself
	UpgradeMixed     = "mixed"     // a member runs an older build
	UpgradeHeld      = "held"      // it does not finish by itself
	UpgradeFinishing = "finishing" // it completes once all members respond
	UpgradeFinished  = "finished"  // the cluster uses the formats of the new build
)

// Upgrade is the response to GET /cluster/upgrade. Until an upgrade is finished, the cluster keeps
// the formats of the previous release, and its nodes can return to that.
type Upgrade struct {
	State    string `json:"state"`
	Release  string `json:"release"`            // of the responding node
	Protocol uint64 `json:"protocol,omitempty"` // that the cluster uses
	// ReturnTo is the release to which every node can still return; "" if there is none.
	ReturnTo string `json:"return_to,omitempty"`
	// FinishesIn is the running time that a pending upgrade has left. It is 0 if the upgrade is due,
	// or if a member does not respond.
	FinishesIn time.Duration `json:"finishes_in_ns,omitempty"`
	Nodes      []UpgradeNode `json:"nodes"` // the members, by id
}

// UpgradeNode is one member's part in an upgrade.
type UpgradeNode struct {
	ID        string `json:"id"`
	Release   string `json:"release"`
	Protocol  uint64 `json:"protocol"` // the newest that it speaks
	Reachable bool   `json:"reachable"`
	Error     string `json:"error,omitempty"` // why it did not respond
	// Ran is for how long it has run the new build while the upgrade is open.
	Ran       time.Duration `json:"ran_ns,omitempty"`
	Held      bool          `json:"held,omitempty"` // by the program that embeds it
	CanReturn bool          `json:"can_return"`
}

// Upgrade returns the state of the upgrade. It needs no quorum.
//
// Like HoldUpgrade and FinishUpgrade, it concerns the upgrade to the release of the node that
// responds, so in a cluster of two releases give only endpoints that run the newer one.
func (c *Client) Upgrade(ctx context.Context) (u Upgrade, err error) {
	return u, c.doJSON(ctx, &call{op: "upgrade", method: "GET", path: "/cluster/upgrade"}, &u)
}

// HoldUpgrade keeps the upgrade from finishing by itself, or undoes that. A hold fails with
// KindConflict if the upgrade is finishing or finished. It is safe to repeat.
func (c *Client) HoldUpgrade(ctx context.Context, hold bool) error {
	method := "DELETE"
	if hold {
		method = "PUT"
	}
	return c.doJSON(ctx, &call{op: "upgrade hold", method: method, path: "/cluster/upgrade/hold"}, nil)
}

// FinishUpgrade switches the cluster to the new formats, even under a hold. No node can return to
// the previous release afterwards. It fails with KindVersion if a member runs an older build, and
// with KindUnavailable if one does not respond. It is safe to repeat.
func (c *Client) FinishUpgrade(ctx context.Context) error {
	return c.doJSON(ctx, &call{op: "upgrade finish", method: "POST", path: "/cluster/upgrade/finish", slow: true}, nil)
}
