package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (a *app) upgradeCommand() *cobra.Command {
	c := shown(a, &cobra.Command{
		Use:   "upgrade",
		Short: "Show each node's version, and whether the nodes can return to the previous one",
		Long: `Show each node's version, the state of the upgrade and the next step. Upgraded nodes keep the
formats of the previous release until the upgrade is finished, so any of them can return to that
release. The upgrade finishes by itself once every node has run the new version for seven days.

  mixed      a node runs an older version
  pending    all nodes run the new version, and the upgrade will finish by itself
  held       the upgrade will not finish by itself
  finishing  the way back is closing; that completes once every node responds
  finished   the cluster uses the new formats, and no node can return

Only an upgraded node knows of a hold or a finish. If no endpoint is one, the state is shown as
mixed.`,
	}, a.fetchUpgrade, a.printUpgrade)
	c.AddCommand(a.holdUpgradeCommand(), a.finishUpgradeCommand())
	return c
}

func (a *app) holdUpgradeCommand() *cobra.Command {
	var undo bool
	c := a.adminCommand(&cobra.Command{
		Use:   "hold",
		Short: "Keep the upgrade from finishing by itself, so that the way back stays open",
		Long: `Keep the upgrade from finishing by itself, so that nodes can return to the previous release for
as long as you need. The hold can be set as soon as one node is upgraded, through that node. It
outlasts restarts and returns, until --undo or 'bucketdb cluster upgrade finish'.

Time under a hold counts towards the seven days, so the upgrade may finish right after --undo.`,
	}, 0, func(ctx context.Context, client *api.Client, _ []string) (string, error) {
		err := a.atUpgradedNode(ctx, client, func(client *api.Client, _ api.Upgrade) error { return client.HoldUpgrade(ctx, !undo) })
		switch {
		case object.IsKind(err, object.KindConflict):
			return "", cli.Advise(err, "An upgrade can be held only before it is finished; 'bucketdb cluster upgrade' shows its state.")
		case err != nil:
			return "", err
		case !undo:
			return "The upgrade is held: it stays open until 'bucketdb cluster upgrade finish' or 'hold --undo'.", nil
		}
		u, err := a.fetchUpgrade(client, ctx)
		if err != nil {
			return "", fmt.Errorf("the hold is undone, but the state of the upgrade is unknown: %w", err)
		}
		return "The hold is undone. The upgrade is " + upgradeSummary(u) + ".", nil
	})
	c.Flags().BoolVar(&undo, "undo", false, "let the upgrade finish by itself again")
	return c
}

func (a *app) finishUpgradeCommand() *cobra.Command {
	var yes bool
	c := a.adminCommand(&cobra.Command{
		Use:   "finish",
		Short: "Switch to the new formats, after which no node can return to the previous release",
		Long: `Switch the cluster to the formats of the new version, even if the upgrade is held. This cannot be
undone: the previous release refuses the nodes' directories afterwards. On a terminal, the command
asks first.

Every node must run the new version and respond; start or remove one that is down. If the command
is interrupted, the cluster completes what it has begun once every node responds. The command is
safe to repeat.

The exit code is 0 when the cluster uses the new formats, and 1 otherwise.`,
	}, 0, func(ctx context.Context, client *api.Client, _ []string) (string, error) {
		err := a.atUpgradedNode(ctx, client, func(client *api.Client, u api.Upgrade) error {
			if !yes && u.ReturnTo != "" {
				if err := a.confirm(ctx, "After this, no node can return to the previous release. Finish the upgrade?"); err != nil {
					return err
				}
			}
			if away := upgradeNodes(u, isSilent); len(away) > 0 && u.State != api.UpgradeFinished {
				fmt.Fprintf(a.io.err, "Waiting for a response from %s.\n", strings.Join(away, ", "))
			}
			return adviseOnFinish(client.FinishUpgrade(ctx))
		})
		return "The upgrade is finished: the cluster uses the new formats.", err
	})
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation on a terminal")
	return c
}

func adviseOnFinish(err error) error {
	switch object.KindOf(err) {
	case object.KindVersion:
		return cli.Advise(err, "Upgrade every node first; 'bucketdb cluster upgrade' shows their versions.")
	case object.KindUnavailable, object.KindTimeout:
		return cli.Advise(err, "Every node must respond: start or remove one that is down. 'bucketdb cluster upgrade' shows whether the finish has begun.")
	}
	return err
}

// isOutdated reports whether u comes from a node that lacks the cluster's newest release. Such a node knows
// only of the upgrade to its own: it reports that one as finished, and a finish as successful.
func isOutdated(u api.Upgrade) bool {
	return len(oldNodes(u)) > 0 && !slices.ContainsFunc(u.Nodes, func(n api.UpgradeNode) bool {
		return n.Protocol == newestNode(u).Protocol && n.Release == u.Release
	})
}

// asMixed returns what an outdated node's report says of the current upgrade. The running times and a hold
// are unknown. So is whether upgraded nodes can return, since a finish may have begun on them.
func asMixed(outdated api.Upgrade) api.Upgrade {
	u := api.Upgrade{State: api.UpgradeMixed, Release: outdated.Release, Protocol: outdated.Protocol}
	for _, n := range outdated.Nodes {
		n.Ran, n.Held, n.CanReturn = 0, false, n.Protocol < newestNode(outdated).Protocol
		u.Nodes = append(u.Nodes, n)
	}
	return u
}

// fetchUpgrade returns the state of the current upgrade, also if every endpoint is outdated.
func (a *app) fetchUpgrade(client *api.Client, ctx context.Context) (api.Upgrade, error) {
	u, err := client.Upgrade(ctx)
	if err != nil || !isOutdated(u) {
		return u, err
	}
	u = asMixed(u)
	if !slices.ContainsFunc(u.Nodes, func(n api.UpgradeNode) bool { return n.Reachable && !n.CanReturn }) {
		return u, nil // no silent endpoint is worth the wait
	}
	err = a.atUpgradedNode(ctx, client, func(_ *api.Client, current api.Upgrade) error {
		u = current
		return nil
	})
	if object.IsKind(err, object.KindNotSupported) {
		err = nil
	}
	return u, err
}

// atUpgradedNode calls do with a client that reaches no outdated node, and the state of the upgrade. It
// fails with KindNotSupported if no endpoint is an upgraded node.
func (a *app) atUpgradedNode(ctx context.Context, client *api.Client, do func(*api.Client, api.Upgrade) error) error {
	u, err := client.Upgrade(ctx)
	if err != nil {
		return err
	}
	if len(oldNodes(u)) == 0 {
		return do(client, u)
	}
	for _, endpoint := range a.endpoints {
		one, err := a.clientAt(endpoint, 0)
		if err != nil {
			return err
		}
		defer one.Close()
		if u, err := one.Upgrade(ctx); err == nil && !isOutdated(u) {
			return do(one, u)
		} else if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return cli.Advise(object.Errorf(object.KindNotSupported, "this needs an upgraded node, and no endpoint responds as one"),
		"Node %s is upgraded: give its address with --endpoint.", newestNode(u).ID)
}
