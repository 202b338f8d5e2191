package simulate

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var (
	scaleNodes = flag.Int("nodes", 0, "count the work in a flat bucket on this `NUMBER` of nodes with 64 partitions")
	scaleRuns  = flag.String("runs", "in turn,random,ascending", "count these `RUNS` of it; all but the first follow hints")
)

// work is what one node does: the entries that it applies, and its messages and bytes.
type work [3]float64

// flatBucket sends requests through its clients in turn, one at a time.
type flatBucket struct {
	t       *testing.T
	cluster *simcluster.Cluster
	clients []*api.Client
}

func (b *flatBucket) totals() (all []work) {
	for _, n := range b.cluster.Nodes {
		status, err := n.Store().Status(b.t.Context())
		must(b.t, err)
		applied, traffic := uint64(0), n.Host.Traffic()
		for _, p := range status.Partitions {
			applied += p.Applied
		}
		all = append(all, work{float64(applied), float64(traffic.Messages), float64(traffic.Bytes)})
	}
	return all
}

func (b *flatBucket) replicasOf(id object.PartitionID) (nodes []string) {
	state, err := b.cluster.Nodes[0].Store().Control(b.t.Context())
	must(b.t, err)
	for _, r := range state.Replicas(id) {
		nodes = append(nodes, string(r.ID.Node))
	}
	return nodes
}

func (b *flatBucket) send(keys []string, request func(c *api.Client, key string) error) {
	for i, key := range keys {
		must(b.t, request(b.clients[i%len(b.clients)], key))
	}
}

// measure returns the mean and the highest work of a node for each request, above that of an idle one.
func (b *flatBucket) measure(keys []string, request func(c *api.Client, key string) error) (mean, most work) {
	const afterwards = 4 * time.Second // for commits to reach the followers, and garbage to be reclaimed
	began, before := time.Now(), b.totals()
	b.send(keys, request)
	time.Sleep(afterwards)
	took, after := time.Since(began), b.totals()
	time.Sleep(took)
	for i, idle := range b.totals() {
		for kind := range mean {
			each := max(0, 2*after[i][kind]-before[i][kind]-idle[kind]) / float64(len(keys))
			mean[kind], most[kind] = mean[kind]+each/float64(len(after)), max(most[kind], each)
		}
	}
	return mean, most
}

// TestFlatBucketSpreadsItsWork has the figures of docs/reference/performance.md in its log.
func TestFlatBucketSpreadsItsWork(t *testing.T) {
	nodes, partitions, requests := *scaleNodes, 64, max(60**scaleNodes, 900)
	if nodes == 0 {
		nodes, partitions, requests = 6, 12, 300
	}
	const large = 128
	sim.RunSerial(t, func(t *testing.T) {
		ctx, body := t.Context(), make([]byte, 4<<10)
		b := &flatBucket{t: t, cluster: simcluster.Start(t, simcluster.Options{Nodes: nodes, LargeDirectory: large,
			Configure: func(c *replication.Config) { c.Partitions = partitions }})}
		for _, n := range b.cluster.Nodes {
			b.clients = append(b.clients, b.cluster.Client(sim.Net(t).Local, api.ClientOptions{}, n))
		}
		_, err := b.clients[0].MakeBucket(ctx, api.NewBucket{Name: "flat"})
		must(t, err)
		stored := map[object.PartitionID]int{}
		put := func(c *api.Client, key string) error {
			o, err := c.Put(ctx, "flat", key, bytes.NewReader(body), api.PutOptions{})
			stored[object.InodeID(o.Inode).Partition()]++
			return err
		}
		get := func(c *api.Client, key string) error {
			r, err := c.Get(ctx, "flat", key, api.GetOptions{})
			if err == nil {
				_, err = io.Copy(io.Discard, r)
				r.Close()
			}
			return err
		}
		remove := func(c *api.Client, key string) error { return c.Delete(ctx, "flat", key, api.Conditions{}) }
		rng, next := rand.New(rand.NewPCG(43, 0)), 0
		keys := func(count int, ascending bool) (list []string) {
			for range count {
				if next++; ascending {
					list = append(list, fmt.Sprintf("%016d", next))
				} else {
					list = append(list, fmt.Sprintf("%016x", rng.Uint64()))
				}
			}
			return list
		}
		b.send(keys(large, false), put)
		time.Sleep(30 * time.Second) // for the split, and for the leaders to come to rest
		early, warm := maps.Clone(stored), keys(requests/4, false)
		b.send(warm, put)
		b.send(warm, get)
		time.Sleep(4 * time.Second)

		for order := range strings.SplitSeq(*scaleRuns, ",") {
			if order != "in turn" && len(b.clients) > 1 { // a client of all nodes follows their hints
				b.clients = []*api.Client{b.cluster.Client(sim.Net(t).Local, api.ClientOptions{})}
				b.send(warm, get)
			}
			list := keys(requests, order == "ascending")
			for _, op := range []struct {
				name    string
				request func(*api.Client, string) error
			}{{"PUT", put}, {"GET", get}, {"DELETE", remove}} {
				mean, most := b.measure(list, op.request)
				t.Logf("%d nodes, %-9s %-6s mean (busiest / mean): %.3f entries (%.2f), %.2f messages (%.2f), %.0f bytes (%.2f)", nodes, order, op.name,
					mean[0], most[0]/max(mean[0], 1e-3), mean[1], most[1]/mean[1], mean[2], most[2]/mean[2])
				countsMessages := op.name != "GET" || order == "in turn" // the others are few beside the heartbeats
				if countsMessages && most[1] > 1.5*mean[1] || op.name != "GET" && most[0] > 1.5*mean[0] || op.name != "DELETE" && most[2] > 1.5*mean[2] {
					t.Errorf("%s of %s keys: the busiest node does %v, and the mean is %v", op.name, order, most, mean)
				}
				// Besides the object, the leader sends and receives about a kilobyte of headers.
				if share := float64(len(body)+1024) / float64(nodes); op.name == "GET" && order != "in turn" && mean[2] > 1.2*share {
					t.Errorf("GET of %s keys: the nodes relay, and have a mean of %.0f bytes", order, mean[2])
				}
				// Three replicas apply a change, however many nodes there are.
				if share := 3 / float64(nodes); mean[0] > 1.5*share {
					t.Errorf("%s of %s keys: the mean of %v does not fall in proportion to the nodes", op.name, order, mean)
				}
			}
		}
		b.logStorage(early, stored)
	})
}

// logStorage scales the files by partition to a million, of which 32,768 are stored before the split.
func (b *flatBucket) logStorage(early, all map[object.PartitionID]int) {
	const files, beforeSplit = 1_000_000, 1 << 15
	sum := func(counts map[object.PartitionID]int) (total float64) {
		for _, count := range counts {
			total += float64(count)
		}
		return total
	}
	byNode, total := map[string]float64{}, 0.0
	for id, count := range all {
		share := float64(early[id])/sum(early)*beforeSplit + float64(count-early[id])/(sum(all)-sum(early))*(files-beforeSplit)
		for _, node := range b.replicasOf(id) {
			byNode[node], total = byNode[node]+share, total+share
		}
	}
	ratio := slices.Max(slices.Collect(maps.Values(byNode))) / (total / float64(len(b.cluster.Nodes)))
	if b.t.Logf("the fullest node would store %.2f times the mean", ratio); ratio > 1.5 {
		b.t.Fail()
	}
}
