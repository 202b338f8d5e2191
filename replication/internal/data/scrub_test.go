package data_test

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/chunktest"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// TestScrubGoesOn: a scrub that a stop ended goes on at the next start, where it was; and when it ended is known after the one after that.
func TestScrubGoesOn(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		n := OpenNode(t, cfg)
		if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		for i := range 20 {
			MustPut(t, n, fmt.Sprintf("%d/a", i), make([]byte, 100_000))
		}
		restart := func() {
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
			n = OpenNode(t, cfg)
		}
		list := LiveChunks(t, n)
		damageChunk(t, n, list[len(list)-1].ID)
		cfg.RepairRate = 1024 // minutes for a chunk
		restart()
		n.Parts.Repair.ScrubSoon()
		untilChunks(t, n, "a scrub under way", func(st replication.ChunkStatus) bool { return st.Scrubbing > 0 && st.Corrupt == 0 })
		cfg.RepairRate = 0
		restart()
		untilChunks(t, n, "its end", func(st replication.ChunkStatus) bool { return st.Scrubbed > 0 && st.Corrupt == 1 })
		restart()
		untilChunks(t, n, "when it ended", func(st replication.ChunkStatus) bool { return st.Scrubbed > 0 })
	})
}

// badSector is a disk that cannot read the last byte of one stored chunk.
type badSector struct {
	vfs.FS
	chunk *atomic.Pointer[chunktest.Chunk]
}

type badSectorFile struct {
	vfs.File
	chunk *atomic.Pointer[chunktest.Chunk]
}

func (b badSector) OpenFile(op vfs.Op, name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := b.FS.OpenFile(op, name, flag, perm)
	if err != nil {
		return nil, err
	}
	return badSectorFile{f, b.chunk}, nil
}

func (f badSectorFile) ReadAt(b []byte, off int64) (int, error) {
	if c := f.chunk.Load(); c != nil && c.Path == f.Name() && off < c.Offset+c.Size && off+int64(len(b)) >= c.Offset+c.Size {
		return 0, &fs.PathError{Op: "read", Path: c.Path, Err: syscall.EIO}
	}
	return f.File.ReadAt(b, off)
}

// TestUnreadableChunk: a chunk that the disk cannot read is replaced, and those behind it are scrubbed all the same.
func TestUnreadableChunk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var bad atomic.Pointer[chunktest.Chunk]
		nodes := Members(t, 3, func(_ int, cfg *Config) { cfg.FS = badSector{cfg.FS, &bad} })
		n := nodes[0]
		if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
			t.Fatal(err)
		}
		AwaitPlacement(t, n, 3, nodes...)
		MustPut(t, n, "a", make([]byte, 300_000))
		AwaitCopies(t, nodes)
		list := LiveChunks(t, n)
		first, err := chunktest.Find(n.Config.StoragePaths[0], list[0].ID)
		if err != nil {
			t.Fatal(err)
		}
		bad.Store(&first)
		damageChunk(t, n, list[len(list)-1].ID)
		if err := n.Parts.Repair.ScrubChunks(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		Eventually(t, "both replaced", func() error {
			if st := n.ChunkStatus(); st.Repaired < 2 {
				return fmt.Errorf("%+v", st)
			}
			return n.Parts.Chunks.Verify(t.Context(), list[0].ID)
		})
	})
}

// TestBacklog: all that is to be repaired is counted, not only what is on its way; and a loss stays told while nobody can look again.
func TestBacklog(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodesWith(t, ObjectSet{}, 10)
		n, list := nodes[2], LiveChunks(t, nodes[0])
		rate := func(to int64) {
			if _, err := n.Configure(t.Context(), func(s *replication.Settings) { s.RepairRate = to }); err != nil {
				t.Fatal(err)
			}
			untilChunks(t, n, "the rate", func(replication.ChunkStatus) bool { return n.Parts.Repair.Moves.Repair.Rate() == to })
		}
		rate(64 << 10) // a chunk a second
		for i, gone := range [][]namespace.ChunkRef{list[len(list)-1:], list[len(list)-1:], list} {
			for _, c := range gone {
				if err := nodes[i].Parts.Chunks.Delete(t.Context(), c.ID); err != nil {
					t.Fatal(err)
				}
			}
		}
		n.Parts.Repair.Reconsider(true)
		untilChunks(t, n, "all counted", func(st replication.ChunkStatus) bool {
			return st.UnderReplicated > 3*chunks.Fetchers && st.BytesToGo > 500_000
		})
		rate(replication.DefaultRepairRate)
		untilChunks(t, n, "all but one fetched", func(st replication.ChunkStatus) bool {
			return st.UnderReplicated == 0 && st.BytesToGo == 0 && st.Lost == 1
		})
		WaitFor(t, "the job to report the loss", func() bool {
			return slices.ContainsFunc(n.LocalJobs(), func(j api.Job) bool {
				return j.Name == "repair" && strings.Contains(j.LastError, "no node has a good copy")
			})
		})
		ended, end := context.WithCancel(t.Context())
		end()
		if _, err := n.Parts.Repair.CompareOnce(ended); err == nil || n.ChunkStatus().Lost != 1 {
			t.Errorf("%+v, %v", n.ChunkStatus(), err)
		}
	})
}

func untilChunks(t *testing.T, n *Node, what string, ok func(replication.ChunkStatus) bool) {
	t.Helper()
	Eventually(t, what, func() error {
		if st := n.ChunkStatus(); !ok(st) {
			return fmt.Errorf("%+v", st)
		}
		return nil
	})
}

func TestCheckNamesOnlyTheFilesThatHaveLostData(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		tr, ctx := newTrio(t, NewConfig(t)), t.Context()
		tr.box(t)
		for key, stores := range map[string][]*chunk.Store{"dir/lost": {tr.Parts.Chunks, tr.b.local, tr.c.local}, "here": {tr.b.local, tr.c.local}, "there": {tr.Parts.Chunks, tr.b.local}} {
			list := tr.refs(t, MustPut(t, tr.Node, key, RandomBytes(5, 300_000)).Inode.ID)
			WaitFor(t, "three copies", func() bool {
				return good(t, tr.Parts.Chunks, list) && good(t, tr.b.local, list) && good(t, tr.c.local, list)
			})
			for _, store := range stores {
				Must(t, store.Delete(ctx, list[1].ID))
			}
		}
		if r, err := tr.Check(ctx); err != nil || !slices.Equal(r.Damaged, []string{"box/dir/lost"}) {
			t.Errorf("the check reports %+v, %v", r, err)
		}
	})
}
