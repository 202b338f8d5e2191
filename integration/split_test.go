package integration

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// splitFrom is the number of names from which a directory is split.
const splitFrom = 1 << 15

// flatBucket sends requests for keys without a slash through its clients in turn, at first one for each node.
type flatBucket struct {
	t        testing.TB
	cluster  *harness.Cluster
	clients  []*api.Client
	body     []byte
	inFlight int
}

func newFlatBucket(t testing.TB, c *harness.Cluster) *flatBucket {
	f := &flatBucket{t: t, cluster: c, inFlight: 16}
	for _, n := range c.Nodes {
		f.clients = append(f.clients, client(t, n, api.ClientOptions{}))
	}
	_, err := f.clients[0].CreateBucket(t.Context(), mountLoadBucket, "")
	check(t, err)
	return f
}

func flatKeys(prefix string, count int, ascending bool) (keys []string) {
	for i := range uint64(count) {
		if !ascending {
			i = rand.Uint64()
		}
		keys = append(keys, fmt.Sprintf("%s%016x", prefix, i))
	}
	return keys
}

// send makes a request for each key, and returns the longest time that one took.
func (f *flatBucket) send(keys []string, request func(c *api.Client, key string) error) (slowest time.Duration) {
	var mu sync.Mutex // guards slowest
	var g errgroup.Group
	g.SetLimit(f.inFlight)
	for i, key := range keys {
		g.Go(func() error {
			began := time.Now()
			err := request(f.clients[i%len(f.clients)], key)
			mu.Lock()
			defer mu.Unlock()
			slowest = max(slowest, time.Since(began))
			return err
		})
	}
	check(f.t, g.Wait())
	return slowest
}

func (f *flatBucket) put(c *api.Client, key string) error {
	_, err := c.Put(f.t.Context(), mountLoadBucket, key, bytes.NewReader(f.body), api.PutOptions{})
	return err
}

func (f *flatBucket) get(c *api.Client, key string) error {
	r, err := c.Get(f.t.Context(), mountLoadBucket, key, api.GetOptions{})
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.Copy(io.Discard, r)
	return err
}

func (f *flatBucket) remove(c *api.Client, key string) error {
	return c.Delete(f.t.Context(), mountLoadBucket, key, api.Conditions{})
}

// isSplit reports whether new objects whose keys sort last go to several partitions.
func (f *flatBucket) isSplit() bool {
	partitions := map[object.PartitionID]bool{}
	for _, key := range flatKeys("~", 16, true) {
		o, err := f.clients[0].Put(f.t.Context(), mountLoadBucket, key, bytes.NewReader(nil), api.PutOptions{})
		check(f.t, err)
		check(f.t, f.remove(f.clients[0], key))
		partitions[object.InodeID(o.Inode).Partition()] = true
	}
	return len(partitions) > 1
}

// cpu returns the processor time that each node spends during a call, in µs, and the time of the call.
func (f *flatBucket) cpu(call func()) (spent []float64, took time.Duration) {
	spent = make([]float64, len(f.cluster.Nodes))
	add := func(sign float64) {
		for i, n := range f.cluster.Nodes {
			total, err := n.CPUTime()
			check(f.t, err)
			spent[i] += sign * float64(total.Microseconds())
		}
	}
	began := time.Now()
	add(-1)
	call()
	add(1)
	return spent, time.Since(began)
}

// fill is createInLogs for the bucket's root.
func (f *flatBucket) fill(keys []string) {
	ctx := api.WithHolder(f.t.Context(), &api.Holder{ID: fmt.Sprintf("%032x", rand.Uint64())})
	b, err := f.clients[0].Bucket(ctx, mountLoadBucket)
	check(f.t, err)
	createInLogs(ctx, f.t, f.clients[0], object.InodeID(b.Root), keys)
}

// sendLog applies steps for the holder of ctx, in as many requests as that takes. It returns the last run.
func sendLog(ctx context.Context, t testing.TB, c *api.Client, steps ...api.Step) (last api.LogRun) {
	tokens := make([]context.Context, len(steps))
	for i := range steps {
		var token *api.Kept
		tokens[i], token = c.Keep(ctx)
		defer token.Done()
		steps[i].Seq = token.Seq()
	}
	for done := 0; done < len(steps); {
		applied, err := c.ApplyLog(tokens[done], api.Log{Steps: steps[done:]})
		check(t, err)
		done, last = done+applied.Steps, applied.Runs[len(applied.Runs)-1]
	}
	return last
}

// createInLogs creates empty files as a mount does, whose holder ctx has.
func createInLogs(ctx context.Context, t testing.TB, c *api.Client, dir object.InodeID, names []string) {
	for some := range slices.Chunk(names, object.MaxBirths-1) {
		reserved := sendLog(ctx, t, c, api.Step{Op: api.StepReserve, Dir: api.ID(dir)})
		var steps []api.Step
		for i, name := range some {
			steps = append(steps, api.Step{Op: api.StepCreate, Dir: api.ID(dir), Name: api.Name(name), Node: regularFile(),
				Inode: api.ID(object.NewInodeID(reserved.Partition, reserved.Index, uint8(1+i)))})
		}
		sendLog(ctx, t, c, steps...)
	}
}

// measuredBucket sums the processor time of its nodes, above that of idle ones.
type measuredBucket struct {
	*flatBucket
	direct, hinted []*api.Client
	idle           []float64 // µs a second
	rows           []string
	spent          map[string][]float64
}

const unsplit, flatRounds = 1000, 2

// startSplitBucket returns a bucket with keys from before and after its split, and a directory of unsplit names.
func startSplitBucket(b *testing.B, nodes int) *measuredBucket {
	c := newCluster(b, harness.ClusterOptions{Nodes: nodes, Args: []string{"-partitions", "64"}})
	var ids []string
	for _, n := range c.Nodes {
		ids = append(ids, n.ID)
	}
	check(b, c.Balanced(b.Context(), c.Nodes[0], ids, settleTime))
	hinted, err := c.Client(0, api.ClientOptions{})
	check(b, err)
	b.Cleanup(hinted.Close)
	f := newFlatBucket(b, c)
	f.send(flatKeys("dir/", unsplit, false), f.put)
	slowest := f.send(flatKeys("early", 4*unsplit, false), f.put)
	for !f.isSplit() {
		f.fill(flatKeys("filler", splitFrom/4, false))
		slowest = max(slowest, f.send(flatKeys("meanwhile", unsplit/2, false), f.put))
	}
	fmt.Printf("%d nodes: the slowest PUT up to the end of the split took %v\n", nodes, slowest)
	m := &measuredBucket{flatBucket: f, direct: f.clients, hinted: []*api.Client{hinted}, spent: map[string][]float64{}}
	f.clients = m.hinted
	f.send(flatKeys("late", unsplit+1, false), f.put)
	return m
}

// measure adds one round of so many requests to a row.
func (m *measuredBucket) measure(row string, count int, call func()) {
	if m.spent[row] == nil {
		m.rows, m.spent[row] = append(m.rows, row), make([]float64, len(m.idle))
	}
	spent, took := m.cpu(call)
	for i := range spent {
		m.spent[row][i] += (spent[i] - m.idle[i]*took.Seconds()) / float64(flatRounds*count)
	}
}

// BenchmarkFlatBucket logs the CPU time of real processes. Use -benchtime 1x. The
// clusters take turns, because a machine's speed varies.
func BenchmarkFlatBucket(b *testing.B) {
	buckets := []*measuredBucket{startSplitBucket(b, 3), startSplitBucket(b, 9)}
	time.Sleep(2 * time.Second) // for the work that follows a split
	for _, m := range buckets {
		const idleTime = 3
		m.idle, _ = m.cpu(func() { time.Sleep(idleTime * time.Second) })
		for i := range m.idle {
			m.idle[i] /= idleTime
		}
	}
	for range flatRounds {
		for _, work := range []func(*measuredBucket){
			func(m *measuredBucket) { m.objects("in turn", m.direct, 16, false) },
			func(m *measuredBucket) { m.objects("hinted", m.hinted, 16, false) },
			func(m *measuredBucket) { m.objects("hinted, ascending, loaded", m.hinted, 16*len(m.direct)/3, true) },
			(*measuredBucket).listAndRename,
		} {
			for _, m := range buckets {
				work(m)
			}
		}
	}
	for _, row := range buckets[0].rows {
		for _, m := range buckets {
			sum := 0.0
			for _, spent := range m.spent[row] {
				sum += spent
			}
			fmt.Printf("%d nodes, %-34s CPU above idle: mean %.1f µs, busiest %.1f µs, all %.1f µs\n",
				len(m.idle), row, sum/float64(len(m.idle)), slices.Max(m.spent[row]), sum)
		}
	}
}

func (m *measuredBucket) objects(how string, clients []*api.Client, inFlight int, ascending bool) {
	const requests = 720
	m.clients, m.inFlight, m.body = clients, inFlight, make([]byte, 4<<10)
	keys := flatKeys("", requests, ascending)
	m.measure("PUT, "+how, requests, func() { m.send(keys, m.put) })
	m.measure("GET, "+how, 3*requests, func() { m.send(slices.Repeat(keys, 3), m.get) })
	m.measure("DELETE, "+how, requests, func() { m.send(keys, m.remove) })
}

func (m *measuredBucket) listAndRename() {
	const pages, saves = 9, 18
	for _, prefix := range []string{"dir/", "early", "late"} {
		m.measure("listed key of "+prefix, pages*unsplit, func() {
			for i := range pages {
				_, err := m.direct[i%len(m.direct)].List(m.t.Context(), mountLoadBucket, api.ListOptions{Prefix: prefix, Limit: unsplit})
				check(m.t, err)
			}
		})
	}
	for _, prefix := range []string{"dir/", "late"} {
		m.measure("PUT and rename in "+prefix, saves, func() {
			for i := range saves {
				c, temporary := m.direct[i%len(m.direct)], fmt.Sprint(prefix, i, ".tmp")
				check(m.t, m.put(c, temporary))
				check(m.t, c.RenameObject(m.t.Context(), mountLoadBucket, temporary, api.Target{Key: api.Name(prefix + "saved")}))
			}
		})
	}
}
