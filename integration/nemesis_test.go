package integration

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/integration/workload"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// nemesisRun is what all clients of one run share.
type nemesisRun struct {
	*workload.Run
	t *testing.T
}

func newNemesisRun(t *testing.T) *nemesisRun { return &nemesisRun{workload.NewRun(t), t} }

// nemesis does harm to a cluster, one fault at a time, and heals it.
type nemesis struct {
	c   *harness.Cluster
	rng *rand.Rand
	run *nemesisRun

	shape sync.Mutex // held while who shall have what is changed, and back

	mu  sync.Mutex     // guards did
	did map[string]int // how often each kind of harm was done
}

// errNotNow is a fault's answer when there was nothing that it could harm.
var errNotNow = errors.New("not now")

// done counts a kind of harm that was really done.
func (n *nemesis) done(kind string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.did[kind]++
}

// missed are the kinds that were not done yet.
func (n *nemesis) missed(kinds []string) (list []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, k := range kinds {
		if n.did[k] == 0 {
			list = append(list, k)
		}
	}
	return list
}

// fault is one kind of harm: it is done, lasts and is undone.
type fault struct {
	name string
	do   func(ctx context.Context, n *nemesis) error
}

// faults are all kinds. None of them may cost an acknowledged write or show a stale one.
var faults = []fault{
	{"kill one", func(ctx context.Context, n *nemesis) error { return n.killed(ctx, n.some(1)) }},
	{"kill a majority", func(ctx context.Context, n *nemesis) error { return n.killed(ctx, n.some(len(n.c.Nodes)/2+1)) }},
	{"kill all", func(ctx context.Context, n *nemesis) error { return n.killed(ctx, n.some(len(n.c.Nodes))) }},
	{"stop one", func(ctx context.Context, n *nemesis) error {
		victim := n.c.Nodes[n.some(1)[0]]
		if err := victim.Stop(); err != nil {
			return err
		}
		n.last(ctx, time.Second, 3*time.Second)
		return victim.Start(ctx)
	}},
	{"pause one", func(ctx context.Context, n *nemesis) error { return n.paused(ctx, n.some(1)) }},
	{"pause a majority", func(ctx context.Context, n *nemesis) error { return n.paused(ctx, n.some(len(n.c.Nodes)/2+1)) }},
	{"pause a leader", func(ctx context.Context, n *nemesis) error { return n.pausedLeader(ctx) }},
	{"isolate one", func(ctx context.Context, n *nemesis) error {
		return n.cut(ctx, harness.Isolate(len(n.c.Nodes), n.some(1)[0]))
	}},
	{"mute one", func(ctx context.Context, n *nemesis) error {
		return n.cut(ctx, harness.Mute(len(n.c.Nodes), n.some(1)[0]))
	}},
	{"deafen one", func(ctx context.Context, n *nemesis) error {
		return n.cut(ctx, harness.Deafen(len(n.c.Nodes), n.some(1)[0]))
	}},
	{"split", func(ctx context.Context, n *nemesis) error {
		all := n.some(len(n.c.Nodes))
		return n.cut(ctx, harness.Split(all[:len(all)/2], all[len(all)/2:]))
	}},
	{"bridge", func(ctx context.Context, n *nemesis) error {
		all := n.some(len(n.c.Nodes)) // the last one hears both sides
		return n.cut(ctx, harness.Split(all[:len(all)/2], all[len(all)/2:len(all)-1]))
	}},
	{"cut one way", func(ctx context.Context, n *nemesis) error {
		two := n.some(2)
		return n.cut(ctx, []harness.Cut{{From: two[0], To: two[1]}})
	}},
	{"shatter", func(ctx context.Context, n *nemesis) error {
		return n.cut(ctx, harness.Split(n.all(), n.all()))
	}},
	{"flap", func(ctx context.Context, n *nemesis) error {
		for range 6 {
			if err := n.c.Cut(ctx, harness.Isolate(len(n.c.Nodes), n.some(1)[0])...); err != nil {
				return err
			}
			n.last(ctx, 200*time.Millisecond, 800*time.Millisecond)
		}
		return n.c.Cut(ctx)
	}},
	{"restart one inside a lease", func(ctx context.Context, n *nemesis) error {
		two := n.some(2) // the first keeps the leases that the second has promised to respect
		if err := n.c.Cut(ctx, harness.Isolate(len(n.c.Nodes), two[0])...); err != nil {
			return err
		}
		if err := errors.Join(n.c.Nodes[two[1]].Kill(), n.c.Nodes[two[1]].Launch()); err != nil {
			return err
		}
		n.last(ctx, time.Second, 3*time.Second)
		return errors.Join(n.c.Cut(ctx), n.c.Ready(ctx))
	}},
	{"kill one behind a cut", func(ctx context.Context, n *nemesis) error {
		two := n.some(2)
		if err := n.c.Cut(ctx, harness.Isolate(len(n.c.Nodes), two[0])...); err != nil {
			return err
		}
		n.last(ctx, time.Second, 2*time.Second)
		if err := n.c.Nodes[two[1]].Kill(); err != nil {
			return err
		}
		n.last(ctx, 0, 2*time.Second)
		return errors.Join(n.c.Cut(ctx), n.c.Nodes[two[1]].Start(ctx))
	}},
}

func (n *nemesis) all() (nodes []int) {
	for i := range n.c.Nodes {
		nodes = append(nodes, i)
	}
	return nodes
}

// some are k nodes in random order.
func (n *nemesis) some(k int) []int { return n.rng.Perm(len(n.c.Nodes))[:k] }

// last lets a fault last; not a wait for anything.
func (n *nemesis) last(ctx context.Context, least, most time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(least + time.Duration(n.rng.Int64N(int64(most-least)))):
	}
}

// killed kills nodes and starts them again, together.
func (n *nemesis) killed(ctx context.Context, victims []int) error {
	for _, v := range victims {
		if err := n.c.Nodes[v].Kill(); err != nil {
			return err
		}
	}
	n.last(ctx, 0, 5*time.Second)
	for _, v := range victims {
		if err := n.c.Nodes[v].Launch(); err != nil {
			return err
		}
	}
	return n.c.Ready(ctx)
}

// paused stops processes in their tracks for longer than an election takes.
func (n *nemesis) paused(ctx context.Context, victims []int) (err error) {
	for _, v := range victims {
		err = errors.Join(err, n.c.Nodes[v].Pause())
	}
	n.last(ctx, time.Second, 7*time.Second)
	for _, v := range victims {
		err = errors.Join(err, n.c.Nodes[v].Resume())
	}
	return err
}

// pausedLeader moves leadership away from who leads some partition.
func (n *nemesis) pausedLeader(ctx context.Context) error {
	c, err := n.c.Client(0, api.ClientOptions{RetryFor: 5 * time.Second})
	if err != nil {
		return err
	}
	defer c.Close()
	s, err := c.ClusterPartitions(ctx)
	if err != nil || len(s.Partitions) == 0 {
		return errNotNow // nobody can say who leads
	}
	leader := s.Partitions[n.rng.IntN(len(s.Partitions))].Leader
	for i, node := range n.c.Nodes {
		if node.ID == leader {
			return n.paused(ctx, []int{i})
		}
	}
	return errNotNow
}

func (n *nemesis) cut(ctx context.Context, cuts []harness.Cut) error {
	if err := n.c.Cut(ctx, cuts...); err != nil {
		return err
	}
	n.last(ctx, time.Second, 8*time.Second)
	return n.c.Cut(ctx)
}

// shortFaults are those of a run without a length: one for each way in which the kernel takes part.
var shortFaults = []string{"kill a majority", "pause a leader", "split", "close a leader's peer port"}

// requiredFaults are the kinds of fault that a run of this length must inject: all of them, unless
// the length is too short for that.
func requiredFaults(length time.Duration) (names []string) {
	switch {
	case length == 0:
		return shortFaults
	case length < 4*time.Minute:
		return nil
	}
	for _, f := range allFaults() {
		names = append(names, f.name)
	}
	return names
}

// overtime bounds how long a run goes on past its length to inject the kinds that it has missed.
const overtime = 15 * time.Minute

// rage injects faults for this long and until each required kind has had its turn, and leaves every node
// running. Each kind comes before any comes again.
func (n *nemesis) rage(t *testing.T, length time.Duration) {
	start, faults := time.Now(), allFaults()
	for {
		for _, i := range n.rng.Perm(len(faults)) {
			if time.Since(start) > length {
				left := n.missed(requiredFaults(length))
				if len(left) == 0 || time.Since(start) > length+overtime {
					return
				}
				if !slices.Contains(left, faults[i].name) {
					continue
				}
			}
			from := n.run.History.Now()
			if err := faults[i].do(t.Context(), n); errors.Is(err, errNotNow) {
				n.last(t.Context(), 100*time.Millisecond, time.Second)
				continue
			} else if err != nil {
				t.Errorf("%s: %v", faults[i].name, err)
				return
			}
			n.done(faults[i].name)
			n.run.History.Mark(from, "%s", faults[i].name)
			t.Logf("%7.2fs to %7.2fs: %s", time.Duration(from).Seconds(), time.Duration(n.run.History.Now()).Seconds(), faults[i].name)
			n.last(t.Context(), 500*time.Millisecond, need.Size(2*time.Second, 4*time.Second))
		}
	}
}

// TestLinearizable: while a nemesis kills, pauses and cuts nodes off, moves leaderships, and
// drains and weighs nodes, what clients of all nodes and of mounts see is linearizable, and
// nothing acknowledged is lost, of copies and of shards. Every snapshot is crash-consistent.
func TestLinearizable(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	c := newCluster(t, harness.ClusterOptions{Nodes: need.Size(4, 5), Spaces: true})
	first := anywhere(t, c, 0, api.ClientOptions{})
	_, err := first.CreateBucket(t.Context(), workload.Bucket, "")
	check(t, err)
	_, err = first.MakeBucket(t.Context(), api.NewBucket{Name: workload.ShardsBucket, Storage: &api.Storage{Type: "rs", Data: 2, Parity: 2}})
	check(t, err)
	seed := testrand.Seed(t)
	run, snapshots := newNemesisRun(t), newSnapshotLoad(t, c)
	length := envDuration(t, "BUCKETDB_NEMESIS", need.Size(0, time.Hour)) // 0: each of shortFaults once
	pace := func(d time.Duration) time.Duration {                         // a short run shares the machine with other tests
		if length == 0 {
			return 10 * d
		}
		return need.Size(2*d, d)
	}
	working, stop := context.WithCancel(t.Context())
	defer stop()
	var wg sync.WaitGroup
	clients := run.clients(c, seed)
	for i, cl := range clients {
		wg.Go(func() { cl.Work(working, pace(15*time.Millisecond), i%3 == 2) })
	}
	var mounted []*mountClient
	for i := range need.Size(1, 2) {
		mounted = append(mounted, run.mounted(c, i, 2, len(clients)+2*i, seed)...)
	}
	for _, cl := range mounted {
		wg.Go(func() { cl.workMounted(working, pace(25*time.Millisecond)) })
	}
	snapshots.start(working, &wg, max(pace(50*time.Millisecond), 100*time.Millisecond))
	wg.Go(func() { run.AdvanceGenerations(working) })
	n := &nemesis{c: c, rng: rand.New(rand.NewPCG(seed, 99)), run: run, did: map[string]int{}}
	reshaping, even := context.WithCancel(t.Context())
	var members sync.WaitGroup
	required := requiredFaults(length)
	if length > 0 {
		required = slices.Concat(required, reshapes)
		members.Go(func() { n.reshape(reshaping, t, rand.New(rand.NewPCG(seed, 98))) })
	}
	eventually(t, "the load to begin", func() bool { return run.hasBegun() && snapshots.hasBegun() || t.Failed() })
	n.rage(t, length)
	even()
	members.Wait()
	stop()
	wg.Wait()
	if left := n.missed(required); len(left) > 0 {
		t.Errorf("no %s: this is no nemesis", strings.Join(left, ", no "))
	}
	if t.Failed() {
		check(t, run.History.Check(failures(t), time.Minute))
		t.FailNow()
	}
	since := time.Now()
	then := func(what string) { t.Logf("%s after %s", what, time.Since(since).Round(time.Second)) }
	check(t, c.Cut(t.Context()))
	check(t, c.Ready(t.Context()))
	then("ready")
	check(t, c.Balanced(t.Context(), c.Nodes[0], []string{"n1", "n2", "n3", "n4", "n5"}[:len(c.Nodes)], moveTime))
	then("balanced")
	check(t, c.Settled(t.Context(), c.Nodes[0], 3, settleTime))
	then("settled")
	for i := range c.Nodes {
		wg.Go(func() { clients[3*i+2].ReadAll(t.Context()) }) // the one that asks that node alone
	}
	wg.Wait()
	then("last looks at the nodes")
	for _, cl := range mounted {
		wg.Go(func() { cl.lastMounted(t) })
	}
	wg.Wait()
	then("last looks at the mounts")
	clients[0].CheckKept(t.Context())
	then("all kept keys read")
	snapshots.finish()
	t.Log(run.Summary())
	check(t, run.History.Check(failures(t), time.Minute))
}

// hasBegun reports whether the clients have done enough for a history that proves something.
func (r *nemesisRun) hasBegun() bool {
	all, _ := r.History.Counts()
	return len(r.Kept()) > 0 && all >= 100
}

// clients are, of each node, one that goes on elsewhere when it is silent, one
// that stays and writes, and one that stays and reads: it is the one that sees
// what a node alone would say.
func (r *nemesisRun) clients(c *harness.Cluster, seed uint64) (all []*workload.Client) {
	for i := range 3 * len(c.Nodes) {
		node := i / 3
		o := api.ClientOptions{AnswerTimeout: 3 * time.Second, RetryFor: 4 * time.Second}
		endpoints := c.Endpoints(node)[:1]
		if i%3 == 0 {
			endpoints, o.RetryFor = c.Endpoints(node), 20*time.Second
		}
		cl, err := api.NewClient(endpoints, o)
		check(r.t, err)
		r.t.Cleanup(cl.Close)
		all = append(all, r.NewClient(i, cl, seed))
	}
	return all
}
