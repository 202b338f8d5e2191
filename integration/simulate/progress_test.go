package simulate

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// promisedWait is how long a fault of one node may delay a request to the others.
	promisedWait = 10 * time.Second
	// sickTime is how long a fault lasts. It outlasts a probation, after which the leaderships could return.
	sickTime = 35 * time.Second
)

// An illness makes a node half work, and returns the cure.
type illness struct {
	name   string
	strike func(t *testing.T, sick *simcluster.Node, others []*simcluster.Node) (cure func())
	// ofLink means that only the link to the first of the others is faulty, and every node serves.
	ofLink bool
}

// eachLink is an illness of a node's links to all others.
func eachLink(harm func(net *sim.Network, sick, other *sim.Host)) func(*testing.T, *simcluster.Node, []*simcluster.Node) func() {
	return func(t *testing.T, sick *simcluster.Node, others []*simcluster.Node) func() {
		for _, other := range others {
			harm(sim.Net(t), sick.Host, other.Host)
		}
		return sim.Net(t).Heal
	}
}

func slowDisk(sync time.Duration) func(*testing.T, *simcluster.Node, []*simcluster.Node) func() {
	return func(_ *testing.T, sick *simcluster.Node, _ []*simcluster.Node) func() {
		sick.Disk.SetSyncLatency(sync)
		return func() { sick.Disk.SetSyncLatency(sim.SyncLatency) }
	}
}

// starve lets a node run only for moments, between pauses that are too short for an election.
func starve(t *testing.T, sick *simcluster.Node, _ []*simcluster.Node) (cure func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var done sync.WaitGroup
	done.Go(func() {
		for wait.Sleep(ctx, 4*time.Millisecond) == nil {
			sick.Host.Pause()
			time.Sleep(850 * time.Millisecond)
			sick.Host.Resume()
		}
	})
	return func() { cancel(); done.Wait() }
}

var illnesses = []illness{
	{name: "closed peer port", strike: eachLink(func(net *sim.Network, sick, other *sim.Host) { net.Firewall(other, sick) })},
	{name: "cannot dial", strike: eachLink(func(net *sim.Network, sick, other *sim.Host) { net.Firewall(sick, other) })},
	{name: "cut off", strike: eachLink(func(net *sim.Network, sick, other *sim.Host) { net.Cut(sick, other) })},
	{name: "packet loss", strike: eachLink(func(net *sim.Network, sick, other *sim.Host) {
		net.Lose(sick, other, 0.4)
		net.Lose(other, sick, 0.4)
	})},
	{name: "lagging disk", strike: slowDisk(300 * time.Millisecond)},
	{name: "slow disk", strike: slowDisk(3 * time.Second)},
	{name: "hung disk", strike: slowDisk(sickTime)},
	{name: "starved", strike: starve},
	{name: "one link cut", ofLink: true, strike: func(t *testing.T, sick *simcluster.Node, others []*simcluster.Node) func() {
		sim.Net(t).Cut(sick.Host, others[0].Host)
		return sim.Net(t).Heal
	}},
}

// A chore is a kind of request. It is given a client and a name that no other call has.
type chore func(ctx context.Context, c *api.Client, name string) error

// chores returns requests of users and of an operator. They use the bucket "box" with this root.
func chores(root object.InodeID) map[string]chore {
	large := bytes.Repeat([]byte("0123456789"), 10_000)
	put := func(ctx context.Context, c *api.Client, key string, body []byte) error {
		_, err := c.Put(ctx, "box", key, bytes.NewReader(body), api.PutOptions{Size: int64(len(body))})
		return err
	}
	return map[string]chore{
		"small put": func(ctx context.Context, c *api.Client, name string) error {
			return put(ctx, c, name+"/small", large[:10])
		},
		"large put": func(ctx context.Context, c *api.Client, name string) error { return put(ctx, c, "large/"+name, large) },
		"get": func(ctx context.Context, c *api.Client, _ string) error {
			r, err := c.Get(ctx, "box", "first", api.GetOptions{})
			if err == nil {
				defer r.Close()
				_, err = io.Copy(io.Discard, r)
			}
			return err
		},
		"copy": func(ctx context.Context, c *api.Client, name string) error {
			_, err := c.Copy(ctx, "box", "first", api.Target{Bucket: "box", Key: api.Name("copies/" + name)}, api.Conditions{})
			return err
		},
		"list": func(ctx context.Context, c *api.Client, _ string) error {
			_, err := c.List(ctx, "box", api.ListOptions{Limit: 5})
			return err
		},
		"mkdir": func(ctx context.Context, c *api.Client, name string) error {
			_, _, err := c.Create(ctx, root, "dir"+name, api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755})
			return err
		},
		"add user": func(ctx context.Context, c *api.Client, name string) error { return c.AddUser(ctx, "u"+name) },
		"set versioning": func(ctx context.Context, c *api.Client, name string) error {
			_, err := c.SetVersioning(ctx, "other", name[len(name)-1]%2 == 0)
			return err
		},
	}
}

// patient is a cluster in which the leader of the control group is about to fall ill.
type patient struct {
	*simcluster.Cluster
	t      *testing.T
	root   api.Credentials
	box    api.Bucket
	sick   *simcluster.Node
	others []*simcluster.Node
}

func newPatient(t *testing.T, nodes int) *patient {
	var log sim.Log
	t.Cleanup(func() {
		if t.Failed() && testing.Verbose() {
			t.Logf("%s", log.Bytes())
		}
	})
	p := &patient{t: t, Cluster: simcluster.Start(t, simcluster.Options{Nodes: nodes, Log: &log, Server: server.Options{RequireAuth: true}})}
	p.root = p.RootCredentials()
	admin := p.client(p.Nodes...)
	var err error
	p.box, err = admin.CreateBucket(t.Context(), "box", "")
	must(t, err)
	_, err = admin.CreateBucket(t.Context(), "other", "")
	must(t, err)
	_, err = admin.Put(t.Context(), "box", "first", bytes.NewReader(make([]byte, 100_000)), api.PutOptions{Size: 100_000})
	must(t, err)
	leader := p.awaitPlannedLeaders()[object.Control].Leader
	for _, n := range p.Nodes {
		if n.Name == leader {
			p.sick = n
		} else {
			p.others = append(p.others, n)
		}
	}
	return p
}

func (p *patient) client(nodes ...*simcluster.Node) *api.Client {
	return p.Client(sim.Net(p.t).Local, api.ClientOptions{Authorize: p.root.Authorize()}, nodes...)
}

func (p *patient) awaitPlannedLeaders() []api.PlacedPartition {
	var placement api.Placement
	admin := p.client(p.Nodes...)
	simcluster.Eventually(p.t, "the planned leaders", func() (err error) {
		placement, err = admin.ClusterPartitions(p.t.Context())
		for _, at := range placement.Partitions {
			if at.Leader != at.Planned[0] {
				return fmt.Errorf("partition %d is led by %q, not by %s", at.ID, at.Leader, at.Planned[0])
			}
		}
		return err
	})
	return placement.Partitions
}

// keepBusy repeats every chore with a client until ctx ends. A chore must succeed within promisedWait.
func (p *patient) keepBusy(ctx context.Context, wg *sync.WaitGroup, who string, c *api.Client) {
	for what, do := range chores(object.InodeID(p.box.Root)) {
		wg.Go(func() {
			for i := 0; wait.Sleep(ctx, 2*time.Second+rand.N(time.Second)) == nil; i++ {
				start := time.Now()
				err := do(p.t.Context(), c, fmt.Sprint(who, "-", i))
				if took := time.Since(start); err != nil || took > promisedWait {
					p.t.Errorf("%s, client %s, at %s: took %v and returned %v", what, who, start.Format(time.TimeOnly), took, err)
				}
			}
		})
	}
}

// expectNamed checks that readiness, status and the metric behind the alert name the fault, and that
// the sick node leads nothing.
func (p *patient) expectNamed(ill illness) {
	ctx, witness := p.t.Context(), p.client(p.others[1])
	ends := []string{p.sick.Name, ""}
	if ill.ofLink {
		ends[1] = p.others[0].Name
		slices.Sort(ends)
	}
	status, err := witness.Cluster(ctx)
	must(p.t, err)
	if f := status.Faults; len(f) != 1 || f[0].Node != ends[0] || f[0].Peer != ends[1] {
		p.t.Fatalf("status has the faults %+v, want one at %q", f, ends)
	}
	for _, at := range status.Partitions {
		if slices.Contains(ends, strings.Split(at.Leader, "#")[0]) {
			p.t.Errorf("partition %d is led by %q, want another node", at.ID, at.Leader)
		}
	}
	if health, err := witness.HealthReport(ctx, 0); err != nil || health.Faults != status.Faults[0].Message {
		p.t.Errorf("a well node's readiness is %+v, %v; want it to name the fault", health, err)
	}
	if err := p.sick.Store().Ready(); (err == nil) != ill.ofLink {
		p.t.Errorf("the sick node's readiness is %v, want ready: %t", err, ill.ofLink)
	}
	page, err := witness.Metrics(ctx)
	must(p.t, err)
	defer page.Close()
	metrics, err := io.ReadAll(page)
	if want := fmt.Sprintf("bucketdb_fault{node=%q,peer=%q} 1", ends[0], ends[1]); err != nil || !bytes.Contains(metrics, []byte(want)) {
		p.t.Errorf("want the metric %s: %v", want, err)
	}
}

func (p *patient) awaitRecovery() {
	p.awaitPlannedLeaders()
	for _, n := range p.Nodes {
		simcluster.Eventually(p.t, n.Name+" to see no fault", func() error {
			if faults := n.Store().Faults(); len(faults) > 0 {
				return fmt.Errorf("%v", faults)
			}
			return n.Store().Ready()
		})
	}
}

// Whatever is wrong with one node of three, the others serve within 10 s and keep doing so, a
// client of all nodes sees no error, and the cluster names the fault until it has ended.
func TestOneSickNodeStopsNobody(t *testing.T) {
	need.Long(t)
	for _, ill := range illnesses {
		t.Run(ill.name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				p := newPatient(t, 3)
				working, stop := context.WithCancel(t.Context())
				var clients sync.WaitGroup
				defer clients.Wait()
				defer stop()
				serving := p.others
				if ill.ofLink {
					serving = p.Nodes
				}
				for _, n := range serving {
					p.keepBusy(working, &clients, n.Name, p.client(n))
				}
				roaming := p.client(append([]*simcluster.Node{p.sick}, p.others...)...)
				p.keepBusy(working, &clients, "all", roaming)

				time.Sleep(3 * time.Second)
				t.Logf("%s falls ill at %s", p.sick.Name, time.Now().Format(time.TimeOnly))
				cure := sync.OnceFunc(ill.strike(t, p.sick, p.others))
				defer cure()
				time.Sleep(sickTime - 5*time.Second)
				p.expectNamed(ill)
				if !ill.ofLink && strings.HasSuffix(roaming.Endpoint(), p.sick.API) {
					t.Error("the client of all nodes stays with the sick one")
				}
				cure()
				time.Sleep(promisedWait)
				stop()
				clients.Wait()
				p.awaitRecovery()
			})
		})
	}
}

// A node that starts needs the control leader to register, and the others need it as a witness against that
// leader.
func TestNodeStartsBesideASickControlLeader(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		p := newPatient(t, 3)
		restarted := p.others[0]
		restarted.Kill()
		for _, other := range p.others {
			sim.Net(t).Firewall(other.Host, p.sick.Host)
		}
		defer sim.Net(t).Heal()
		start := time.Now()
		restarted.Start()
		must(t, restarted.AwaitStart())
		must(t, p.client(restarted).AddUser(t.Context(), "ana"))
		if took := time.Since(start); took > 2*promisedWait {
			t.Errorf("the node served after %v", took)
		}
	})
}

// Two of four witnesses make no node faulty, but they may be all the followers that a leader has.
func TestLeaderThatItsFollowersCannotCallGivesWay(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		p := newPatient(t, 5)
		planned := p.awaitPlannedLeaders()[1].Planned
		named := func(name string) *simcluster.Node {
			return p.Nodes[slices.IndexFunc(p.Nodes, func(n *simcluster.Node) bool { return n.Name == name })]
		}
		working, stop := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		defer clients.Wait()
		defer stop()
		for _, follower := range planned[1:] {
			p.keepBusy(working, &clients, follower, p.client(named(follower)))
			sim.Net(t).Firewall(named(follower).Host, named(planned[0]).Host)
		}
		defer sim.Net(t).Heal()
		time.Sleep(sickTime)
	})
}
