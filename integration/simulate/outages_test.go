package simulate

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// putRandom stores an object in the bucket box, and returns its content.
func putRandom(t *testing.T, client *api.Client, key string, seed, size int) []byte {
	t.Helper()
	body := make([]byte, size)
	_, _ = testrand.Reader(uint64(seed)).Read(body) // it cannot fail
	_, err := client.Put(t.Context(), "box", key, bytes.NewReader(body), api.PutOptions{})
	must(t, err)
	return body
}

func wantBodies(t *testing.T, client *api.Client, bodies map[string][]byte) {
	t.Helper()
	for key, want := range bodies {
		r, err := client.Get(t.Context(), "box", key, api.GetOptions{})
		must(t, err)
		got, err := io.ReadAll(r)
		r.Close()
		if err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%s: read %d bytes that differ from its %d: %v", key, len(got), len(want), err)
		}
	}
}

// awaitChunks waits until every node stores exactly that many chunks or shards.
func awaitChunks(t *testing.T, c *simcluster.Cluster, want int) {
	t.Helper()
	for _, n := range c.Nodes {
		simcluster.Eventually(t, n.Name+" has its chunks", func() error {
			got, err := n.Chunks()
			if err == nil && got != want {
				err = fmt.Errorf("it has %d, want %d", got, want)
			}
			return err
		})
	}
}

// Six nodes store a bucket as 4+2, and partitions five times. Without any two, the others read
// everything and refuse what they cannot store. Both come back, and read everything too.
func TestAnyTwoKilled(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		const chunkSize = 2 << 20
		stripes := need.Size(1, 8) // of each object; the last is about half full
		c := simcluster.Start(t, simcluster.Options{Nodes: 6, Configure: func(c *replication.Config) {
			c.ReplicationFactor, c.Partitions, c.ChunkSize = 5, 3, chunkSize
		}})
		at := func(n *simcluster.Node) *api.Client { return c.Client(sim.Net(t).Local, api.ClientOptions{}, n) }
		first := at(c.Nodes[0])
		simcluster.Eventually(t, "six nodes take data", func() error {
			_, err := first.MakeBucket(t.Context(), api.NewBucket{Name: "box", Storage: &api.Storage{Type: "rs", Data: 4, Parity: 2}})
			if err != nil && !strings.Contains(err.Error(), "the cluster has ") {
				t.Fatal(err)
			}
			return err
		})
		bodies := map[string][]byte{}
		for i := range 12 {
			key := fmt.Sprintf("dir%d/%d", i%4, i)
			bodies[key] = putRandom(t, at(c.Nodes[i%6]), key, i, stripes*chunkSize-chunkSize/2+i*1000)
		}
		awaitChunks(t, c, stripes*len(bodies))

		var pairs [][]*simcluster.Node
		for i, a := range c.Nodes {
			for _, b := range c.Nodes[:i] {
				pairs = append(pairs, []*simcluster.Node{b, a})
			}
		}
		testrand.New(t).Shuffle(len(pairs), func(i, j int) { pairs[i], pairs[j] = pairs[j], pairs[i] })
		for _, pair := range pairs[:need.Size(1, len(pairs))] {
			t.Logf("%s and %s are killed", pair[0].Name, pair[1].Name)
			pair[0].Kill()
			pair[1].Kill()
			left := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *simcluster.Node) bool { return !n.Running() })
			for _, n := range left {
				wantBodies(t, at(n), bodies)
			}
			// A write needs five shards, and four nodes are left.
			once := c.Client(sim.Net(t).Local, api.ClientOptions{Retries: -1}, left[0])
			_, err := once.Put(t.Context(), "box", "more", bytes.NewReader(make([]byte, 1<<20)), api.PutOptions{})
			if !object.IsKind(err, object.KindUnavailable) {
				t.Errorf("a write that four nodes cannot store: %v", err)
			}
			pair[0].Start()
			pair[1].Start()
			for _, n := range pair {
				must(t, n.AwaitStart())
				wantBodies(t, at(n), bodies)
			}
		}
	})
}

// A node hangs while objects are written, for longer than the writers retry. The cluster reports the
// missing copies all that time, and the node fetches them when it is back, without any restart.
func TestAwayNodeCatchesUp(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		c := simcluster.Start(t, simcluster.Options{Nodes: 3, Configure: func(c *replication.Config) { c.ChunkSize = 1 << 20 }})
		client := c.Client(sim.Net(t).Local, api.ClientOptions{})
		_, err := client.CreateBucket(t.Context(), "box", "")
		must(t, err)
		away, objects := c.Nodes[2], need.Size(20, 500)
		away.Host.Pause()
		for i := range objects {
			putRandom(t, client, fmt.Sprint(i), i, 300<<10)
		}
		reported := func() error {
			s, err := client.Cluster(t.Context())
			if err == nil && s.Progress.ReportsToGo < int64(objects) {
				err = fmt.Errorf("only %d of %d missing copies are reported", s.Progress.ReportsToGo, objects)
			}
			return err
		}
		simcluster.Eventually(t, "the missing copies are reported", reported)
		for end := time.Now().Add(4 * time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
			must(t, reported())
		}
		away.Host.Resume()
		awaitChunks(t, c, objects)
		simcluster.Eventually(t, "no copy is reported missing", func() error {
			s, err := client.Cluster(t.Context())
			if missing := s.Progress.ReportsToGo + s.Progress.ShortChunks; err == nil && missing > 0 {
				err = fmt.Errorf("%d are", missing)
			}
			return err
		})
	})
}
