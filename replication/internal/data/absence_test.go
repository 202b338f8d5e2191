package data_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// largeFarm has nodes that rest between full comparisons as long as large ones, and whose watermarks
// are past some objects.
func largeFarm(t *testing.T, objects int, rest time.Duration) *farm {
	f := newFarm(t, 4, "rs:2+2", func(cfg *Config) { cfg.CompareRest = rest })
	for _, n := range f.nodes {
		_, err := n.Parts.Repair.CompareOnce(t.Context())
		Must(t, err)
	}
	f.fill(t, "old", objects, 20_000)
	f.advance(t)
	return f
}

func (f *farm) advance(t *testing.T) {
	for _, n := range f.nodes {
		Must(t, n.Parts.Repair.AdvanceTask().Run(t.Context()))
	}
}

// compared returns the records that the comparisons of the nodes' present processes have read.
func compared(nodes []*Node) (records int64) {
	for _, n := range nodes {
		records += n.Parts.Repair.Moves.Compared.Load()
	}
	return records
}

func awaitWhole(t *testing.T, f *farm, n *Node) {
	t.Helper()
	want := len(LiveChunks(t, f.nodes[0]))
	untilChunks(t, n, "all chunks on "+n.NodeID(), func(st replication.ChunkStatus) bool {
		return st.Compared != 0 && st.UnderReplicated == 0 && CountChunks(t, n) == want
	})
}

func TestShortAbsenceComparesOnlyWhatWasMissed(t *testing.T) {
	atTwoSizes(t, func(t *testing.T, objects int) {
		const missed = 3
		f := largeFarm(t, 2*objects, time.Hour)
		Must(t, f.nodes[3].Close())
		f.put(t, "new", missed, 20_000)
		before := compared(f.nodes[:3])
		f.nodes[3] = OpenMember(t, f.nodes[3].Config)
		awaitWhole(t, f, f.nodes[3])
		f.settle(t)
		time.Sleep(time.Minute) // nothing that follows a start may compare the rest
		got := compared(f.nodes) - before
		if t.Logf("%d records compared", got); got > 16*missed { // a few passes on each node
			t.Errorf("the nodes have compared %d records for %d missed chunks", got, missed)
		}
	})
}

// No node is left that knows what the absent one has missed.
func TestAbsentNodeCatchesUpAfterAllOthersHaveRestarted(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := largeFarm(t, 12, time.Hour)
		Must(t, f.nodes[3].Close())
		f.put(t, "new", 6, 20_000)
		for i, n := range f.nodes[:3] {
			Must(t, n.Close())
			f.nodes[i] = OpenMember(t, n.Config)
		}
		f.nodes[3] = OpenMember(t, f.nodes[3].Config)
		awaitWhole(t, f, f.nodes[3])
	})
}

func TestLossDuringAnAbsenceIsRepaired(t *testing.T) {
	for _, loss := range []string{"disk", "packs", "pack", "record"} {
		SimulateCase(t, loss, func(t *testing.T) {
			rest := time.Hour
			if loss == "record" { // nothing shows that, so it waits for the next full comparison
				rest = 10 * time.Second
			}
			f := largeFarm(t, 24, rest)
			cfg := f.nodes[3].Config
			Must(t, f.nodes[3].Close())
			dir := cfg.StoragePaths[1]
			switch victim := StoredChunks(t, dir)[0]; loss {
			case "disk":
				Must(t, os.RemoveAll(dir))
			case "packs":
				Must(t, os.RemoveAll(filepath.Join(dir, "packs")))
				Must(t, os.RemoveAll(filepath.Join(dir, "index")))
			case "pack":
				Must(t, os.Remove(victim.Path))
			case "record":
				Must(t, victim.Lose())
			}
			f.nodes[3] = OpenMember(t, cfg)
			untilChunks(t, f.nodes[3], "a repair", func(st replication.ChunkStatus) bool { return st.Repaired > 0 })
			awaitWhole(t, f, f.nodes[3])
		})
	}
}

func TestRestoredDiskIsRepaired(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := largeFarm(t, 24, time.Hour)
		cfg := f.nodes[3].Config
		dir, old := cfg.StoragePaths[1], filepath.Join(t.TempDir(), "old")
		Must(t, f.nodes[3].Close())
		Must(t, os.CopyFS(old, os.DirFS(dir)))
		f.nodes[3] = OpenMember(t, cfg)
		f.fill(t, "new", 24, 20_000)
		f.advance(t)
		Must(t, f.nodes[3].Close())
		Must(t, os.RemoveAll(dir))
		Must(t, os.CopyFS(dir, os.DirFS(old)))
		f.nodes[3] = OpenMember(t, cfg)
		awaitWhole(t, f, f.nodes[3])
	})
}

func TestQuarantinedChunksAreRepairedAfterARestart(t *testing.T) {
	for name, saving := range map[string]error{"saved": nil, "full metadata disk": syscall.ENOSPC} {
		SimulateCase(t, name, func(t *testing.T) {
			f := largeFarm(t, 24, time.Hour)
			cfg := f.nodes[3].Config
			Must(t, f.nodes[3].Close())
			disk := vfs.NewFaulty(cfg.FS)
			cfg.FS = disk
			n := OpenMember(t, cfg)
			awaitWhole(t, f, n)
			slowRepairs(t, n)
			disk.Fail(vfs.WriteOp("chunks.progress"), saving)
			for _, c := range LiveChunks(t, n)[:12] {
				Must(t, n.Parts.Chunks.Quarantine(t.Context(), c.ID, os.ErrInvalid))
			}
			Must(t, n.Close())
			disk.Clear()
			f.nodes[3] = OpenMember(t, cfg)
			awaitWhole(t, f, f.nodes[3])
		})
	}
}

// The first start rebuilds the index, and the second finds nothing wrong with it.
func TestLossIsRepairedAfterAFailedStart(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := largeFarm(t, 48, time.Hour)
		cfg := f.nodes[3].Config
		CloseAll(t, f.nodes...)
		Must(t, os.RemoveAll(filepath.Join(cfg.StoragePaths[1], "index")))
		Must(t, StoredChunks(t, cfg.StoragePaths[1])[0].Lose())
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err := Open(ctx, cfg); err == nil {
			t.Fatal("the node has started without a majority")
		}
		var starts sync.WaitGroup
		for i, n := range f.nodes {
			starts.Go(func() { f.nodes[i] = OpenMember(t, n.Config) })
		}
		starts.Wait()
		awaitWhole(t, f, f.nodes[3])
	})
}

// A node's map can lag behind the owner's records, and so lack the placement of a new scheme.
func TestWatermarkPassesNoChunkOfUnknownPlacement(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := largeFarm(t, 12, time.Hour)
		n := f.nodes[3]
		lost := LiveChunks(t, n)[0]
		Must(t, n.Parts.Chunks.Delete(t.Context(), lost.ID))
		placement := &n.Parts.Repair.Placement.ByWidth[lost.Scheme.Width()]
		layout := placement.Swap(nil)
		_, err := n.Parts.Repair.CompareOnce(t.Context())
		Must(t, err)
		placement.Store(layout)

		n.Parts.Repair.Reconsider(false)
		awaitWhole(t, f, n)
	})
}

func TestWatermarksOutlastAPausedScrubAndADiskWithoutPacks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := largeFarm(t, 0, time.Hour)
		f.fill(t, "file", 6, 1500_000)
		f.advance(t)
		paused, pause := context.WithCancel(t.Context())
		pause()
		if f.nodes[3].Parts.Repair.ScrubChunks(paused, false) == nil {
			t.Fatal("the scrub has ended")
		}
		Must(t, f.nodes[3].Close())
		f.nodes[3] = OpenMember(t, f.nodes[3].Config)
		awaitWhole(t, f, f.nodes[3])
		if got := compared(f.nodes[3:]); got > 0 {
			t.Errorf("%d records were compared", got)
		}
	})
}

// slowRepairs lets a node fetch a shard of 20,000 bytes in a second.
func slowRepairs(t *testing.T, n *Node) {
	setRepairRate(t, n, 20_000)
	WaitFor(t, "the rate", func() bool { return n.Parts.Repair.Moves.Repair.Rate() == 20_000 })
}

// The map shows neither loss. The other node has not noticed its own.
func TestRepairBeginsWithChunksThatAnotherNodeLacksToo(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFarm(t, 4, "rs:2+2")
		f.fill(t, "old", 60, 20_000)
		n, other := f.nodes[0], f.nodes[1]
		slowRepairs(t, n)
		var all []object.ChunkID
		for _, c := range LiveChunks(t, n) {
			all = append(all, c.ID)
		}
		urgent := all[len(all)-4:]
		Must(t, n.Parts.Chunks.DeleteAll(t.Context(), all))
		Must(t, other.Parts.Chunks.DeleteAll(t.Context(), urgent))
		n.Parts.Repair.OnLoss()
		WaitFor(t, "the urgent chunks", func() bool {
			return !slices.ContainsFunc(urgent, func(id object.ChunkID) bool { has, _ := n.Parts.Chunks.Has(id); return !has })
		})
		if got := CountChunks(t, n); got > len(all)/4 {
			t.Errorf("%d of %d chunks came first", got-len(urgent), len(all))
		}
	})
}
