package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file steers an upgrade as an operator does, and checks what the nodes report about it.

func runsThisBuild(t *testing.T, n *harness.Node) bool { return n.Binary == bin(t) }

// awaitUpgradeState waits until every node that runs this build reports the state and the release of
// each member, and until its directory agrees. All nodes must be running.
func awaitUpgradeState(t *testing.T, nodes []*harness.Node, state string) {
	t.Helper()
	open := state != api.UpgradeFinished
	want := api.Upgrade{State: state, Protocol: formats.Protocol}
	format := formats.Directory
	if open {
		want.Protocol, want.ReturnTo, format = formats.PreviousProtocol, formats.PreviousRelease, previousDirectoryFormat
	}
	for _, n := range nodes {
		release := formats.PreviousRelease
		if runsThisBuild(t, n) {
			release = formats.Release
		}
		want.Nodes = append(want.Nodes, api.UpgradeNode{ID: n.ID, Release: release, Reachable: true, CanReturn: open})
	}
	for _, n := range nodes {
		if !runsThisBuild(t, n) {
			continue
		}
		c := client(t, n, api.ClientOptions{})
		check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
			got, err := c.Upgrade(t.Context())
			switch {
			case err != nil:
				return err
			case summarizeUpgrade(got) != summarizeUpgrade(want):
				return fmt.Errorf("node %s reports %s, want %s", n.ID, summarizeUpgrade(got), summarizeUpgrade(want))
			case directoryFormat(t, n) != format:
				return fmt.Errorf("node %s has directory format %d, want %d", n.ID, directoryFormat(t, n), format)
			case hasUpgradeFile(t, n) != open:
				return fmt.Errorf("node %s has %s: %t, want %t", n.ID, upgradeFile, !open, open)
			}
			return nil
		}))
	}
}

// summarizeUpgrade leaves out the times.
func summarizeUpgrade(u api.Upgrade) string {
	text := fmt.Sprintf("%s at protocol %d, with a return to %q", u.State, u.Protocol, u.ReturnTo)
	for _, n := range u.Nodes {
		text += fmt.Sprintf("; %s runs %s (reachable: %t, can return: %t)", n.ID, n.Release, n.Reachable, n.CanReturn)
	}
	return text
}

func holdUpgrade(t *testing.T, n *harness.Node, hold bool) {
	t.Helper()
	check(t, client(t, n, api.ClientOptions{}).HoldUpgrade(t.Context(), hold))
}

// finishUpgrade finishes through the first node. It tries again if a busy member does not respond.
func finishUpgrade(t *testing.T, nodes []*harness.Node) {
	t.Helper()
	c := client(t, nodes[0], api.ClientOptions{})
	check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
		err := c.FinishUpgrade(t.Context())
		if !object.IsKind(err, object.KindUnavailable) {
			check(t, err)
		}
		return err
	}))
	awaitUpgradeState(t, nodes, api.UpgradeFinished)
}

// wantFinishRefused tries to finish at one node while another is down or runs the previous release.
// The refusal must name that one. It may name another first, which is busy.
func wantFinishRefused(t *testing.T, at, obstacle *harness.Node) {
	t.Helper()
	kind := object.KindUnavailable
	if obstacle.Running() {
		kind = object.KindVersion
	}
	c := client(t, at, api.ClientOptions{Retries: -1})
	check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
		err := c.FinishUpgrade(t.Context())
		if err == nil {
			t.Fatalf("the upgrade was finished despite node %s", obstacle.ID)
		}
		if !object.IsKind(err, kind) || !strings.Contains(err.Error(), "node "+obstacle.ID) {
			return fmt.Errorf("want a refusal of kind %s that names node %s: %w", kind, obstacle.ID, err)
		}
		return nil
	}))
}

// wantReplicasEqual has one node compare the replicas, of which each node has one per partition. All
// must take part. It may run under load, and so ignores the other findings.
func wantReplicasEqual(t *testing.T, at *harness.Node, nodes []*harness.Node) {
	t.Helper()
	c := client(t, at, api.ClientOptions{AnswerTimeout: upgradeTimeout})
	placement, err := c.ClusterPartitions(t.Context())
	check(t, err)
	want := len(placement.Partitions) * len(nodes)
	var result api.CheckResult
	check(t, harness.Poll(t.Context(), upgradeTimeout, func() (err error) {
		if result, err = c.Check(t.Context()); err != nil {
			return err
		}
		for _, finding := range result.Findings {
			if finding.Kind == api.FindingReplicas {
				t.Fatalf("the replicas differ: %q", finding.Problems)
			}
		}
		if result.Replicas != want { // one that is catching up or slow is left out
			return fmt.Errorf("want %d compared replicas: %+v", want, result)
		}
		return nil
	}))
}
