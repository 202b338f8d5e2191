package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) printUpgrade(u api.Upgrade) error {
	w := columns(a.io.out)
	fmt.Fprintf(w, "state\t%s: %s\n", cli.Quote(u.State), versionsText(u))
	if u.Protocol > 0 {
		fmt.Fprintf(w, "protocol\t%d\n", u.Protocol)
	}
	fmt.Fprintf(w, "way back\t%s\n", wayBackText(u))
	if isWaiting(u) {
		fmt.Fprintf(w, "waiting\t%s\n", waitingText)
		fmt.Fprintf(w, "next\t%s\n", wayOnText(u))
	} else if u.State != api.UpgradeFinished {
		fmt.Fprintf(w, "finishes\t%s\n", finishText(u))
		fmt.Fprintf(w, "next\t%s\n", nextStepText(u))
	}
	fmt.Fprintln(w, "\nNODE\tVERSION\tPROTOCOL\tRAN FOR\tCAN RETURN")
	for _, n := range u.Nodes {
		ran, canReturn := "-", "no"
		if n.Ran > 0 {
			ran = roughDuration(n.Ran)
		}
		switch {
		case n.CanReturn:
			canReturn = "yes"
		case u.State == api.UpgradeMixed, !n.Reachable && u.State != api.UpgradeFinished:
			canReturn = "unknown"
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\n", cli.Quote(n.ID), orDash(cli.Quote(n.Release)), n.Protocol, ran, canReturn)
	}
	for _, n := range u.Nodes {
		if !n.Reachable {
			fmt.Fprintf(w, "\n%s: %s\n", cli.Quote(n.ID), cli.OneLine(cmp.Or(n.Error, "not reachable")))
		}
	}
	return w.Flush()
}

// isWaiting reports whether the node that reports serves nothing, because its cluster's formats are too old.
func isWaiting(u api.Upgrade) bool {
	return u.Release == formats.Release && !formats.Baseline.In(u.Protocol)
}

const waitingText = "the cluster serves nothing until it has the formats of " + formats.PreviousRelease +
	", which closes the way back to earlier releases"

// wayOnText says what the operator of a waiting cluster does next.
func wayOnText(u api.Upgrade) string {
	var steps []string
	if silent := upgradeNodes(u, isSilent); len(silent) > 0 {
		steps = append(steps, "start "+strings.Join(silent, ", ")+" with "+formats.Release+" ('bucketdb cluster remove' removes a node that is lost)")
	}
	if u.State == api.UpgradeHeld {
		steps = append(steps, "run 'bucketdb cluster upgrade hold --undo'")
	}
	return cmp.Or(strings.Join(steps, " and "), "wait") + "; or start all nodes with their earlier release again"
}

// openUpgrade returns the upgrade that a status has a line for, or nil.
func openUpgrade(s api.Cluster) *api.Upgrade {
	switch u := s.Upgrade; {
	case u != nil && isOutdated(*u):
		return new(asMixed(*u))
	case u != nil && u.State != api.UpgradeFinished:
		return u
	}
	return nil
}

// upgradeSummary describes an upgrade in one line that begins with its state.
func upgradeSummary(u api.Upgrade) string {
	text := cli.Quote(u.State) + ": " + versionsText(u)
	if isWaiting(u) {
		text += "; " + waitingText + " (see 'bucketdb cluster upgrade')"
	} else if u.State != api.UpgradeMixed && u.State != api.UpgradeFinished {
		text += "; it finishes " + finishText(u)
	}
	if u.ReturnTo != "" {
		text += "; nodes can return to " + cli.Quote(u.ReturnTo)
	}
	return text
}

// versionsText says how many nodes run each version.
func versionsText(u api.Upgrade) string {
	var releases []string
	for _, n := range u.Nodes {
		releases = append(releases, n.Release)
	}
	slices.Sort(releases)
	if releases = slices.Compact(releases); len(releases) == 1 {
		return "every node runs " + cli.Quote(releases[0])
	}
	for i, release := range releases {
		ids := upgradeNodes(u, func(n api.UpgradeNode) bool { return n.Release == release })
		releases[i] = cli.Quote(release) + " on " + plural(len(ids), "node")
	}
	return strings.Join(releases, ", ")
}

func wayBackText(u api.Upgrade) string {
	switch {
	case u.ReturnTo == "" && u.State == api.UpgradeMixed:
		return "unknown: only an upgraded node can tell, so give one with --endpoint"
	case u.ReturnTo == "":
		return "closed: an older version refuses this cluster's data"
	}
	return "open: every node can return to " + cli.Quote(u.ReturnTo)
}

// finishText says when an open upgrade finishes.
func finishText(u api.Upgrade) string {
	silent, holding := upgradeNodes(u, isSilent), upgradeNodes(u, isHolding)
	switch {
	case u.State == api.UpgradeHeld && len(holding) > 0:
		return "only on request (Config.HoldUpgrade on " + strings.Join(holding, ", ") + ")"
	case u.State == api.UpgradeHeld:
		return "only on request"
	case u.State == api.UpgradeMixed:
		return "by itself once every node has run the new version for seven days, unless it is held"
	case len(silent) > 0:
		return "only after a response from " + strings.Join(silent, ", ")
	case u.State == api.UpgradePending && u.FinishesIn > 0:
		return "by itself in " + roughDuration(u.FinishesIn)
	}
	return "in a moment"
}

// nextStepText says what the operator of an open upgrade does next.
func nextStepText(u api.Upgrade) string {
	silent, old := upgradeNodes(u, isSilent), oldNodes(u)
	switch {
	case len(silent) > 0:
		return "start " + strings.Join(silent, ", ") + "; 'bucketdb cluster remove' removes a node that is lost"
	case len(old) > 0:
		return "upgrade one node at a time: " + strings.Join(old, ", ")
	case u.State == api.UpgradeFinishing:
		return "wait, or run 'bucketdb cluster upgrade finish' again"
	case u.State == api.UpgradeHeld:
		return "'bucketdb cluster upgrade finish' once you trust the new version"
	}
	return "wait, or run 'bucketdb cluster upgrade finish'; 'bucketdb cluster upgrade hold' keeps the way back open"
}

// newestNode returns a member with the cluster's newest release. There must be members.
func newestNode(u api.Upgrade) api.UpgradeNode {
	return slices.MaxFunc(u.Nodes, func(a, b api.UpgradeNode) int { return cmp.Compare(a.Protocol, b.Protocol) })
}

// oldNodes returns the IDs of the members that lack the cluster's newest release.
func oldNodes(u api.Upgrade) []string {
	return upgradeNodes(u, func(n api.UpgradeNode) bool { return n.Protocol < newestNode(u).Protocol })
}

func isSilent(n api.UpgradeNode) bool  { return !n.Reachable }
func isHolding(n api.UpgradeNode) bool { return n.Held }

// upgradeNodes returns the IDs of the members that match, quoted for a terminal.
func upgradeNodes(u api.Upgrade, match func(api.UpgradeNode) bool) (ids []string) {
	for _, n := range u.Nodes {
		if match(n) {
			ids = append(ids, cli.Quote(n.ID))
		}
	}
	return ids
}

// roughDuration formats a time in its two largest units, rounded down, such as 6d 23h.
func roughDuration(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= day:
		return fmt.Sprintf("%dd %dh", d/day, d%day/time.Hour)
	case d >= time.Hour:
		return fmt.Sprintf("%dh %dm", d/time.Hour, d%time.Hour/time.Minute)
	case d >= time.Minute:
		return fmt.Sprintf("%dm %ds", d/time.Minute, d%time.Minute/time.Second)
	}
	return fmt.Sprintf("%ds", d/time.Second)
}
