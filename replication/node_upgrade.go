package replication

import "context"

// Upgrade describes the cluster's upgrade to this release, for which it queries every node.
func (n *Node) Upgrade(ctx context.Context) (*UpgradeStatus, error) {
	o, err := n.admin.View(ctx)
	if err != nil {
		return nil, err
	}
	return &o.Upgrade, nil
}

// HoldUpgrade keeps the upgrade from finishing by itself, or with false allows that again.
func (n *Node) HoldUpgrade(ctx context.Context, hold bool) error {
	return n.upgrade.SetHold(ctx, mutationOf(ctx), hold)
}

// FinishUpgrade starts the formats of this release, after which no node can return to an earlier
// one. Every member must run this build and respond.
func (n *Node) FinishUpgrade(ctx context.Context) error { return n.upgrade.Finish(ctx) }
