package protect_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/testkit/chunktest"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// replaceChunk gives a node an intact file with other content under a chunk's name.
func replaceChunk(t *testing.T, n *Node, id object.ChunkID, content []byte) {
	t.Helper()
	Must(t, n.Parts.Chunks.Delete(t.Context(), id))
	_, err := n.Parts.Chunks.Put(t.Context(), id, content)
	Must(t, err)
}

// wantMissing wants the report's problems to be that each of the chunks is missing on one node.
func wantMissing(t *testing.T, r *replication.CheckReport, ids ...object.ChunkID) {
	t.Helper()
	isUnreported := func(id object.ChunkID) bool {
		return !slices.ContainsFunc(r.Problems, func(p replication.Problem) bool { return strings.Contains(p.Text, id.String()+" is missing") })
	}
	if len(r.Problems) != len(ids) || slices.ContainsFunc(ids, isUnreported) {
		t.Errorf("want %v to be missing, and the check found %+v", ids, r)
	}
}

// Each node has one bad file of each kind, so that one of them is on the node that surveys it.
func TestCheckFindsMisplacedShardsAndWrongHeadersAtRest(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := Members(t, 3, func(_ int, cfg *Config) { cfg.Partitions, cfg.Logger = 1, nil })
		AwaitPlacement(t, nodes[0], 3, nodes...)
		BucketWithScheme(t, nodes[0], "box", MustScheme(t, "rs:2+1"))
		MustPut(t, nodes[0], "coded", RandomBytes(1, 3*64<<10))
		coded := LiveChunks(t, nodes[0])
		_, err := nodes[0].CreateBucket(t.Context(), "copies", "me")
		Must(t, err)
		Must(t, PutSize(nodes[0], t.Context(), "copies", "file", 3*64<<10))
		WaitFor(t, "all copies and shards", func() bool { return len(CountFiles(t, nodes...)) == 3*6 })
		var bad []object.ChunkID
		for i, c := range LiveChunks(t, nodes[0]) {
			content := []byte("not what the record describes")
			if c.Scheme == coded[0].Scheme {
				content, err = nodes[(i+1)%3].Parts.Chunks.ReadAll(t.Context(), c.ID, [32]byte{})
				Must(t, err)
			}
			replaceChunk(t, nodes[i%3], c.ID, content)
			bad = append(bad, c.ID)
		}
		wantMissing(t, CheckWholeAtRest(t, nodes[0])) // the names show nothing

		r, err := nodes[0].Check(t.Context())
		Must(t, err)
		wantMissing(t, r, bad...)
		for _, n := range nodes {
			r = runCheckAt(t, n)().Report
			if wantMissing(t, r, bad...); r.Headers != r.Chunks || len(r.Damaged) > 0 {
				t.Errorf("through %s: %+v", n.Config.NodeID, r)
			}
		}
	})
}

func TestCheckReadsTheHeadersOfOpenFilesAgain(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodesWith(t, ObjectSet{}, 1)
		id := AwaitCopies(t, nodes)[0].ID
		for _, n := range nodes[:2] {
			_, err := n.Parts.Chunks.Stat(t.Context(), id)
			Must(t, err)
			stored, err := chunktest.Find(n.Config.StoragePaths[0], id)
			Must(t, err)
			Must(t, stored.Flip(20, 1))
		}
		_, err := nodes[0].Check(t.Context())
		Must(t, err)
		for _, n := range nodes[:2] {
			if got := n.ChunkStatus().Corrupt; got != 1 {
				t.Errorf("%s has found %d damaged chunks", n.NodeID(), got)
			}
		}
	})
}

func TestSingleNodeReadsHeadersOnRequest(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.ChunkSize, cfg.Logger = 2<<20, nil // too large for packs
		n, ctx := NodeWith(t, cfg)
		MustPut(t, n, "file", RandomBytes(1, 4<<20))
		id := LiveChunks(t, n)[0].ID
		file, err := chunktest.Find(cfg.StoragePaths[0], id)
		Must(t, err)
		Must(t, file.Flip(20, 1))
		if r := runCheckAt(t, n)().Report; r.Headers != 0 || len(r.Problems) > 0 {
			t.Errorf("by default: %+v", r)
		}
		s, err := n.RunCheck(ctx, replication.CheckOptions{Headers: true})
		Must(t, err)
		if wantMissing(t, s.Report, id); s.Report.Headers != 2 || !slices.Equal(s.Report.Damaged, []string{"box/file"}) {
			t.Errorf("on request: %+v", s.Report)
		}
	})
}

// A pause uses up the time for headers between two partitions. A restart follows it.
func TestCheckReadsHeadersForHalfAnHourUnlessAskedForAll(t *testing.T) {
	for _, all := range []bool{false, true} {
		SimulateCase(t, fmt.Sprint("all=", all), func(t *testing.T) {
			s, ctx := surveys{each: 10 * time.Second}, t.Context()
			nodes := clusterToCheck(t, &s)
			chunks := LiveChunks(t, nodes[0])
			for _, c := range chunks {
				replaceChunk(t, nodes[2], c.ID, []byte("not what the record describes"))
			}
			started, err := nodes[0].StartCheck(ctx, replication.CheckOptions{Headers: all})
			Must(t, err)
			s.await(t, checkedPartitions-2)
			if joined, err := nodes[1].StartCheck(ctx, replication.CheckOptions{Headers: true}); !all {
				assert.Kind(t, err, object.KindBusy)
			} else if err != nil || joined.ID != started.ID {
				t.Errorf("another client has got %+v, %v", joined, err)
			}
			_, err = nodes[0].PauseJob(ctx, jobs.Check, true)
			Must(t, err)
			time.Sleep(31 * time.Minute) // of the simulation's clock
			s.hurry()
			Must(t, nodes[0].Close())
			n := OpenMember(t, nodes[0].Config)
			_, err = n.PauseJob(ctx, jobs.Check, false)
			Must(t, err)
			done := attachToCheck(t, n, started.ID)
			r := done.Report
			if done.Pass != 3 || r.Headers == 0 || len(r.Problems) != r.Headers || (r.Headers == len(chunks)) != all {
				t.Errorf("%d passes have read the headers of %d of %d chunks, and found %d problems", done.Pass, r.Headers, len(chunks), len(r.Problems))
			}
		})
	}
}
