package integration

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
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

// TestReleasedDirectoryIsSplitUnderReleasedMounts upgrades a cluster with a large directory, in which
// mounts of the release keep creating and renaming files while it is split.
func TestReleasedDirectoryIsSplitUnderReleasedMounts(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	oldBinary := releasedBinary(t, released.Second)
	c := newCluster(t, harness.ClusterOptions{Nodes: 3, Binary: oldBinary})
	f, keys := newFlatBucket(t, c), flatKeys("", splitFrom, false)
	f.send(keys, f.put)
	upgrade := func(n *harness.Node) {
		check(t, n.Stop())
		n.Binary = bin(t)
		check(t, n.Start(t.Context()))
		check(t, c.Settled(t.Context(), n, 3, settleTime))
	}
	upgrade(c.Nodes[0])
	upgrade(c.Nodes[1])
	// Each load creates its files in the large directory, and renames them out of it.
	mounts := []*mountLoad{
		startMountLoad(t, "old", mountWithBinary(t, oldBinary, c.Endpoints(0), mountLoadBucket)),
		startMountLoad(t, "old-writeback", mountWithBinary(t, oldBinary, c.Endpoints(1), mountLoadBucket, "--writeback")),
	}
	awaitProgress(t, mounts)
	upgrade(c.Nodes[2]) // no split begins before this
	eventually(t, "the split", f.isSplit)
	awaitProgress(t, mounts)
	for i, m := range mounts {
		m.verifyVisibleTo(t, mounts[i^1])
	}
	for _, m := range mounts {
		m.stop()
		m.verifyStored(t, c.Nodes[2])
	}

	keys = slices.Sorted(slices.Values(append(keys, "old", "old-writeback")))
	for i, m := range mounts {
		entries, err := os.ReadDir(m.root)
		check(t, err)
		if !slices.EqualFunc(entries, keys, func(e os.DirEntry, key string) bool { return e.Name() == key }) {
			t.Fatalf("the %s mount lists %d names, want %d", m.name, len(entries), len(keys))
		}
		sh(t, m.root, `echo new > "$1" && mv "$1" moved && ln moved linked && mkdir made && mv made other && rmdir other && rm moved && mv linked "$1"`, keys[i])
		wantFileBytes(t, filepath.Join(m.root, keys[i]), []byte("new\n"))
		eventually(t, "the mount's changes", func() bool {
			o, err := f.clients[2].Head(t.Context(), mountLoadBucket, keys[i], api.Conditions{})
			return err == nil && o.Size == 4
		})
	}
	verifyInvariants(t, c.Nodes)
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

// BenchmarkFlatBucket logs the figures of real processes in docs/performance.md. Use -benchtime 1x.
func BenchmarkFlatBucket(b *testing.B) {
	for _, nodes := range []int{3, 9} {
		b.Run(fmt.Sprint(nodes), func(b *testing.B) { measureFlatBucket(b, nodes) })
	}
}

func measureFlatBucket(b *testing.B, nodes int) {
	const requests, unsplit = 4000, 1000
	c := newCluster(b, harness.ClusterOptions{Nodes: nodes, Args: []string{"-partitions", "64"}})
	var ids []string
	for _, n := range c.Nodes {
		ids = append(ids, n.ID)
	}
	check(b, c.Balanced(b.Context(), c.Nodes[0], ids, settleTime))
	f := newFlatBucket(b, c)
	f.send(flatKeys("dir/", unsplit, false), f.put)
	idle, idleTime := f.cpu(func() { time.Sleep(3 * time.Second) })
	report := func(what string, count int, call func()) {
		spent, took := f.cpu(call)
		sum := 0.0
		for i := range spent {
			spent[i] = (spent[i] - idle[i]*took.Seconds()/idleTime.Seconds()) / float64(count)
			sum += spent[i]
		}
		fmt.Printf("%d nodes, %-26s CPU above idle: mean %.1f µs, busiest %.1f µs, all %.1f µs; elapsed %.1f µs\n",
			nodes, what, sum/float64(nodes), slices.Max(spent), sum, float64(took.Microseconds())/float64(count))
	}
	const belowBusy = 4000
	f.body = make([]byte, 4<<10)
	report("PUT, not split", belowBusy, func() { f.send(flatKeys("other/", belowBusy, false), f.put) })
	f.body = nil
	var slowest time.Duration
	for !f.isSplit() {
		slowest = max(slowest, f.send(flatKeys("early", unsplit, false), f.put))
	}
	fmt.Printf("%d nodes: the slowest PUT up to the end of the split took %v\n", nodes, slowest)
	f.send(flatKeys("late", 2*unsplit, false), f.put)
	f.body = make([]byte, 4<<10)
	direct := f.clients
	hinted, err := c.Client(0, api.ClientOptions{})
	check(b, err)
	defer hinted.Close()
	for _, order := range []string{"in turn", "hinted", "ascending"} {
		if order == "hinted" {
			f.clients = []*api.Client{hinted}
			f.send(flatKeys("warm", unsplit/2, false), f.put)
		}
		keys := flatKeys("", requests, order == "ascending")
		report("PUT, "+order, requests, func() { f.send(keys, f.put) })
		report("GET, "+order, 2*requests, func() { f.send(slices.Repeat(keys, 2), f.get) })
		report("DELETE, "+order, requests, func() { f.send(keys, f.remove) })
	}
	f.clients = direct
	for _, prefix := range []string{"dir/", "early", "late"} {
		const pages = 63
		report("listed key of "+prefix, pages*unsplit, func() {
			for i := range pages {
				_, err := f.clients[i%nodes].List(b.Context(), mountLoadBucket, api.ListOptions{Prefix: prefix, Limit: unsplit})
				check(b, err)
			}
		})
	}
	for _, prefix := range []string{"dir/", "late"} {
		const saves = 270
		report("PUT and rename in "+prefix, saves, func() {
			for i := range saves {
				c, temporary := f.clients[i%nodes], fmt.Sprint(prefix, i, ".tmp")
				check(b, f.put(c, temporary))
				check(b, c.RenameObject(b.Context(), mountLoadBucket, temporary, api.Target{Key: api.Name(prefix + "saved")}))
			}
		})
	}
}
