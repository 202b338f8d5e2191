package replication

import (
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/upgrade"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the start of a node whose cluster is below formats.Baseline. See "Older stores" in
// internal/cluster/upgrade/DESIGN.md.

type administerKey struct{}

// WithAdministration makes Open pass the node to administer if the start has to wait for an upgrade. Until
// Open returns, the node only describes the cluster, removes nodes, and holds or finishes the upgrade.
// Without it, nobody could end a hold, so Open fails at one.
func WithAdministration(ctx context.Context, administer func(*Node)) context.Context {
	return context.WithValue(ctx, administerKey{}, administer)
}

// IsOutdated reports whether a stopped node's store has formats from before the previous release.
func IsOutdated(cfg Config) bool {
	dir := cfg.dir()
	ident, err := datadir.ReadIdentity(dir.FS, dir.MetadataPath)
	return err == nil && ident != nil && ident.Version < formats.Baseline.Directory()
}

// setOutdated records whether the cluster is below the baseline. If it is, nodes of earlier releases
// serve in formats that this build cannot write, so it must not lead or respond for them.
func (n *Node) setOutdated(outdated bool) {
	var reason *string
	if outdated = outdated && n.cfg.versions[1] >= formats.Protocol; outdated { // a test may play an earlier release
		reason = new(upgrade.Unfinished + ": start all nodes with " + formats.Release + ", or none")
	}
	if !n.outdated.Swap(outdated) && outdated {
		n.log.Warn(upgrade.Unfinished + ": " + upgrade.WaysOn)
	}
	n.cluster.Net.RefuseOlder(reason)
}

// awaitBaseline returns once the cluster has the formats of the previous release, or newer ones.
func (n *Node) awaitBaseline(ctx context.Context) error {
	if n.setOutdated(!n.cluster.Uses(formats.Baseline)); !n.outdated.Load() {
		return nil
	}
	administer, canAdminister := ctx.Value(administerKey{}).(func(*Node))
	if canAdminister {
		administer(n)
	}
	logged := ""
	err := n.upgrade.ReachBaseline(ctx, func(obstacle error) error {
		what := upgrade.Unfinished + ": " + upgrade.WaysOn + ". For now, " + obstacle.Error()
		switch held := errors.Is(obstacle, upgrade.ErrHeld); {
		case held && !canAdminister:
			return object.Errorf(object.KindVersion, "%s, but %w. %s", upgrade.Unfinished, obstacle, heldInLibrary)
		case !canAdminister && !types.IsTransient(obstacle) && !object.IsKind(obstacle, object.KindVersion):
			return obstacle
		case held:
			what = upgrade.Unfinished + ", but " + obstacle.Error() + ". " + heldInServer
		}
		if what != logged {
			n.log.Warn(what)
			logged = what
		}
		if n.cfg.Waiting != nil {
			n.cfg.Waiting(what)
		}
		return nil
	})
	if err == nil {
		n.setOutdated(false)
	}
	return err
}

const (
	heldInServer = "Run 'bucketdb cluster upgrade hold --undo', after which nodes can return only to " + formats.PreviousRelease +
		", or start them with their earlier release again. A store without users needs --allow-anonymous for that command"
	heldInLibrary = "Open it with the earlier release, end the hold there with HoldUpgrade(ctx, false), and leave Config.HoldUpgrade " +
		"unset. Once this release has opened it, the store can return only to " + formats.PreviousRelease
)
