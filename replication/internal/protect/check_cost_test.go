package protect_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// checkCost is what the nodes have done so far, as far as a check adds to it.
type checkCost struct{ lists, probes, reads int }

func costOf(nodes []*Node, disks []*vfs.Faulty) (c checkCost) {
	for i, n := range nodes {
		c.lists += int(n.Parts.Checker.Lists.Load())
		c.probes += int(n.Parts.Checker.Probes.Load())
		c.reads += disks[i].Count(chunk.OpRead) + disks[i].Count(vfs.ReadOp(chunk.OpRead)) + disks[i].Count(chunk.OpStat)
	}
	return c
}

func TestCheckCostsNoRequestOrReadForEachShard(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var disks []*vfs.Faulty
		nodes := Members(t, 3, func(i int, cfg *Config) {
			disks = append(disks, vfs.NewFaulty(cfg.FS))
			cfg.FS, cfg.Partitions, cfg.Env.ChunkGroups, cfg.ChunkSize = disks[i], 1, 16, 64<<10
		})
		AwaitPlacement(t, nodes[0], 3, nodes...)
		BucketWithScheme(t, nodes[0], "box", MustScheme(t, "rs:2+1"))
		measure := func(page int) (*replication.CheckReport, checkCost) {
			limits, before := WholeCheck, costOf(nodes, disks)
			limits.Page = page
			r, err := nodes[0].Parts.Checker.CheckWithin(t.Context(), limits)
			Must(t, err)
			after := costOf(nodes, disks)
			return r, checkCost{after.lists - before.lists, after.probes - before.probes, after.reads - before.reads}
		}
		stored := 0
		for _, chunks := range []int{30, 300} {
			MustPut(t, nodes[0], fmt.Sprint(chunks), RandomBytes(1, (chunks-stored)*64<<10))
			stored = chunks
			WaitFor(t, "all shards", func() bool { return len(CountFiles(t, nodes...)) == 3*chunks })
			for page, pages := range map[int]int{0: 1, 16: chunks/16 + 1} {
				if r, cost := measure(page); r.Chunks != chunks || len(r.Problems) > 0 || cost != (checkCost{lists: 2 * pages}) {
					t.Errorf("%d of %d chunks in pages of %d cost %+v: %v", r.Chunks, chunks, page, cost, r.Problems)
				}
			}
		}
		lost := LiveChunks(t, nodes[0])[100].ID
		Must(t, nodes[2].Parts.Chunks.Delete(t.Context(), lost))
		r, cost := measure(16)
		if len(r.Problems) != 1 || !strings.Contains(r.Problems[0].Text, lost.String()+" is missing at node n3") || cost.probes != 2 {
			t.Errorf("one lost shard cost %+v: %v", cost, r.Problems)
		}
	})
}

// A list may come from an index, which only a look at the directories corrects.
func TestCheckHasEveryNodeReadItsDirectories(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := TwoNodes(t, func(_ int, cfg *Config) { cfg.Partitions, cfg.ChunkSize = 1, 2<<20 }) // too large for packs
		AwaitPlacement(t, nodes[0], 2, nodes...)
		MustPut(t, nodes[0], "file", RandomBytes(1, 2<<20))
		AwaitCopies(t, nodes)
		Must(t, os.Remove(StoredChunks(t, nodes[1].Config.StoragePaths[0])[0].Path))
		r, err := nodes[0].Check(t.Context())
		if err != nil || len(r.Problems) != 1 || !strings.Contains(r.Problems[0].Text, "is missing at node n2") {
			t.Errorf("the check found %+v, %v", r, err)
		}
		if size, _ := nodes[1].Parts.Chunks.Size(); size != 0 {
			t.Errorf("n2 still counts %d bytes", size)
		}
	})
}
