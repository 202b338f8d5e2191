package copies

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
)

func TestLongRangesAreFewDiskReadsWhileMemoryLasts(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := start(t, 4, 3)
		id, data := someID(), someData(2*longRead)
		in, out := c.holders(id, Copies(3))
		ch := c.put(in[0], id, Copies(3), data)
		eventually(t, "all have a copy", func() bool { return in[0].has(ch, 0) && in[1].has(ch, 1) && in[2].has(ch, 2) })
		total := func() (reads int64) {
			for _, n := range in {
				reads += n.local.Stats().Reads
			}
			return reads
		}
		wantReads := func(want int64) {
			t.Helper()
			for _, n := range []*node{in[0], out[0]} {
				before := total()
				if wantRead(t, n, ch, data, 100, len(data)-200); total()-before != want {
					t.Errorf("%s: %d reads of a disk, want %d", n.name, total()-before, want)
				}
			}
		}
		wantReads(2)
		for _, n := range in {
			must(t, n.store.longReads.Acquire(t.Context(), longReadMemory))
		}
		wantReads(2 * longRead / chunk.FrameSize)
	})
}
