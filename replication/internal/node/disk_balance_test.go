package node_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/spindle"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
)

func TestAddedDiskGetsItsShareUnlessChunksAreHeld(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := NewConfig(t), t.Context()
		first, added := cfg.StoragePaths[0], filepath.Join(filepath.Dir(cfg.MetadataPath), "added")
		const free = chunk.DefaultReserve + 2<<20
		cfg.FS = spindle.Devices{FS: cfg.FS, Free: map[string]uint64{first: free, added: free}}
		n, _ := NodeWith(t, cfg)
		MustPut(t, n, "first", manyChunks(1))
		hold := func(on bool) {
			_, err := n.Configure(ctx, func(s *replication.Settings) { s.Hold = on })
			Must(t, err)
			WaitFor(t, "the setting", func() bool { return n.Parts.Cluster.GCPaused() == on })
		}
		hold(true)
		Must(t, os.Mkdir(added, 0o755))
		_, err := replication.ChangeDisks(ctx, cfg.Config, replication.DiskChange{Add: added})
		Must(t, err)
		if job := runToEnd(t, n, "disk-balance"); job.RequestError == "" {
			t.Errorf("under a hold: %+v", job)
		}
		if moved := n.Parts.Chunks.DiskSizes()[added]; moved > 0 {
			t.Fatalf("%d bytes moved under a hold", moved)
		}
		hold(false)
		runToEnd(t, n, "disk-balance")
		if stay, moved := len(StoredChunks(t, first)), len(StoredChunks(t, added)); stay+moved != 24 || moved < 10 || moved > 12 {
			t.Errorf("%d chunks stayed, and %d moved", stay, moved)
		}
		wantSpread(t, n, "first", 1)
	})
}

func TestBalanceLeavesTheMetadataItsReserve(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		first, beside := cfg.StoragePaths[0], filepath.Join(filepath.Dir(cfg.MetadataPath), "beside")
		cfg.MetadataReserve = 512 << 20
		cfg.FS = spindle.Devices{FS: cfg.FS, Same: map[string]string{beside: cfg.MetadataPath},
			Free: map[string]uint64{first: chunk.DefaultReserve + 2<<20, cfg.MetadataPath: 513 << 20}}
		n, ctx := NodeWith(t, cfg)
		MustPut(t, n, "first", manyChunks(1))
		Must(t, os.Mkdir(beside, 0o755))
		_, err := replication.ChangeDisks(ctx, cfg.Config, replication.DiskChange{Add: beside})
		Must(t, err)
		if runToEnd(t, n, "disk-balance"); n.Parts.Chunks.DiskSizes()[beside] > 0 {
			t.Errorf("the disks have %v", n.Parts.Chunks.DiskSizes())
		}
	})
}

func TestRequestedRepairEnds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		if job := runToEnd(t, n, "repair"); job.Request != api.JobRequestDone {
			t.Errorf("%+v", job)
		}
	})
}

// runToEnd requests a run of a job, and returns its status after that.
func runToEnd(t *testing.T, n *Node, name string) api.Job {
	t.Helper()
	_, err := n.RunJob(t.Context(), name, "")
	Must(t, err)
	WaitFor(t, "the run of "+name, func() bool { return jobOf(n, name).Request != api.JobRequestPending })
	return jobOf(n, name)
}

func jobOf(n *Node, name string) (job api.Job) {
	for _, j := range n.LocalJobs() {
		if j.Name == name {
			job = j
		}
	}
	return job
}

// The node never sees the disk as missing, and the list of its disks has the same states afterwards.
func TestQuicklyReplacedDiskStartsARepair(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var seconds []*failingDisk
		nodes := Members(t, 3, func(_ int, cfg *Config) { seconds = append(seconds, withSecondDisk(cfg)) })
		AwaitPlacement(t, nodes[0], 3, nodes...)
		_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		MustPut(t, nodes[0], "first", manyChunks(1))
		AwaitCopies(t, nodes)
		n, lost := nodes[2], len(StoredChunks(t, seconds[2].dir))
		before := n.ChunkStatus().Repaired
		unmount(t, seconds[2].dir)
		_, err = replication.ChangeDisks(t.Context(), n.Config.Config, replication.DiskChange{Replace: seconds[2].dir})
		Must(t, err)
		WaitFor(t, "the repair", func() bool { return n.ChunkStatus().Repaired-before == int64(lost) })
		AwaitCopies(t, nodes)
	})
}
