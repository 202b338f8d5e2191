package integration

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/chunktest"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const stillBucket = "still"

// still is data that nobody changes: each of its chunks has three copies, all the time.
type still struct {
	t      testing.TB
	sums   map[object.ChunkID][32]byte // of its chunks
	bodies map[string][32]byte         // of its objects, by key
	bytes  int64                       // of one copy of all
	// arrived has the size of every chunk that watch saw at its last node. Some are deleted since.
	arrived map[object.ChunkID]int64
}

// keepStill writes it, and waits until each chunk has its copies.
func keepStill(t testing.TB, c *harness.Cluster) *still {
	t.Helper()
	cl := anywhere(t, c, 0, api.ClientOptions{NoLeaderHints: true}) // a hinted put that is given up leaves a chunk
	rng := testrand.Reader(7)
	_, err := cl.CreateBucket(t.Context(), stillBucket, "")
	check(t, err)
	s := &still{t: t, bodies: map[string][32]byte{}, bytes: need.Size[int64](10<<20, 256<<20)}
	size := need.Size[int64](20<<10, 64<<10) // small, so that chance spreads them evenly
	var g errgroup.Group
	g.SetLimit(8)
	for i := range s.bytes / size {
		body, key := make([]byte, size), fmt.Sprint(i)
		_, _ = rng.Read(body)
		s.bodies[key] = sha256.Sum256(body)
		g.Go(func() error {
			_, err := cl.Put(t.Context(), stillBucket, key, bytes.NewReader(body), api.PutOptions{})
			return err
		})
	}
	check(t, g.Wait())
	written, err := holders(c.Nodes)
	if check(t, err); len(written) > len(s.bodies) {
		t.Logf("%d attempts were given up and have left a chunk", len(written)-len(s.bodies))
		repaired(t, c.Nodes) // the audit at a node's start removes them
	}
	check(t, harness.Poll(t.Context(), settleTime, func() error {
		at, err := holders(c.Nodes)
		if err != nil {
			return err
		}
		if len(at) != len(s.bodies) {
			return fmt.Errorf("there are %d chunks", len(at))
		}
		for name, list := range at {
			if len(list) != 3 {
				return fmt.Errorf("chunk %s has %d copies", name, len(list))
			}
		}
		return nil
	}))
	s.sums, err = chunkSums(c.Nodes[0])
	check(t, err)
	return s
}

// watch looks again and again, until done is called, whether each chunk has three copies at
// least, and compares each new copy once an old one has gone. The nodes are looked at in
// order: who loses chunks stands before who gets them, so that a copy which went after the new
// one was there is never missed.
func (s *still) watch(nodes []*harness.Node) (done func()) {
	s.t.Helper()
	before, err := holders(nodes)
	check(s.t, err)
	ctx, cancel := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	rounds, compared := 0, map[string]bool{}
	s.arrived = map[object.ChunkID]int64{}
	look := func() error {
		stored, at := map[*harness.Node]map[object.ChunkID]chunktest.Chunk{}, map[object.ChunkID][]*harness.Node{}
		for _, n := range nodes {
			list, err := chunktest.List(n.Storage())
			if err != nil {
				return err
			}
			stored[n] = map[object.ChunkID]chunktest.Chunk{}
			for _, c := range list {
				stored[n][c.ID], at[c.ID] = c, append(at[c.ID], n)
			}
		}
		for id, c := range stored[nodes[len(nodes)-1]] {
			s.arrived[id] = c.Size
		}
		for name, sum := range s.sums {
			if len(at[name]) < 3 {
				return fmt.Errorf("only %d nodes have chunk %s", len(at[name]), name)
			}
			gone := slices.ContainsFunc(before[name], func(n *harness.Node) bool { return !slices.Contains(at[name], n) })
			for _, n := range at[name] {
				id := n.ID + "/" + name.String()
				if !gone || compared[id] || slices.Contains(before[name], n) {
					continue
				}
				compared[id] = true
				if b, err := stored[n][name].Read(); err != nil || sha256.Sum256(b) != sum {
					return fmt.Errorf("an old copy of chunk %s is gone, and the new one at %s differs: %w", name, n.ID, err)
				}
			}
		}
		rounds++
		return nil
	}
	wg.Go(func() {
		for ctx.Err() == nil {
			if err := look(); err != nil {
				s.t.Error(err)
				return
			}
			select { // not a wait: the nodes need the disk
			case <-ctx.Done():
			case <-time.After(need.Size(500*time.Millisecond, 50*time.Millisecond)):
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
		if err := look(); err != nil {
			s.t.Error(err)
		}
		s.t.Logf("%d looks at %d chunks, %d new copies compared", rounds, len(s.sums), len(compared))
		if len(compared) == 0 {
			s.t.Error("no chunk was seen to move")
		}
	}
}

// holders are the nodes that have each chunk, in the order of nodes.
func holders(nodes []*harness.Node) (map[object.ChunkID][]*harness.Node, error) {
	at := map[object.ChunkID][]*harness.Node{}
	for _, n := range nodes {
		list, err := chunkSizes(n)
		if err != nil {
			return nil, err
		}
		for name := range list {
			at[name] = append(at[name], n)
		}
	}
	return at, nil
}

// whole reads everything at a node.
func (s *still) whole(n *harness.Node) {
	s.t.Helper()
	c := client(s.t, n, api.ClientOptions{})
	for key, sum := range s.bodies {
		r, err := c.Get(s.t.Context(), stillBucket, key, api.GetOptions{})
		check(s.t, err)
		h := sha256.New()
		_, err = io.Copy(h, r)
		if err = errors.Join(err, r.Close()); err != nil || !bytes.Equal(h.Sum(nil), sum[:]) {
			s.t.Errorf("%s at %s differs: %v", key, n.ID, err)
		}
	}
}

// chunkSizes are the sizes of a node's chunks.
func chunkSizes(n *harness.Node) (map[object.ChunkID]int64, error) {
	sizes := map[object.ChunkID]int64{}
	list, err := chunktest.List(n.Storage())
	for _, c := range list {
		sizes[c.ID] = c.Size
	}
	return sizes, err
}

// share judges what moved when a node joined, by what that takes at the least: the newcomer's
// share of three copies of all that lies still, and what it got of the load. That includes the
// chunks that were overwritten and collected after they had moved.
func (s *still) share(n *harness.Node, nodes int, moved int64) {
	s.t.Helper()
	chunks, err := chunkSizes(n)
	check(s.t, err)
	maps.Copy(s.arrived, chunks)
	var mine, load int64
	for name, size := range s.arrived {
		if _, ok := s.sums[name]; ok {
			mine += chunks[name]
		} else {
			load += size
		}
	}
	fair := 3 * float64(s.bytes) / float64(nodes)
	s.t.Logf("%s: %d bytes moved; it has %d of what lies still, where %.0f are its share, and %d of the load", n.ID, moved, mine, fair, load)
	if got := float64(mine) / fair; got < 1/1.2 || got > 1.2 {
		s.t.Errorf("%s joined and has %.2f of its share", n.ID, got)
	}
	if least := fair + float64(load); float64(moved) > 1.2*least {
		s.t.Errorf("%s joined: %d bytes moved, %.2f of the least that has to", n.ID, moved, float64(moved)/least)
	}
}

// fetchedBytes is what all nodes have fetched from others since they started. None may have
// started anew in between.
func fetchedBytes(t testing.TB, c *api.Client) (sum int64) {
	t.Helper()
	check(t, harness.Poll(t.Context(), settleTime, func() error {
		list, err := c.ClusterNodes(t.Context())
		if err != nil {
			return err
		}
		sum = 0
		for _, n := range list.Nodes {
			if !n.Reachable {
				return errors.New(n.ID + " does not answer")
			}
			sum += n.Chunks.RepairedBytes
		}
		return nil
	}))
	return sum
}

// even: each node has as many replicas as any other, or one more.
func even(t testing.TB, c *api.Client, nodes int) {
	t.Helper()
	p, err := c.ClusterPartitions(t.Context())
	check(t, err)
	at := map[string]int{}
	for _, x := range p.Partitions[1:] { // the control group is another matter
		for _, r := range x.Replicas {
			at[r.Node]++
		}
	}
	least, most := 1<<30, 0
	for _, n := range at {
		least, most = min(least, n), max(most, n)
	}
	if len(at) != nodes || most-least > 1 {
		t.Errorf("the replicas are not even: %v", at)
	}
}
