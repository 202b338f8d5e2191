package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// clusterCommand looks at the cluster and steers it.
func (a *app) clusterCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "cluster",
		Short: "Inspect, administer and check the cluster",
		Long: `Inspect, administer and check the cluster through any of its nodes.

These commands exit with 0 on success, 1 on failure, and 2 for a usage error.`,
	}
	c.AddCommand(a.statusCommand(), a.nodesCommand(), a.partitionsCommand(), a.clientsCommand(), a.jobsCommand(), a.joinCommand(), a.drainCommand(), a.removeCommand(),
		a.rebalanceCommand(), a.growCommand(), a.transferCommand(), a.weightCommand(), a.zoneCommand(), a.settingsCommand(), a.exportCommand(), a.applyCommand(), a.configurationKeyCommand(),
		a.upgradeCommand(), a.confirmClockCommand(), a.checkCommand(), a.recoverCommand(), a.rejoinCommand(), a.salvageCommand(), a.detachCommand(), a.secretCommand())
	return c
}

// secretCommand is for who has to hand out the secret before there is a node, as in Kubernetes.
func (a *app) secretCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "secret",
		Short: "Generate a secret for a new cluster (the first node generates one if it is given none)",
		Args:  asUsage(cobra.NoArgs),
		RunE: func(*cobra.Command, []string) error {
			_, err := fmt.Fprintln(a.io.out, transport.NewSecret().Reveal())
			return err
		},
	}
}

func (a *app) confirmClockCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "confirm-clock",
		Short: "Tell a lone node that its clock is right, so that it deletes by age again",
		Long: `A lone node deletes nothing by age after its clock has jumped, or after a start long after or
before it last ran. Check the date on its machine, then run this command. Whatever has expired
by that date is then deleted or unlocked. The node refuses if this machine's clock disagrees.`,
		Args: asUsage(cobra.NoArgs),
		RunE: a.withClient(func(ctx context.Context, client *api.Client, _ []string) error {
			now := time.Now()
			if err := client.ConfirmClock(ctx, now); err != nil {
				return err
			}
			_, err := fmt.Fprintf(a.io.out, "confirmed that it is %s\n", now.Format(time.DateTime+" MST"))
			return err
		}),
	}
	a.endpointFlag(c)
	return c
}

// shown completes a command that fetches one value and prints it, as JSON with --json. It takes no
// arguments unless c.Args is set; fetch finds them in c.Flags().Args().
func shown[T any](a *app, c *cobra.Command, fetch func(*api.Client, context.Context) (T, error), print func(T) error) *cobra.Command {
	if c.Args == nil {
		c.Args = asUsage(cobra.NoArgs)
	}
	c.RunE = a.withClient(func(ctx context.Context, client *api.Client, _ []string) error {
		v, err := fetch(client, ctx)
		switch {
		case err != nil:
			return err
		case a.asJSON:
			return a.printJSON(v)
		}
		return print(v)
	})
	a.endpointFlag(c)
	c.Flags().BoolVar(&a.asJSON, "json", false, "print JSON")
	return c
}

func (a *app) statusCommand() *cobra.Command {
	return shown(a, &cobra.Command{
		Use:   "status",
		Short: "Show the cluster's health, its nodes, pending moves and the connected node",
	}, (*api.Client).Cluster, a.printStatus)
}

func (a *app) printStatus(s api.Cluster) error {
	led := 0
	for _, p := range s.Partitions {
		if p.Leader != "" {
			led++
		}
	}
	w := columns(a.io.out)
	fmt.Fprintf(w, "cluster\t%s, map epoch %d\n", s.Cluster, s.Epoch)
	if s.Old {
		fmt.Fprintln(w, "\tTHE CONTROL GROUP IS NOT RESPONDING: this is the last state that the node saw")
	}
	for _, n := range s.Nodes {
		fmt.Fprintf(w, "member\t%s, %s\n", n.ID, stateText(n))
	}
	p := s.Progress
	verdict := healthText(s) + mirrorHealthText(s)
	if len(s.ClockWarnings) > 0 {
		verdict += "; a CLOCK needs attention"
	}
	if len(s.FailingJobs) > 0 {
		verdict += fmt.Sprintf("; %s FAILING (%s): see 'bucketdb cluster jobs'", plural(len(s.FailingJobs), "job"), strings.Join(s.FailingJobs, ", "))
	}
	fmt.Fprintf(w, "health\t%s\n", verdict)
	for _, n := range s.Nodes {
		if n.Problem != "" {
			fmt.Fprintf(w, "problem\t%s: %s\n", n.ID, cli.OneLine(n.Problem))
		}
	}
	if len(s.PausedJobs) > 0 {
		fmt.Fprintf(w, "paused jobs\t%s\n", strings.Join(s.PausedJobs, ", "))
	}
	for _, f := range s.Faults {
		fmt.Fprintf(w, "fault\t%s\n", f.Message)
	}
	for _, warning := range s.ClockWarnings {
		fmt.Fprintf(w, "clock\t%s\n", warning)
	}
	fmt.Fprintf(w, "to move\t%s\n", leftText(p))
	if p.Adding > 0 {
		fmt.Fprintf(w, "adding\t%s\n", addingText(s))
	}
	if p.Suggested > 0 {
		fmt.Fprintf(w, "advice\tthe nodes have outgrown the %d partitions: 'bucketdb cluster grow %d' adds more\n", p.Partitions-1, p.Suggested)
	}
	if s.Tolerance != nil {
		fmt.Fprintf(w, "survives\t%s\n", toleranceText(*s.Tolerance))
		if t := s.Tolerance; t.Losses > t.Failures {
			fmt.Fprintf(w, "\tafter losing %s for good, a copy of all data is left for a recovery\n", plural(t.Losses, "node"))
		}
		if text := zoneToleranceText(s); text != "" {
			fmt.Fprintf(w, "\t%s\n", text)
		}
	}
	if u := openUpgrade(s); u != nil {
		fmt.Fprintf(w, "upgrade\t%s\n", upgradeSummary(*u))
	}
	for _, n := range s.Nodes {
		if warning := n.Certificate.Warning(time.Now()); warning != "" {
			fmt.Fprintf(w, "warning\ton node %s, %s\n", n.ID, warning)
		}
	}
	if warning := a.authorityWarning(); warning != "" {
		fmt.Fprintf(w, "warning\t%s\n", warning)
	}
	if s.DiskWarning != "" {
		fmt.Fprintf(w, "warning\t%s\n", s.DiskWarning)
	}
	if s.QuotaEvaders > 0 {
		fmt.Fprintf(w, "warning\tsome buckets have quotas, but %d of the users and providers can create buckets without one: "+
			"set --quota or --buckets 0 with 'bucketdb user limit'\n", s.QuotaEvaders)
	}
	for _, f := range s.FailingSchedules {
		fmt.Fprintf(w, "snapshots\tthe schedule of %s is %s\n", cli.Quote(f.Bucket), failureText(f))
	}
	for _, row := range coverageRows(s) {
		fmt.Fprintf(w, "%s\t%s\n", row[0], row[1])
	}
	if s.Labels != nil {
		fmt.Fprintf(w, "labels\t%s\n", labelsText(*s.Labels))
	}
	if text := scrubText(s.Nodes); text != "" {
		fmt.Fprintf(w, "scrub\t%s\n", text)
	}
	fmt.Fprintf(w, "used\t%s\n", storedText(s.Nodes...))
	fmt.Fprintf(w, "node\t%s\n", s.Node)
	fmt.Fprintf(w, "version\t%s\n", s.Version)
	fmt.Fprintf(w, "started\t%s\n", s.Started.Local().Format(time.DateTime))
	fmt.Fprintf(w, "ready\t%t\n", s.Ready)
	fmt.Fprintf(w, "disk\t%s free of %s\n", cli.Bytes(s.Usage.FreeBytes), cli.Bytes(s.Usage.TotalBytes))
	fmt.Fprintf(w, "partitions\t%d, %d with a leader\n", len(s.Partitions), led)
	if err := w.Flush(); err != nil {
		return err
	}
	if err := a.printNotes(s.Nodes); err != nil {
		return err
	}
	return a.printDiskProblems(s.Disks)
}

// toleranceText says how many more failures the cluster survives, the lower number first, and why.
func toleranceText(t api.Tolerance) string {
	reads, writes := plural(t.Failures, "node failure")+" for reading", plural(t.WriteFailures, "node failure")+" for writing"
	switch {
	case t.WriteFailures < t.Failures:
		return fmt.Sprintf("%s, %d for reading; writing is limited by %s; reading by %s", writes, t.Failures, t.WriteLimit, t.ReadLimit)
	case t.WriteLimit != t.ReadLimit:
		return fmt.Sprintf("%s, %d for writing; reading is limited by %s; writing by %s", reads, t.WriteFailures, t.ReadLimit, t.WriteLimit)
	}
	return fmt.Sprintf("%s, %d for writing; limited by %s", reads, t.WriteFailures, t.ReadLimit)
}

// zoneToleranceText says how many zone failures a cluster of several nodes survives, and why.
func zoneToleranceText(s api.Cluster) string {
	members := slices.DeleteFunc(slices.Clone(s.Nodes), func(n api.ClusterNode) bool { return n.State == "removed" })
	t := s.Tolerance
	switch {
	case t == nil || t.Zones == 0 || len(members) < 2:
		return ""
	case t.Zones == 1 && members[0].Zone == "":
		return "an unknown number of zone failures: 'bucketdb cluster zone' names the machine or rack of each node"
	case t.Zones == 1:
		return fmt.Sprintf("0 zone failures: all nodes are in zone %q", members[0].Zone)
	case t.ZoneWriteFailures < t.ZoneFailures:
		return fmt.Sprintf("%s for writing, %d for reading; limited by %s", plural(t.ZoneWriteFailures, "zone failure"), t.ZoneFailures, t.ZoneLimit)
	}
	return fmt.Sprintf("%s for reading, %d for writing; limited by %s", plural(t.ZoneFailures, "zone failure"), t.ZoneWriteFailures, t.ZoneLimit)
}

// scrubText says how old the oldest unverified data is, and how far the running scrubs are.
func scrubText(nodes []api.ClusterNode) string {
	var oldest *api.ClusterNode
	var unknown, running, parts []string
	for i, n := range nodes {
		switch since := n.Chunks.VerifiedSince; {
		case n.State == "removed" || n.Stored.ChunkBytes == 0:
		case since == 0:
			unknown = append(unknown, n.ID)
		case oldest == nil || since < oldest.Chunks.VerifiedSince:
			oldest = &nodes[i]
		}
		if n.Chunks.Scrubbing > 0 {
			running = append(running, fmt.Sprintf("%s (%d%%)", n.ID, n.Chunks.Scrubbing))
		}
	}
	if unknown != nil {
		parts = append(parts, "no complete scrub is on record for "+strings.Join(unknown, ", "))
	} else if oldest != nil {
		since := time.Unix(oldest.Chunks.VerifiedSince, 0).Local().Format(time.DateTime)
		parts = append(parts, fmt.Sprintf("the oldest unverified data is from %s, on %s", since, oldest.ID))
	}
	if running != nil {
		parts = append(parts, "running on "+strings.Join(running, ", "))
	}
	return strings.Join(parts, "; ")
}

// storedText is the disk space that the nodes' own files take together.
func storedText(nodes ...api.ClusterNode) string {
	var bytes int64
	var unknown []string
	for _, n := range nodes {
		bytes += n.Stored.ChunkBytes + n.Stored.MetadataBytes
		if n.Stored == (api.Stored{}) && n.State != "removed" {
			unknown = append(unknown, n.ID)
		}
	}
	switch {
	case bytes <= 0:
		return "-"
	case len(unknown) > 0:
		return cli.Bytes(uint64(bytes)) + ", not counting " + strings.Join(unknown, ", ")
	}
	return cli.Bytes(uint64(bytes))
}

// stateText is a node's state in a few words.
func stateText(n api.ClusterNode) string {
	text := n.State
	switch {
	case n.State == "removed":
		return text
	case !n.Reachable:
		return text + ", not reachable"
	case n.Metadata.State != "":
		text += ", metadata " + n.Metadata.State
	case n.Full:
		text += ", full"
	case !n.Ready:
		text += ", not ready"
	}
	if n.FailedDisks > 0 {
		text += ", " + plural(n.FailedDisks, "disk") + " failed or missing"
	}
	if n.Empty {
		text += ", empty"
	}
	return text
}

// healthText is "good", or lists the problems.
func healthText(s api.Cluster) string {
	return cmp.Or(strings.Join(s.Health.Problems, ", "), s.Health.State)
}

func leftText(p api.Progress) string {
	switch {
	case p.Done && p.BytesToGo > 0:
		return "nothing; repairs have " + estimateText(p)
	case p.Done:
		return "nothing"
	case !p.Planned:
		return "placement is being planned"
	}
	return fmt.Sprintf("%d of %d partitions, %d of %d chunk groups, %s", p.PartitionsLeft, p.Partitions, p.GroupsLeft, p.Groups, estimateText(p))
}

// estimateText says how much is left to copy, and how long that takes if the nodes have begun.
func estimateText(p api.Progress) string {
	text := fmt.Sprintf("about %s to go", cli.Bytes(uint64(max(p.BytesToGo, 0))))
	if p.SecondsLeft <= 0 {
		return text
	}
	left := time.Duration(p.SecondsLeft) * time.Second
	if left > 10*time.Minute {
		left = left.Round(time.Minute)
	}
	return fmt.Sprintf("%s, %s at %s/s", text, left, cli.Bytes(uint64(max(p.Speed, 0))))
}

// addingText says what the new partitions wait for.
func addingText(s api.Cluster) string {
	text := plural(s.Progress.Adding, "partition")
	if away := unreachable(s.Nodes); len(away) > 0 {
		return fmt.Sprintf("%s, waiting for %s to return or be removed", text, strings.Join(away, ", "))
	}
	if s.Labels != nil {
		return text + ", waiting for the labels"
	}
	return text
}

// unreachable lists the members that do not respond.
func unreachable(nodes []api.ClusterNode) (ids []string) {
	for _, n := range nodes {
		if n.State != "removed" && !n.Reachable {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// printNotes prints what stands in the way of what was asked for, and why nodes are
// not reachable.
func (a *app) printNotes(nodes []api.ClusterNode) error {
	for _, n := range nodes {
		for _, note := range []string{n.Note, n.Error} {
			if note == "" {
				continue
			}
			if _, err := fmt.Fprintf(a.io.out, "\n%s: %s\n", n.ID, cli.OneLine(note)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (a *app) nodesCommand() *cobra.Command {
	return shown(a, &cobra.Command{
		Use:   "nodes",
		Short: "List the nodes with their addresses, state, data and version",
	}, (*api.Client).ClusterNodes, func(list api.Nodes) error {
		w := columns(a.io.out)
		fmt.Fprintln(w, "NODE\tSTATE\tAPI\tPEER\tZONE\tWEIGHT\tREPLICAS\tLEADS\tCHUNK GROUPS\tFREE\tVERSION\tUSED")
		for _, n := range list.Nodes {
			free, version := "-", "-"
			if n.Reachable {
				free = cli.Bytes(n.Usage.FreeBytes)
			}
			if n.State != "removed" {
				version = orDash(cli.Quote(n.Version))
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d\t%s\t%d\t%s\t%s\t%s\t%s\n", n.ID, stateText(n), orDash(n.API), orDash(n.Peer), orDash(cli.Quote(n.Zone)), n.Weight,
				plannedText(n.Replicas, n.PlannedReplicas), n.Leads, plannedText(n.Groups, n.PlannedGroups), free, version, storedText(n))
		}
		if err := w.Flush(); err != nil {
			return err
		}
		return a.printNotes(list.Nodes)
	})
}

// plannedText is how many there are, and how many there shall be.
func plannedText(is, planned int) string {
	if is == planned {
		return fmt.Sprint(is)
	}
	return fmt.Sprintf("%d→%d", is, planned)
}

func (a *app) partitionsCommand() *cobra.Command {
	var unsettled bool
	c := shown(a, &cobra.Command{
		Use:   "partitions",
		Short: "List the partitions with their leaders and their current and planned replicas",
		Long: `List the partitions with their leaders and their current and planned replicas. Partition 0 is
the control group. In the replicas column, '*' marks the leader, and a replica's state is shown
unless it is "in force" (a full voting member). A summary of the chunk groups follows.`,
	}, (*api.Client).ClusterPartitions,
		func(p api.Placement) error { return a.printPartitions(p, unsettled) })
	c.Flags().BoolVar(&unsettled, "unsettled", false, "list only partitions that differ from the plan or lack replicas")
	return c
}

func (a *app) printPartitions(p api.Placement, unsettled bool) error {
	w := columns(a.io.out)
	fmt.Fprintln(w, "PARTITION\tLEADER\tEPOCH\tGOOD\tREPLICAS\tPLANNED")
	for _, x := range p.Partitions {
		if unsettled && x.Settled && x.Good >= x.Wanted {
			continue
		}
		replicas := make([]string, len(x.Replicas))
		for i, r := range x.Replicas {
			replicas[i] = replicaText(r, x.Leader)
		}
		fmt.Fprintf(w, "%d\t%s\t%d\t%d/%d\t%s\t%s\n", x.ID, orDash(x.Leader), x.Since, x.Good, x.Wanted, strings.Join(replicas, " "), strings.Join(x.Planned, " "))
	}
	if len(p.Groups) > 0 && !unsettled {
		fmt.Fprintln(w, "\nCOPIES OR SHARDS\tGROUPS\tSTABLE\tJOINT\tCOPYING\tNOT AS PLANNED\tDEGRADED")
		for _, g := range p.Groups {
			fmt.Fprintf(w, "%d\t%d\t%d\t%d\t%d\t%d\t%d\n", g.Width, g.Groups, g.Stable, g.Joint, g.Copying, g.Behind, g.Short)
		}
	}
	return w.Flush()
}

func replicaText(r api.Replica, leader string) string {
	text := r.Node
	if r.Node == leader {
		text += "*"
	}
	switch {
	case r.Lost:
		text += "(lost)"
	case r.State != "in force":
		text += "(" + r.State + ")"
	}
	return text
}

// labelsText describes the verification of which buckets files are in.
func labelsText(p api.LabelProgress) string {
	if p.All {
		return fmt.Sprintf("verifying all buckets; partitions to go: %d, names done in them: %d, directories queued: %d",
			p.Partitions, p.Names, p.Directories)
	}
	return fmt.Sprintf("relabeling what moved between %d buckets; directories queued: %d", p.Moving, p.Directories)
}

func (a *app) clientsCommand() *cobra.Command {
	c := shown(a, &cobra.Command{
		Use:   "clients",
		Short: "List the mounts that hold delegations or file locks",
		Long: `List the mounts that hold delegations or a client lease, which file locks need. An idle mount
keeps its delegated directories but delays no writer. A mount whose client lease has lapsed is
silent: it keeps its locks for a day, unless another client wants one. Kept files are those that a
mount had open when it fell silent: if they are removed, their data stays for a day. The address is
known only for mounts that have asked for delegations. Nodes and partitions that did not respond
are listed below the table. The command needs the owner role.`,
	}, (*api.Client).ClusterClients, a.printClients)
	c.AddCommand(a.evictCommand())
	return c
}

func (a *app) printClients(list api.ClusterClients) error {
	w := columns(a.io.out)
	fmt.Fprintln(w, "ID\tUSER\tADDRESS\tDELEGATIONS\tCLIENT LEASE\tLOCKED FILES\tKEPT FILES")
	for _, c := range list.Clients {
		delegations := fmt.Sprint(c.Directories)
		if c.Directories > 0 && !c.Active {
			delegations += " (idle)"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%d\t%d\n", cli.Quote(c.ID), orDash(cli.Quote(c.User)), orDash(cli.Quote(c.Address)),
			delegations, cli.Quote(c.Lease), c.LockedFiles, c.KeptFiles)
	}
	printProblems(w, list.Problems)
	return w.Flush()
}

func (a *app) evictCommand() *cobra.Command {
	return a.adminCommand(&cobra.Command{
		Use:   "evict ID",
		Short: "End a mount's delegations and file locks",
		Long: `End the delegations and the client lease of a mount that 'bucketdb cluster clients' lists. Its
locks pass to their waiters, and a mount that loses locks discards the changes that it has not
sent. The space of its kept files is freed if they have been removed. A mount that is alive keeps
working, and may get new delegations and locks; to shut it out, remove its access key.

The exit code is 1 if there is no such client, or if a node did not respond.`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		id, err := object.ParseClientID(args[0])
		if err != nil {
			return "", cli.Usagef("%v", err)
		}
		e, err := client.EvictClient(ctx, id)
		if err != nil {
			return "", err
		}
		return evictionText(id, e)
	})
}

func evictionText(id object.ClientID, e api.Eviction) (string, error) {
	var ended []string
	if e.Delegations {
		ended = append(ended, "delegations")
	}
	if e.Lease {
		ended = append(ended, "client lease")
	}
	if e.KeptFiles {
		ended = append(ended, "references to open files")
	}
	what := strings.Join(ended, " and ")
	switch problems := strings.Join(e.Problems, "; "); {
	case problems == "":
		return fmt.Sprintf("Ended the %s of client %s.", what, id), nil
	case what == "":
		return "", fmt.Errorf("client %s was not found, but some nodes did not respond: %s", id, problems)
	default:
		return "", fmt.Errorf("ended the %s of client %s, but some nodes did not respond: %s", what, id, problems)
	}
}

// printProblems follows a list with the reasons why it is incomplete.
func printProblems(w io.Writer, problems []string) {
	if len(problems) > 0 {
		fmt.Fprintln(w, "\nThe list is incomplete:")
	}
	for _, problem := range problems {
		fmt.Fprintln(w, " ", cli.OneLine(problem))
	}
}
