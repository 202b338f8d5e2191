package integration

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/integration/workload"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	grantsMetric  = "bucketdb_delegation_grants_total"
	recallsMetric = "bucketdb_delegation_recalls_total"
	// maxWarmUps bounds how often the mounts read a group before its fault. It keeps the history
	// short enough for package linear to prune the search.
	maxWarmUps = 35
	// claimGrace is how long the claims of a --writeback mount outlast a failure.
	claimGrace = 7 * time.Second
)

// A delegationFault is what happens to a holder, and to the leaders, while others write.
type delegationFault struct {
	name    string
	proxied bool                             // the fault needs the mount that uses proxies
	mount   func(*sharedMount) (heal func()) // nil: the mount stays healthy
	leader  func(*delegationNemesis, object.PartitionID, *harness.Node) (heal func())
}

var delegationFaults = []delegationFault{
	{name: "no fault"},
	{name: "freeze a mount", mount: (*sharedMount).freeze},
	{name: "kill a mount", mount: (*sharedMount).kill},
	{name: "cut a mount off", proxied: true, mount: (*sharedMount).cutOff},
	{"kill a leader during a recall", true, (*sharedMount).cutOff, (*delegationNemesis).killLeader},
	{"transfer during a recall", false, (*sharedMount).freeze, (*delegationNemesis).transferLeader},
}

// fullDelegationFaults are added in long runs.
var fullDelegationFaults = []delegationFault{
	{name: "transfer under live holders", leader: (*delegationNemesis).transferLeader},
	{name: "kill a leader under live holders", leader: (*delegationNemesis).killLeader},
	{name: "freeze a leader under live holders", leader: (*delegationNemesis).freezeLeader},
	{"kill a leader and a mount", false, (*sharedMount).kill, (*delegationNemesis).killLeader},
	{"freeze a leader and a mount", false, (*sharedMount).freeze, (*delegationNemesis).freezeLeader},
	{"transfer while a mount is cut off", true, (*sharedMount).cutOff, (*delegationNemesis).transferLeader},
}

// TestLinearizableDelegations runs two mounts, a REST client and an S3 client in the same
// directories, while holders and leaders fail. Names stay linearizable, no closed or synced file is
// lost, and a dead holder delays writers only briefly.
//
// A contended directory is not delegated, so each round takes new directories, lets the mounts read
// them undisturbed, and only then injects its fault and starts the writers. In every second pass of a
// long run, the fault also hits a third mount, which has queued calls.
func TestLinearizableDelegations(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	length := envDuration(t, "BUCKETDB_NEMESIS", need.Size(0, time.Hour)) // 0: each fault once
	n := newDelegationNemesis(t)
	faults := delegationFaults
	n.writerLimit = time.Minute // a short run shares the machine with other tests
	if length > 0 {
		faults, n.writerLimit = slices.Concat(faults, fullDelegationFaults), 5*time.Second
	}
	start := time.Now()
	for round := 0; !t.Failed() && (round < len(faults) || time.Since(start) < length); round++ {
		if round == len(faults) {
			n.queueing = newSharedMount(n, 2, true, true)
		}
		n.round(round, faults[round%len(faults)], round/len(faults)%2 == 1)
	}
	// A stall ends the delegations before their recall, and a restarted node forgets its count.
	for extra := 1; n.recalls == 0 && extra <= 10 && !t.Failed(); extra++ {
		n.round(-extra, faults[0], false)
	}
	if !t.Failed() {
		n.rest.checkKept(n.files)
	}
	t.Logf("%s; %d files kept, %v grants, %v recalls", n.Summary(), len(n.files.values), n.grants, n.recalls)
	start = time.Now()
	check(t, n.History.Check(failures(t), time.Minute))
	t.Logf("checked in %s", time.Since(start).Round(time.Millisecond))
	if all, unknown := n.History.Counts(); n.recalls == 0 || len(n.files.values) == 0 || unknown > all/10 {
		t.Error("the run proves nothing: it needs recalls, kept files and mostly known outcomes")
	}
	t.Logf("calls were queued in %d of %d rounds with --writeback", n.queuedRounds, n.queueingRounds)
	if n.queuedRounds < n.queueingRounds/2 {
		t.Error("the run proves little about --writeback: most faults found no call queued")
	}
}

// delegationNemesis is the state of TestLinearizableDelegations.
type delegationNemesis struct {
	*nemesisRun
	c           *harness.Cluster
	rng         *rand.Rand
	rest        *restUser
	s3          *s3User
	mounts      [2]*sharedMount // the second reaches the nodes through proxies
	queueing    *sharedMount    // has --writeback; nil in the first pass
	mountDir    string
	files       *keptFiles
	writerLimit time.Duration // beyond the election

	grants, recalls float64
	// Rounds with the queueing mount, and those in which it had queued calls at the fault.
	queueingRounds, queuedRounds int
}

func newDelegationNemesis(t *testing.T) *delegationNemesis {
	c := newCluster(t, harness.ClusterOptions{Nodes: 3, S3: true})
	n := &delegationNemesis{nemesisRun: newNemesisRun(t), c: c, rng: testrand.New(t),
		mountDir: t.TempDir(), files: &keptFiles{values: map[string]string{}}}
	n.rest = &restUser{n.nemesisRun, anywhere(t, c, 0, api.ClientOptions{AnswerTimeout: 10 * time.Second})}
	_, err := n.rest.c.CreateBucket(t.Context(), workload.Bucket, "")
	check(t, err)
	n.s3 = newS3User(n.nemesisRun, c)
	n.mounts = [2]*sharedMount{newSharedMount(n, 0, false, false), newSharedMount(n, 1, true, false)}
	return n
}

// fork returns a generator for another goroutine.
func (n *delegationNemesis) fork() *rand.Rand { return rand.New(rand.NewPCG(n.rng.Uint64(), 0)) }

func (n *delegationNemesis) round(number int, f delegationFault, queued bool) {
	from := n.History.Now()
	groups := n.delegatedGroups(number)
	victim := n.mounts[n.rng.IntN(2)]
	if f.proxied {
		victim = n.mounts[1]
	}

	partition := groups[n.rng.IntN(len(groups))].partition
	leader := n.leaders(nil)[partition]

	if queued {
		if n.queueingRounds++; n.queueing.queueCalls(groups[1], n.fork()) {
			n.queuedRounds++
		}
		if f.mount != nil {
			defer n.queueing.remountIfKilled()
			defer f.mount(n.queueing)()
		}
	}

	// The victim has a closed file, a synced one, and a new one that is still open.
	var background sync.WaitGroup // calls that may block until the fault is healed
	defer background.Wait()
	victim.keep(groups[0], n.fork(), false)()
	closeSynced := victim.keep(groups[0], n.fork(), true)
	recalls := n.total(recallsMetric)
	closeCreated := victim.beginCreate(groups[0], absentName)
	healMount := func() {}
	healthy := []sharedUser{n.mounts[1-victim.index]}
	if f.mount != nil {
		healMount = f.mount(victim)
	} else {
		healthy = append(healthy, victim)
	}
	writers := append([]sharedUser{n.rest, n.s3}, healthy...)
	healMount = sync.OnceFunc(healMount)
	defer healMount()
	background.Go(func() { closeCreated(); closeSynced() })

	var writing sync.WaitGroup
	var mu sync.Mutex // guards calls
	var calls [][2]time.Time
	for i := range 2 * len(groups) {
		g, rng, user := groups[i/2], n.fork(), writers[n.rng.IntN(len(writers))]
		writing.Go(func() {
			for step := range need.Size(2, 3) {
				began := time.Now()
				if i == 0 && step == 0 {
					user.create(g, absentName)
				} else {
					user.change(g, rng)
				}
				mu.Lock()
				calls = append(calls, [2]time.Time{began, time.Now()})
				mu.Unlock()
				if f.mount != nil && step == 0 {
					background.Go(func() { victim.readAll(g) })
				}
				for _, m := range healthy {
					m.readAll(g)
				}
			}
		})
	}
	if f.mount != nil {
		g, rng := groups[len(groups)-1], n.fork()
		background.Go(func() { victim.change(g, rng) })
	}
	written := make(chan struct{})
	go func() { writing.Wait(); close(written) }()
	healLeader := func() {}
	if f.leader != nil {
		if f.mount != nil { // its recalls stay unacknowledged
			n.awaitRecall(recalls, written)
		}
		healLeader = f.leader(n, partition, leader)
	}
	elected := time.Now()

	select {
	case <-written:
	case <-time.After(2 * time.Minute):
		n.t.Errorf("%s: the writers have not finished", f.name)
	}
	healMount()
	<-written
	background.Wait()
	healLeader()
	var longest time.Duration
	for _, c := range calls {
		longest = max(longest, min(c[1].Sub(c[0]), c[1].Sub(elected)))
	}
	limit := n.writerLimit
	if queued {
		limit += claimGrace
	}
	if longest > limit {
		n.t.Errorf("%s: a writer waited %s beyond any election", f.name, longest)
	}
	victim.remountIfKilled()
	for _, g := range groups {
		for _, u := range []sharedUser{n.mounts[0], n.mounts[1], n.rest, n.s3} {
			background.Go(func() { u.readAll(g) })
		}
	}
	background.Wait()
	n.recalls += max(n.total(recallsMetric)-recalls, 0) // a restarted node counts from zero
	n.History.Mark(from, "%s", f.name)
	n.t.Logf("%7.2fs to %7.2fs: %s; the longest write took %s", time.Duration(from).Seconds(),
		time.Duration(n.History.Now()).Seconds(), f.name, longest.Round(time.Millisecond))
}

// delegatedGroups makes a round's directories, and has the mounts read them until the nodes have
// granted delegations. The first group is left to the victim.
func (n *delegationNemesis) delegatedGroups(round int) []*sharedGroup {
	// Only the first change in a directory is certain to need a recall, so a round has several.
	groups := make([]*sharedGroup, need.Size(3, 5))
	var wg sync.WaitGroup
	for i := range groups {
		g, m, rng := &sharedGroup{name: fmt.Sprintf("r%d-%d", round, i)}, n.mounts[n.rng.IntN(2)], n.fork()
		groups[i] = g
		wg.Go(func() { m.populate(g, rng) })
	}
	wg.Wait()
	if n.t.Failed() {
		n.t.FailNow()
	}
	before := n.total(grantsMetric)
	read := func() {
		for _, g := range groups[1:] {
			for _, m := range n.mounts {
				wg.Go(func() { m.readAll(g) })
			}
		}
		wg.Wait()
	}
	read()
	for tries := 1; ; tries++ {
		if read(); n.total(grantsMetric) != before {
			break
		}
		if tries == maxWarmUps {
			n.t.Fatal("no directory was delegated")
		}
		check(n.t, wait.Sleep(n.t.Context(), time.Duration(tries)*100*time.Millisecond))
	}
	n.grants += n.total(grantsMetric) - before
	return groups
}

// awaitRecall returns when the nodes have made more than so many recalls, or the writers are done.
func (n *delegationNemesis) awaitRecall(before float64, written <-chan struct{}) {
	for end := time.Now().Add(time.Minute); n.total(recallsMetric) == before && time.Now().Before(end); {
		select {
		case <-written:
			return
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// total sums a counter over all nodes.
func (n *delegationNemesis) total(metric string) (sum float64) {
	for _, node := range n.c.Nodes {
		value, err := node.Counter(n.t.Context(), metric)
		if err != nil {
			n.t.Error(err)
		}
		sum += value
	}
	return sum
}

func (n *delegationNemesis) leaders(excluded *harness.Node) map[object.PartitionID]*harness.Node {
	return leadersOf(n.t, n.c, excluded)
}

// leadersOf returns the leader of each partition, once all have one that is not the excluded node.
func leadersOf(t *testing.T, c *harness.Cluster, excluded *harness.Node) map[object.PartitionID]*harness.Node {
	asked := c.Nodes[(slices.Index(c.Nodes, excluded)+1)%len(c.Nodes)]
	cl, err := asked.Client(api.ClientOptions{Retries: -1, AnswerTimeout: 5 * time.Second})
	check(t, err)
	defer cl.Close()
	leaders := map[object.PartitionID]*harness.Node{}
	check(t, harness.Poll(t.Context(), steerTime, func() error {
		s, err := cl.ClusterPartitions(t.Context())
		for _, p := range s.Partitions {
			i := slices.IndexFunc(c.Nodes, func(node *harness.Node) bool { return node.ID == p.Leader })
			if i < 0 || c.Nodes[i] == excluded {
				return fmt.Errorf("partition %d has no new leader", p.ID)
			}
			leaders[p.ID] = c.Nodes[i]
		}
		return err
	}))
	return leaders
}

// killLeader kills a leader, and returns after the elections.
func (n *delegationNemesis) killLeader(_ object.PartitionID, victim *harness.Node) (heal func()) {
	check(n.t, victim.Kill())
	n.leaders(victim)
	return func() { check(n.t, victim.Start(n.t.Context())) }
}

// freezeLeader is killLeader with SIGSTOP. The deposed leader resumes with its delegations, since
// clients would otherwise wait for their timeouts.
func (n *delegationNemesis) freezeLeader(_ object.PartitionID, victim *harness.Node) (heal func()) {
	check(n.t, victim.Pause())
	n.leaders(victim)
	check(n.t, victim.Resume())
	return func() { check(n.t, n.c.Ready(n.t.Context())) }
}

func (n *delegationNemesis) transferLeader(id object.PartitionID, _ *harness.Node) (heal func()) {
	var fatal error
	err := harness.Poll(n.t.Context(), steerTime, func() error {
		_, err := n.rest.c.TransferLeadership(n.t.Context(), id, api.LeadershipTransfer{Keep: "1s"})
		if object.IsKind(err, object.KindInternal) {
			fatal, err = err, nil
		}
		return err
	})
	check(n.t, errors.Join(fatal, err))
	return func() {}
}
