package data_test

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/chunktest"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/spindle"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/placement"
)

// These tests count the work of a cluster's data disks at two sizes. docs/reference/performance.md projects from
// what they log.

// paged is the size of a shard whose trailer has a page of its own, as those of large files do.
const paged = 256 << 10

// farm is a cluster with the bucket "box", whose disks are metered.
type farm struct {
	nodes  []*Node
	meters []*spindle.FS
	scheme copies.Scheme
	wrote  ObjectSet
	edits  []func(*Config)
}

func newFarm(t *testing.T, nodes int, scheme string, edits ...func(*Config)) *farm {
	f := &farm{scheme: copies.SchemeOf(MustScheme(t, scheme)), wrote: ObjectSet{}, edits: edits}
	f.nodes = Members(t, nodes, func(_ int, cfg *Config) { f.equip(cfg) })
	AwaitPlacement(t, f.nodes[0], 3, f.nodes...)
	BucketWithScheme(t, f.nodes[0], "box", MustScheme(t, scheme))
	f.settle(t)
	return f
}

func (f *farm) equip(cfg *Config) {
	cfg.Logger, cfg.Partitions, cfg.Env.ChunkGroups, cfg.ChunkSize = nil, 2, 16, 4<<20
	cfg.StoragePaths = append(cfg.StoragePaths, filepath.Join(filepath.Dir(cfg.StoragePaths[0]), "disk2"))
	f.meters = append(f.meters, spindle.New(cfg.FS, cfg.StoragePaths...))
	cfg.FS = f.meters[len(f.meters)-1]
	for _, edit := range f.edits {
		edit(cfg)
	}
}

func (f *farm) join(t *testing.T) *Node {
	cfg := MemberConfig(t, fmt.Sprint("n", len(f.nodes)+1))
	cfg.Join = []string{f.nodes[0].Config.Peer}
	f.equip(&cfg)
	f.nodes = append(f.nodes, OpenMember(t, cfg))
	return f.nodes[len(f.nodes)-1]
}

// fill is put, and waits for the copies beyond the quorum.
func (f *farm) fill(t *testing.T, prefix string, objects, shard int) {
	f.put(t, prefix, objects, shard)
	WaitFor(t, "all copies", func() bool { return f.stored(t) == len(LiveChunks(t, f.nodes[0]))*f.scheme.Width() })
}

// put stores objects of one chunk, with copies or shards of a size.
func (f *farm) put(t *testing.T, prefix string, objects, shard int) {
	for i := range objects {
		key, data := fmt.Sprint(prefix, i), RandomBytes(int64(i), shard*f.scheme.Data)
		MustPut(t, f.nodes[0], key, data)
		f.wrote[key] = string(data)
	}
}

// settle waits until all is where it is planned, and nowhere else.
func (f *farm) settle(t *testing.T) {
	t.Helper()
	AwaitOverview(t, f.nodes[0], "the moves and repairs", func(o *replication.Overview) bool {
		return o.Progress.Done() && o.Progress.ShortChunks == 0 && !slices.ContainsFunc(f.nodes, func(n *Node) bool {
			return countGroups(f.nodes[0], func(g placement.Group) bool { return slices.Contains(g.Holders, control.NodeID(n.NodeID())) }) == 0
		})
	})
	WaitFor(t, "each chunk at its holders alone", func() bool {
		return len(f.wrote) == 0 || f.stored(t) == len(LiveChunks(t, f.nodes[0]))*f.scheme.Width()
	})
}

func (f *farm) take() (sum spindle.Counts) {
	for _, m := range f.meters {
		sum = sum.Plus(m.Take())
	}
	return sum
}

func repaired(nodes []*Node) (chunks int64) {
	for _, n := range nodes {
		chunks += n.ChunkStatus().Repaired
	}
	return chunks
}

func atTwoSizes(t *testing.T, test func(t *testing.T, objects int)) {
	for _, objects := range []int{12, 120} {
		SimulateCase(t, objects, func(t *testing.T) { test(t, objects) })
	}
}

func TestJoinReadsWhatItMoves(t *testing.T) {
	for _, scheme := range []string{"replicated:3", "rs:2+1"} {
		t.Run(scheme, func(t *testing.T) {
			atTwoSizes(t, func(t *testing.T, objects int) {
				f := newFarm(t, 3, scheme)
				f.fill(t, "old", objects, paged)
				f.take()
				moved := f.join(t)
				f.settle(t)
				got, shards := f.take(), moved.ChunkStatus().Repaired
				if t.Logf("%d shards moved: %+v", shards, got); shards == 0 || got.Read > shards*paged*3/2 {
					t.Errorf("moving %d bytes has read %d", shards*paged, got.Read)
				}
				Must(t, f.nodes[0].Close())
				f.wrote.Check(t, moved)
			})
		})
	}
}

func TestMoveThatWaitsForAnUploadReadsNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFarm(t, 3, "rs:2+1")
		f.fill(t, "old", 40, 20_000)
		body, feed := io.Pipe()
		data, done := RandomBytes(1, 21<<20), make(chan error, 1)
		go func() {
			_, err := f.nodes[0].Put(t.Context(), "box", "slow", body, replication.PutOptions{Size: int64(len(data))})
			done <- err
		}()
		_, err := feed.Write(data[:len(data)-1])
		Must(t, err)
		WaitFor(t, "the upload's first chunk", func() bool { return f.stored(t) >= (len(f.wrote)+1)*f.scheme.Width() })
		newcomer := f.join(t)
		time.Sleep(10 * time.Second)
		f.take()
		listings := newcomer.Parts.Repair.Moves.Pages.Load()
		time.Sleep(10 * time.Second)
		if got := f.take(); got.Read > 0 || newcomer.Parts.Repair.Moves.Pages.Load() != listings {
			t.Errorf("the waiting move has listed again, or cost %+v", got)
		}
		_, err = feed.Write(data[len(data)-1:])
		Must(t, err)
		Must(t, feed.Close())
		Must(t, <-done)
		f.wrote["slow"] = string(data)
		f.settle(t)
		Must(t, f.nodes[0].Close())
		f.wrote.Check(t, newcomer)
	})
}

func TestRebuildReadsKShardsForEach(t *testing.T) {
	atTwoSizes(t, func(t *testing.T, objects int) {
		f := newFarm(t, 4, "rs:2+1")
		f.fill(t, "old", objects, paged)
		_, err := f.nodes[0].Configure(t.Context(), func(s *replication.Settings) { s.GoneAfter = 3 * time.Second })
		Must(t, err)
		Must(t, f.nodes[3].Close())
		f.take()
		giveUp(t, f.nodes[0], f.nodes[3])
		f.nodes = f.nodes[:3]
		AwaitPlacement(t, f.nodes[0], 3, f.nodes...)
		got, shards := f.take(), repaired(f.nodes)
		if t.Logf("%d shards rebuilt: %+v", shards, got); shards == 0 || got.Reads > 2*shards || got.Read > 2*shards*paged*11/10 {
			t.Errorf("rebuilding %d shards has cost %+v", shards, got)
		}
	})
}

// The absence is either shorter than the wait for a failover, or ends before the rebuild.
func TestReturningNodeReadsNothingThatItHas(t *testing.T) {
	for _, failover := range []bool{false, true} {
		t.Run(fmt.Sprint("failover ", failover), func(t *testing.T) {
			atTwoSizes(t, func(t *testing.T, objects int) {
				const missed = 6
				f := newFarm(t, 4, "rs:2+2")
				spare := f.join(t)
				f.settle(t)
				f.fill(t, "old", objects, 20_000)
				if failover {
					_, err := f.nodes[0].Configure(t.Context(), func(s *replication.Settings) { s.GoneAfter, s.RepairRate = 3*time.Second, 1024 })
					Must(t, err)
				}
				Must(t, spare.Close())
				if failover {
					giveUp(t, f.nodes[0], spare)
				}
				f.put(t, "new", missed, 20_000)
				f.nodes[4] = OpenMember(t, spare.Config)
				f.meters[4].Take()
				WaitFor(t, "its return to its slots", func() bool {
					return !slices.ContainsFunc(f.nodes[0].Parts.Cluster.State().Layout(4).Groups, func(g placement.Group) bool {
						return g.Includes("n5") && !slices.Contains(g.Holders, "n5")
					})
				})
				setRepairRate(t, f.nodes[0], 0)
				f.settle(t)
				got := f.meters[4].Take()
				if t.Logf("%+v", got); got.Reads > 16*missed { // for the nodes that hand those over
					t.Errorf("the node has missed %d chunks, and its disks have done %+v", missed, got)
				}
				f.wrote.Check(t, f.nodes[4])
			})
		})
	}
}

func TestHourlyPassesSeekForNoChunk(t *testing.T) {
	atTwoSizes(t, func(t *testing.T, objects int) {
		f := newFarm(t, 4, "rs:2+1")
		f.fill(t, "old", objects, 20_000)
		f.take()
		n := f.nodes[0].Parts
		_, err := n.Repair.CompareOnce(t.Context())
		Must(t, err)
		_, err = n.Repair.DropMoved(t.Context())
		Must(t, err)
		Must(t, n.Orphans.AuditOnce(t.Context()))
		if got := f.take(); got.Reads > 0 || got.Seeks > 40 {
			t.Errorf("%+v", got)
		}
	})
}

func TestGetReadsEachNeededShardOnce(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFarm(t, 6, "rs:4+2")
		for _, size := range []int{64 << 10, 1 << 20, 4 << 20} {
			key := fmt.Sprint(size, "-")
			f.fill(t, key, 1, size/4)
			f.take()
			WantContent(t, f.nodes[1], key+"0", []byte(f.wrote[key+"0"]))
			if got := f.take(); got.Reads != 4 || got.Disks != 4 {
				t.Errorf("a GET of %d bytes has cost %+v", size, got)
			}
		}
	})
}

func TestScrubSpeedsUpWithoutClientsAndReportsItsStart(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		n, _ := NodeWith(t, cfg)
		MustPut(t, n, "a", RandomBytes(1, 64<<20))
		time.Sleep(time.Minute)
		began := time.Now()
		Must(t, n.Parts.Repair.ScrubChunks(t.Context(), false))
		if took := time.Since(began); took > 2*time.Second { // it takes 4 s at the lowest rate
			t.Errorf("the scrub took %v on the simulated clock", took)
		}
		Must(t, n.Close())
		n = OpenNode(t, cfg)
		untilChunks(t, n, "the age of the oldest unverified data", func(st replication.ChunkStatus) bool { return st.VerifiedSince == began.Unix() })
	})
}

// stored counts the copies and shards on all nodes.
func (f *farm) stored(t *testing.T) (count int) {
	for _, n := range f.nodes {
		count += CountChunks(t, n)
	}
	return count
}

// Listings of a disk with so many chunks no longer look at it.
func TestScrubAndRequestedRepairFindRemovedFiles(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		MustPut(t, n, "a", make([]byte, 1100*64<<10))
		Must(t, n.Close())
		Must(t, chunktest.Unpack(n.Config.StoragePaths[0]))
		n = OpenNode(t, n.Config)
		WaitFor(t, "the catalog", func() bool { _, known := n.Parts.Chunks.Size(); return known })
		files := StoredChunks(t, n.Config.StoragePaths[0])
		for i, job := range []string{"scrub", "repair"} {
			Must(t, files[i].Lose())
			_, err := n.RunJob(t.Context(), job, "")
			Must(t, err)
			untilChunks(t, n, "the loss that "+job+" finds", func(st replication.ChunkStatus) bool { return st.Lost == int64(i+1) })
		}
	})
}
