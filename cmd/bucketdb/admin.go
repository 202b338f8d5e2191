package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// adminCommand completes a command that takes args arguments, runs do and prints its message.
func (a *app) adminCommand(c *cobra.Command, args int, do func(ctx context.Context, client *api.Client, args []string) (message string, err error)) *cobra.Command {
	return a.clientCommand(c, args, func(ctx context.Context, client *api.Client, args []string) error {
		message, err := do(ctx, client, args)
		if err == nil {
			_, err = fmt.Fprintln(a.io.out, message)
		}
		return err
	})
}

func (a *app) drainCommand() *cobra.Command {
	var undo bool
	var wait waitFlags
	c := a.adminCommand(&cobra.Command{
		Use:   "drain NODE",
		Short: "Move all data off a node before removing it",
		Long: `Move all of a node's data to other nodes. The node keeps serving during the drain. The command
waits until the node is empty; if it is interrupted, or with --no-wait, the drain continues in
the background. --undo lets the node accept data again.

The exit code is 0 when the node is empty (with --no-wait or --undo: when the change is
recorded), and 1 if it is not, or if the cluster cannot currently finish the drain.`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		node := args[0]
		if err := client.Drain(ctx, node, undo); err != nil {
			return "", err
		}
		switch {
		case undo:
			return fmt.Sprintf("%s accepts data again.", node), nil
		case wait.noWait:
			return fmt.Sprintf("%s is being drained; 'bucketdb cluster nodes' shows the progress.", node), nil
		}
		if err := a.waitUntilEmpty(ctx, client, node, wait); err != nil {
			return "", err
		}
		return fmt.Sprintf("%s is empty; 'bucketdb cluster remove %s' removes it from the cluster.", node, node), nil
	})
	c.Flags().BoolVar(&undo, "undo", false, "cancel the drain and let the node accept data again")
	wait.flags(c)
	return c
}

func (a *app) removeCommand() *cobra.Command {
	return a.adminCommand(&cobra.Command{
		Use:   "remove NODE",
		Short: "Permanently remove a node from the cluster",
		Long: `Permanently remove a node from the cluster. A running node must be empty ('bucketdb cluster
drain'). A node that does not respond for five seconds is marked as gone, and is removed if the
other nodes have all of its data. Otherwise the command says what to wait for. A removed node
can return with its data disks by 'bucketdb cluster rejoin --replace', or with empty directories.`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		if err := client.RemoveNode(ctx, args[0]); err != nil {
			if object.IsKind(err, object.KindBusy) {
				err = cli.Advise(err, "'bucketdb cluster nodes' shows what the node still has.")
			}
			return "", err
		}
		return fmt.Sprintf("%s is removed: its old directories can be deleted. It can join again with empty ones, "+
			"or with its data disks after 'bucketdb cluster rejoin'.\n"+
			"If its disks leave your control, rotate what is on them: root's credentials, the cluster secret, "+
			"the TLS authority or the node's TLS key, the users' access keys, temporary credentials and any encryption keys. docs/operate/security.md has the steps.", args[0]), nil
	})
}

func (a *app) weightCommand() *cobra.Command {
	return a.adminCommand(&cobra.Command{
		Use:   "weight NODE WEIGHT",
		Short: "Set a node's share of the data (100 is the default, 0 is none)",
	}, 2, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		n, err := strconv.ParseUint(args[1], 10, 32)
		if err != nil {
			return "", cli.Usagef("the weight is %q; it must be a whole number of 0 or more", args[1])
		}
		weight := uint32(n)
		if err := client.ChangeNode(ctx, args[0], api.NodeChange{Weight: &weight}); err != nil {
			return "", err
		}
		return fmt.Sprintf("%s has weight %d; 'bucketdb cluster rebalance' waits until the data has moved.", args[0], weight), nil
	})
}

func (a *app) zoneCommand() *cobra.Command {
	return a.adminCommand(&cobra.Command{
		Use:   "zone NODE ZONE",
		Short: "Set a node's failure domain, such as a rack or a room; '' clears it",
	}, 2, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		if err := client.ChangeNode(ctx, args[0], api.NodeChange{Zone: &args[1]}); err != nil {
			return "", err
		}
		return fmt.Sprintf("%s is in zone %q; 'bucketdb cluster rebalance' waits until the data has moved.", args[0], args[1]), nil
	})
}

func (a *app) transferCommand() *cobra.Command {
	var keep time.Duration
	c := a.adminCommand(&cobra.Command{
		Use:   "transfer PARTITION [NODE]",
		Short: "Temporarily transfer a partition's leadership to another node",
		Long: `Transfer a partition's leadership to another node, and wait until that node leads. Without NODE,
the most up-to-date other replica is chosen. Partition 0 is the control group; 'bucketdb cluster
partitions' shows the leaders and replicas.

The transfer is temporary: after --keep, or when the node restarts, the cluster returns the
leadership to the preferred node, the first under PLANNED. To stop a node from leading
permanently, move its data away with 'bucketdb cluster weight' or 'drain'.

The exit code is 0 when the other node leads, and 1 if it does not because it has no replica, is
drained, is not responding or is far behind. The command is safe to repeat.`,
	}, 0, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		id, err := strconv.ParseUint(args[0], 10, 16)
		if err != nil {
			return "", cli.Usagef("the partition is %q; it must be a number that 'bucketdb cluster partitions' shows", args[0])
		}
		if keep <= 0 {
			return "", cli.Usagef("--keep is %s; it must be a positive duration, such as 10m", keep)
		}
		l, err := client.TransferLeadership(ctx, object.PartitionID(id), api.LeadershipTransfer{Node: strings.Join(args[1:], ""), Keep: keep.String()})
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("%s leads partition %d; unless it is the preferred node, it hands the leadership back after %s.", l.Leader, id, keep), nil
	})
	c.Args = asUsage(cobra.RangeArgs(1, 2))
	c.Flags().DurationVar(&keep, "keep", replication.DefaultKeepLead, "`TIME` before the leadership returns to the preferred node, at most 24h")
	return c
}

func (a *app) rebalanceCommand() *cobra.Command {
	var wait waitFlags
	c := a.adminCommand(&cobra.Command{
		Use:   "rebalance",
		Short: "Wait until all data is in its planned location",
		Long: `Wait until all data is in its planned location, and show the progress. This command starts
nothing: the cluster moves data automatically whenever nodes, weights, zones or settings change,
as fast as the clients' load allows, or at the rate set with 'bucketdb cluster settings'.

The exit code is 0 when nothing is left to move, and 1 otherwise. --no-wait exits immediately.`,
	}, 0, func(ctx context.Context, client *api.Client, _ []string) (string, error) {
		if err := a.waitUntilBalanced(ctx, client, wait); err != nil {
			return "", err
		}
		return "The cluster is balanced.", nil
	})
	wait.flags(c)
	return c
}

func (a *app) growCommand() *cobra.Command {
	var wait waitFlags
	c := a.adminCommand(&cobra.Command{
		Use:   "grow PARTITIONS",
		Short: "Raise the number of partitions of a running cluster",
		Long: `Raise the number of data partitions to PARTITIONS, and wait until the new ones take data. Existing
data stays where it is; new directories, and those that are split, use all partitions.
'bucketdb cluster status' suggests a number when the nodes have outgrown the present one.
Partitions cannot be removed.

The new partitions open only when every node knows of them, so a node that is down delays them
until it returns or is removed. The command is safe to repeat.

The exit code is 0 when the partitions take data (with --no-wait: when the change is recorded),
and 1 otherwise.`,
	}, 1, func(ctx context.Context, client *api.Client, args []string) (string, error) {
		total, err := strconv.Atoi(args[0])
		if err != nil || total < 1 {
			return "", cli.Usagef("the number of partitions is %q; it must be a whole number of 1 or more", args[0])
		}
		if err := client.Grow(ctx, total); err != nil {
			return "", err
		}
		if wait.noWait {
			return fmt.Sprintf("The cluster is growing to %s; 'bucketdb cluster status' shows the progress.", plural(total, "partition")), nil
		}
		err = a.pollProgress(ctx, wait, "adding", func(ctx context.Context) (progress, error) {
			s, err := client.Cluster(ctx)
			p := s.Progress
			return progress{p.PartitionsLeft + p.Adding, p.Adding == 0 && !s.Old, addingText(s)}, err
		})
		return fmt.Sprintf("The cluster has %s.", plural(total, "partition")), err
	})
	wait.flags(c)
	return c
}

// settingNames lists the settings as the command line spells them.
func settingNames() []string {
	return []string{"rf", "voters", "gone-after", "moves", "moves-per-node", "group-moves", "groups-per-node", "hold", "repair-rate", "rewrite-rate", "scheme"}
}

func (a *app) settingsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "settings [NAME=VALUE ...]",
		Short: "Show or change the cluster's settings",
		Long: `Show or change the cluster's settings:

  rf               replicas of each partition (fewer while there are fewer nodes)
  voters           voting nodes in the control group, at most 5
  gone-after       how long a node may be unreachable before others take over its data: 10m, 90s
  moves            concurrent partition moves
  moves-per-node   concurrent partition moves that involve one node
  group-moves      concurrent chunk group moves
  groups-per-node  concurrent chunk group moves that involve one node
  hold             yes pauses garbage collection: no chunk data is deleted. Recovery sets it
  repair-rate      bytes per second that each node repairs, and separately receives in moves: 16M.
                   Partitions are sent to new replicas at the same rate, but at least 16M.
                   0 follows the clients' load, from 64M on a busy cluster to 1G on an idle one
  rewrite-rate     bytes per second that each node rewrites, for mostly unused chunks and for
                   buckets whose storage scheme has changed. 0 means 32M
  scheme           storage scheme of a new bucket whose creator names none, such as rs:4+2.
                   Existing buckets keep theirs

Each node applies new settings as soon as it receives them, without a restart.

  bucketdb cluster settings rf=3 gone-after=5m repair-rate=16M`,
		Args: cobra.ArbitraryArgs,
	}
	return shown(a, c, func(client *api.Client, ctx context.Context) (api.Settings, error) {
		if c.Flags().NArg() == 0 {
			return client.ClusterSettings(ctx)
		}
		change, err := settingsChange(c.Flags().Args())
		if err != nil {
			return api.Settings{}, err
		}
		return client.Configure(ctx, change)
	}, a.printSettings)
}

func settingsChange(args []string) (change api.SettingsChange, err error) {
	counts := map[string]**int{"rf": &change.RF, "voters": &change.Voters, "moves": &change.Moves, "moves-per-node": &change.MovesPerNode,
		"group-moves": &change.GroupMoves, "groups-per-node": &change.GroupsPerNode}
	rates := map[string]**int64{"repair-rate": &change.RepairRate, "rewrite-rate": &change.RewriteRate}
	for _, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		name = strings.ReplaceAll(name, "_", "-")
		switch {
		case !ok || !slices.Contains(settingNames(), name):
			return change, cli.Usagef("%q is not a setting; write NAME=VALUE, with one of: %s", arg, strings.Join(settingNames(), ", "))
		case name == "gone-after":
			change.GoneAfter = &value
		case name == "scheme":
			if _, err := object.ParseScheme(value); err != nil {
				return change, cli.Usagef("%v", err)
			}
			change.Scheme = &value
		case rates[name] != nil:
			var rate size
			if err := rate.Set(value); err != nil {
				return change, cli.Usagef("%s: %v", name, err)
			}
			*rates[name] = (*int64)(&rate)
		case name == "hold":
			if value != "yes" && value != "no" {
				return change, cli.Usagef("hold is %q; it must be yes or no", value)
			}
			hold := value == "yes"
			change.Hold = &hold
		default:
			n, err := strconv.Atoi(value)
			if err != nil {
				return change, cli.Usagef("%s is %q; it must be a whole number", name, value)
			}
			*counts[name] = &n
		}
	}
	return change, nil
}

func (a *app) printSettings(s api.Settings) error {
	w := columns(a.io.out)
	hold := map[bool]string{false: "no", true: "yes"}[s.Hold]
	values := []any{s.RF, s.Voters, s.GoneAfter, s.Moves, s.MovesPerNode, s.GroupMoves, s.GroupsPerNode, hold, (*size)(&s.RepairRate), (*size)(&s.RewriteRate),
		cmp.Or(s.Scheme, object.DefaultScheme.String())}
	for i, name := range settingNames() {
		fmt.Fprintf(w, "%s\t%v\n", name, values[i])
	}
	return w.Flush()
}

// joinInfo is the output of 'cluster join --json'.
type joinInfo struct {
	ID      string   `json:"id"`
	Join    []string `json:"join"` // peer addresses
	Secret  bool     `json:"secret"`
	Command string   `json:"command"`
}

func (a *app) joinCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "join [ID]",
		Short: "Show how to add a node to the cluster",
		Long: `Show the command that starts another node in this cluster. A node joins when it starts with
-join and empty directories; nothing needs to be done on the other nodes. A standalone node's
data cannot be merged into a cluster. ID is the new node's name; the default is an unused one.`,
		Args: asUsage(cobra.MaximumNArgs(1)),
	}
	var s api.Cluster
	return shown(a, c, func(client *api.Client, ctx context.Context) (j joinInfo, err error) {
		if s, err = client.Cluster(ctx); err != nil {
			return j, err
		}
		return planJoin(s, c.Flags().Arg(0))
	}, func(j joinInfo) error { return a.printJoin(s, j) })
}

// planJoin builds the command for a new node. If id is empty, it picks an unused name.
func planJoin(s api.Cluster, id string) (joinInfo, error) {
	j := joinInfo{ID: id}
	taken := map[string]string{}
	for _, n := range s.Nodes {
		taken[n.ID] = n.State
		if n.Peer == "" || n.State == "removed" || n.State == "gone" {
			continue
		}
		j.Join = append(j.Join, n.Peer)
		host, _, _ := net.SplitHostPort(n.Peer) // an invalid address counts as remote
		if ip := net.ParseIP(host); host != "localhost" && (ip == nil || !ip.IsLoopback()) {
			j.Secret = true
		}
	}
	switch state := taken[id]; {
	case len(j.Join) == 0:
		return j, cli.Advise(object.Errorf(object.KindNotSupported, "no node in this cluster listens for other nodes"), "Restart it with -bootstrap, or with -http ADDRESS, then try again.")
	case id != "" && state != "" && state != "removed":
		return j, cli.Advise(object.Errorf(object.KindExists, "the cluster already has a node %q", id), "Choose another name, or remove that node first.")
	}
	for i := len(s.Nodes) + 1; j.ID == ""; i++ {
		if name := "n" + strconv.Itoa(i); taken[name] == "" {
			j.ID = name
		}
	}
	words := []string{"bucketdb", "-id", j.ID, "-join", strings.Join(j.Join, ","), "-http", "HOST:8080", "-api", "127.0.0.1:9080", "-metadata", "./" + j.ID + "/metadata", "-storage", "./" + j.ID + "/chunks"}
	if j.Secret {
		words = append(words, "--cluster-secret-file", "cluster.secret")
	}
	j.Command = strings.Join(words, " ")
	return j, nil
}

func (a *app) printJoin(s api.Cluster, j joinInfo) error {
	text := "If 'bucketdb setup' created this cluster, run 'bucketdb invite node' instead, which prints one command.\n\n" +
		"A node joins when it starts. On the new machine:\n\n  " + j.Command + "\n\n" +
		"HOST is an address at which the other nodes can reach it. "
	if j.Secret {
		text += fmt.Sprintf("First copy the file cluster.secret from the metadata directory of %s\n(or any other node) to the new machine, with mode 0600: anyone who has it can join.\n", s.Node)
	} else {
		text += "The nodes are on loopback, where they need no secret. If they have one anyway (they were\ngiven one, or require credentials), add --cluster-secret-file FILE.\n"
	}
	text += "If buckets are encrypted, also copy the key file and add --encryption-key-file FILE.\n"
	text += "\nThen 'bucketdb cluster rebalance' waits until the new node has its share. The command is safe to repeat.\n"
	_, err := fmt.Fprint(a.io.out, text)
	return err
}

// waitFlags say how long a command waits for background work.
type waitFlags struct {
	noWait  bool
	timeout time.Duration
}

func (w *waitFlags) flags(c *cobra.Command) {
	c.Flags().BoolVar(&w.noWait, "no-wait", false, "do not wait")
	c.Flags().DurationVar(&w.timeout, "timeout", 0, "wait at most this `TIME`; 0 is unlimited")
}

const progressInterval = 500 * time.Millisecond

// progress is the state of some background work.
type progress struct {
	left   int // moves
	done   bool
	remark string
}

// pollProgress calls poll until it reports done, and shows the remaining work.
func (a *app) pollProgress(ctx context.Context, w waitFlags, name string, poll func(context.Context) (progress, error)) error {
	if w.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, w.timeout)
		defer cancel()
	}
	bar := cli.NewSteps(a.io.err, name)
	failed := true
	defer func() { bar.Done(failed) }()
	for {
		p, err := poll(ctx)
		switch {
		case err != nil && ctx.Err() != nil:
			return errStoppedWaiting(ctx.Err())
		case err != nil:
			return err
		}
		bar.SetRemaining(int64(p.left))
		if bar.SetRemark(p.remark); p.done {
			failed = false
			return nil
		}
		if w.noWait {
			return object.Errorf(object.KindBusy, "the cluster is not balanced yet: %d moves remain, or placement is being planned", p.left)
		}
		if err := wait.Sleep(ctx, progressInterval); err != nil {
			return errStoppedWaiting(err)
		}
	}
}

func errStoppedWaiting(err error) error {
	return cli.Advise(fmt.Errorf("stopped waiting before the work finished: %w", err), "The cluster continues in the background; 'bucketdb cluster status' shows the progress.")
}

// waitUntilEmpty waits until a draining node has no data.
func (a *app) waitUntilEmpty(ctx context.Context, client *api.Client, node string, w waitFlags) error {
	return a.pollProgress(ctx, w, "draining "+node, func(ctx context.Context) (progress, error) {
		s, err := client.Cluster(ctx)
		if err != nil {
			return progress{}, err
		}
		for _, n := range s.Nodes {
			if n.ID != node {
				continue
			}
			switch {
			case n.State == "removed":
				return progress{done: true}, nil
			case n.State == "up" && !s.Old:
				return progress{}, object.Errorf(object.KindConflict, "the drain of node %s was cancelled", node)
			case n.State != "up" && n.Note != "" && n.Replicas == n.PlannedReplicas && n.Groups == n.PlannedGroups:
				return progress{}, cli.Advise(object.Errorf(object.KindBusy, "node %s %s", node, n.Note), "The drain then continues; 'bucketdb cluster drain %s --undo' cancels it.", node)
			}
			return progress{n.Replicas + n.Groups, n.Empty, estimateText(s.Progress)}, nil
		}
		return progress{}, object.Errorf(object.KindNotFound, "the cluster has no node %q", node)
	})
}

// waitUntilBalanced waits until nothing is left to move.
func (a *app) waitUntilBalanced(ctx context.Context, client *api.Client, w waitFlags) error {
	return a.pollProgress(ctx, w, "moving", func(ctx context.Context) (progress, error) {
		s, err := client.Cluster(ctx)
		p := s.Progress
		return progress{p.PartitionsLeft + p.GroupsLeft, p.Done && !s.Old, estimateText(p)}, err
	})
}
