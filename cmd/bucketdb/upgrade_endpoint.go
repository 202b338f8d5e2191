package main

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file finds a node that knows of the current upgrade. A node before 0.4.0 knows of none, and
// the client passes over it. A later one knows only of the upgrade to its own release: beside newer
// nodes it would report that one as finished, and a finish as successful.

// upgradedMembers returns the members with the newest release in the cluster, if that has upgrades.
func upgradedMembers(s api.Cluster) []api.ClusterNode {
	members := slices.DeleteFunc(slices.Clone(s.Nodes), func(n api.ClusterNode) bool { return n.State == "removed" })
	newest := formats.Revisions.Protocol()
	for _, n := range members {
		newest = max(newest, n.MaxProtocol)
	}
	return slices.DeleteFunc(members, func(n api.ClusterNode) bool { return n.MaxProtocol < newest })
}

// outdatedMembers returns the IDs of the members that know only of an earlier upgrade.
func outdatedMembers(s api.Cluster) (ids []string) {
	upgraded := upgradedMembers(s)
	for _, n := range s.Nodes {
		if n.State != "removed" && formats.Revisions.In(n.MaxProtocol) && n.MaxProtocol < upgraded[0].MaxProtocol {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// knowsUpgrade reports whether s comes from a node that knows of the current upgrade.
func knowsUpgrade(s api.Cluster) bool {
	return s.Upgrade != nil && !slices.Contains(outdatedMembers(s), s.Node)
}

// atUpgradedNode calls do with a client that reaches no outdated member, and a status. It fails with
// KindNotSupported if no endpoint is an upgraded node.
func (a *app) atUpgradedNode(ctx context.Context, client *api.Client, s api.Cluster, do func(*api.Client, api.Cluster) error) error {
	if len(outdatedMembers(s)) == 0 {
		return do(client, s)
	}
	for _, endpoint := range a.endpoints {
		one, err := a.clientAt(endpoint, 0)
		if err != nil {
			return err
		}
		defer one.Close()
		if s, err := one.Cluster(ctx); err == nil && knowsUpgrade(s) {
			return do(one, s)
		} else if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return object.Errorf(object.KindNotSupported, "this needs a node of version %s, and no endpoint responds as one", releaseOf(upgradedMembers(s)[0]))
}

// fetchUpgrade returns the state of the upgrade, also if all endpoints are too old to report it.
func (a *app) fetchUpgrade(client *api.Client, ctx context.Context) (u api.Upgrade, err error) {
	s, err := client.Cluster(ctx)
	if err != nil {
		return u, err
	}
	// A silent endpoint is waited for only if an upgraded node could be behind it.
	if knowsUpgrade(s) || len(s.Nodes) == 0 || slices.ContainsFunc(upgradedMembers(s), func(n api.ClusterNode) bool { return n.Reachable }) {
		err = a.atUpgradedNode(ctx, client, s, func(client *api.Client, _ api.Cluster) (err error) {
			u, err = client.Upgrade(ctx)
			return err
		})
		if !object.IsKind(err, object.KindNotSupported) {
			return u, err
		}
	}
	return inferUpgrade(s), nil
}

// inferUpgrade derives the upgrade from the status of an old node. The protocol in use, the running
// times and a hold remain unknown. So does whether upgraded nodes can return: a finish may have
// begun on them.
func inferUpgrade(s api.Cluster) api.Upgrade {
	u := api.Upgrade{State: api.UpgradeMixed, Release: connectedRelease(s), Nodes: []api.UpgradeNode{}}
	upgraded := upgradedMembers(s)
	if len(upgraded) == 0 {
		u.ReturnTo = formats.ReleaseOf(formats.AutomaticProtocol)
	}
	for _, n := range s.Nodes {
		if n.State != "removed" {
			u.Nodes = append(u.Nodes, api.UpgradeNode{ID: n.ID, Release: releaseOf(n), Protocol: n.MaxProtocol, Reachable: n.Reachable,
				Error: n.Error, CanReturn: len(upgraded) == 0 || n.MaxProtocol < upgraded[0].MaxProtocol})
		}
	}
	return u
}

// changeUpgrade calls change as atUpgradedNode does, and explains a failure that is due to old nodes.
func (a *app) changeUpgrade(ctx context.Context, client *api.Client, change func(*api.Client, api.Cluster) error) error {
	s, err := client.Cluster(ctx)
	if err != nil {
		return err
	}
	upgraded := upgradedMembers(s)
	if s.Upgrade == nil && len(s.Nodes) > 0 && len(upgraded) == 0 {
		return cli.Advise(object.Errorf(object.KindNotSupported, "no node has version %s or later, and older ones cannot hold or finish an upgrade", formats.Revisions.Release()),
			"Upgrade a node first. Its upgrade cannot finish while another node runs an older version.")
	}
	err = a.atUpgradedNode(ctx, client, s, change)
	if len(upgraded) > 0 && object.IsKind(err, object.KindNotSupported) {
		return cli.Advise(err, "Node %s is upgraded: give its address (%s) with --endpoint.", upgraded[0].ID, orDash(upgraded[0].API))
	}
	return err
}
