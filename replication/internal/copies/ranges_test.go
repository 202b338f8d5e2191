package copies

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// scattered is a list of ranges and the bytes that they must get.
type scattered struct {
	ranges []Range
	want   [][]byte
}

// scatter stores chunks that reader has no part of, and picks ranges that alternate between them.
func (c *cluster) scatter(reader *node, s Scheme) (sc scattered) {
	const chunks, each, size = 4, 25, 200_000
	stored := map[Chunk][]byte{}
	for len(stored) < chunks {
		id, data := someID(), someData(size)
		if in, _ := c.holders(id, s); !slices.Contains(in, reader) {
			stored[c.put(in[0], id, s, data)] = data
		}
	}
	for i := range each {
		for ch, data := range stored {
			off, n := rand.IntN(size-5000), 200+rand.IntN(4800)
			if i == 0 { // across frames and shards
				off, n = chunk.FrameSize-1, 2*chunk.FrameSize
			}
			sc.ranges, sc.want = append(sc.ranges, Range{ch, int64(off), make([]byte, n)}), append(sc.want, data[off:off+n])
		}
	}
	return sc
}

// read reads all ranges, and returns the requests that each node received for that.
func (sc scattered) read(t *testing.T, reader *node) (gets, batches []int32) {
	t.Helper()
	for _, r := range sc.ranges {
		clear(r.Dst)
	}
	for _, n := range reader.c.nodes {
		n.gets.Store(0)
		n.batches.Store(0)
	}
	_, err := reader.store.ReadRanges(t.Context(), sc.ranges)
	must(t, err)
	for i, r := range sc.ranges {
		if !bytes.Equal(r.Dst, sc.want[i]) {
			t.Fatalf("range %d has the wrong bytes", i)
		}
	}
	for _, n := range reader.c.nodes {
		gets, batches = append(gets, n.gets.Load()), append(batches, n.batches.Load())
	}
	return gets, batches
}

// firstAsked returns the node that reader asks first for a chunk's first bytes.
func (n *node) firstAsked(t *testing.T, ch Chunk) *node {
	for name := range n.store.partsByNode([]Range{{ch, 0, make([]byte, 1)}}) {
		return n.c.nodes[slices.IndexFunc(n.c.nodes, func(other *node) bool { return other.name == name })]
	}
	t.Fatal("no node is asked")
	return nil
}

func TestRangesTakeOneRequestToEachNode(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := start(t, 5, 3)
		reader := c.nodes[0]
		for _, s := range []Scheme{Copies(3), {2, 1}} {
			sc := c.scatter(reader, s)
			if gets, batches := sc.read(t, reader); slices.Max(batches) != 1 || slices.Max(gets) != 0 {
				t.Fatalf("%v: the nodes received %v batches and %v single reads", s, batches, gets)
			}
		}
	})
}

func TestRangesOutliveTheirNode(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*testing.T, *node, Chunk){
		"dead":               func(_ *testing.T, n *node, _ Chunk) { n.process.Kill() },
		"hung":               func(_ *testing.T, n *node, _ Chunk) { n.host.Pause() },
		"damaged in transit": func(_ *testing.T, n *node, _ Chunk) { n.bend.Store(true) },
		"cut off":            func(_ *testing.T, n *node, _ Chunk) { n.port.CutAfterWriting(150_000) },
		"without the chunk":  func(t *testing.T, n *node, ch Chunk) { must(t, n.local.Delete(t.Context(), ch.ID)) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				c := start(t, 5, 3)
				reader := c.nodes[0]
				lists := []scattered{c.scatter(reader, Copies(3)), c.scatter(reader, Scheme{2, 1})}
				ch := lists[0].ranges[1].Chunk
				fail(t, reader.firstAsked(t, ch), ch)
				for _, sc := range lists {
					sc.read(t, reader)
				}
			})
		})
	}
}

func TestRangesNameTheOneThatIsLost(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := start(t, 4, 3)
		reader := c.nodes[0]
		sc := c.scatter(reader, Copies(3))
		const lost = 2
		for _, n := range c.nodes {
			must(t, n.local.Delete(t.Context(), sc.ranges[lost].Chunk.ID))
		}
		failed, err := c.nodes[1].store.ReadRanges(t.Context(), sc.ranges)
		if wantKind(t, err, object.KindNotFound); failed != lost {
			t.Errorf("range %d failed, want %d", failed, lost)
		}
	})
}

func FuzzParseBatch(f *testing.F) {
	b := encodeBatch([]want{{Chunk{someID(), [32]byte{7}, 100, Scheme{4, 2}}, 3, 7, 9}, {Chunk{someID(), [32]byte{}, 1, Copies(3)}, 0, 0, 1}})
	f.Add(b[:len(b)-4])
	f.Add(make([]byte, batchRecord))
	f.Fuzz(func(t *testing.T, records []byte) {
		body := binary.BigEndian.AppendUint32(slices.Clone(records), sumOf(records))
		if wants, err := parseBatch(body); err == nil && !bytes.Equal(encodeBatch(wants), body) {
			t.Fatalf("%x was read as %+v", body, wants)
		}
		body[0] ^= 1
		if _, err := parseBatch(body); err == nil {
			t.Fatalf("%x was accepted despite its checksum", body)
		}
	})
}
