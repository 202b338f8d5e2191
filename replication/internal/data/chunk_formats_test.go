package data_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func TestSmallObjectCostsOneSyncOfAPack(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const puts = 5
		cfg, disk := NewConfig(t), vfs.NewFaulty(UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()}))
		cfg.FS, cfg.ChunkSize = disk, 4<<20
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		for i := range puts {
			MustPut(t, n, fmt.Sprint(i), RandomBytes(int64(i), 64<<10))
		}
		packs, files, dirs := disk.Count(chunk.OpPackSync), disk.Count(chunk.OpSync), disk.Count(chunk.OpDirSync)
		if packs != puts || files != 0 || dirs > 2 { // the names of packs/ and of the pack
			t.Errorf("%d puts synced packs %d times, files %d times and directories %d times", puts, packs, files, dirs)
		}
	})
}

func TestShardsArePackedAndLargerChunksPaged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.ChunkSize = 4 << 20
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		MustPut(t, n, "shard", RandomBytes(1, 1<<20+64))
		if !StoredChunks(t, cfg.StoragePaths[0])[0].Packed() {
			t.Error("the shard is not packed")
		}
		MustPut(t, n, "file", RandomBytes(2, 2<<20))
		Must(t, n.Close())
		if _, err = os.Stat(filepath.Join(cfg.MetadataPath, "chunk-index")); err != nil {
			t.Errorf("the cache of the chunk indexes: %v", err)
		}
		files, err := filepath.Glob(filepath.Join(cfg.StoragePaths[0], "chunks", "*", "*", "*"))
		if err != nil || len(files) != 1 {
			t.Fatalf("the chunk files are %q, %v", files, err)
		}
		file, err := os.ReadFile(files[0])
		Must(t, err)
		if version := file[9]; version != 2 {
			t.Errorf("the chunk has format version %d", version)
		}
	})
}

// Deleted objects leave sparse packs, which the node rewrites by itself, unless it is on hold.
func TestNodeCompactsPacks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		kept := RandomBytes(1, testChunk)
		MustPut(t, n, "kept", kept)
		MustPut(t, n, "replaced", RandomBytes(2, 8*testChunk))
		first := StoredChunks(t, cfg.StoragePaths[0])[0].Path
		MustPut(t, n, "replaced", []byte("short"))
		WaitFor(t, "the deletion of the chunks", func() bool { return len(StoredChunks(t, cfg.StoragePaths[0])) == 1 })
		_, err = n.Configure(t.Context(), func(s *replication.Settings) { s.Hold = true })
		Must(t, errors.Join(err, n.Close())) // which seals the pack
		n = OpenNode(t, cfg)
		time.Sleep(3 * chunks.PackInterval)
		if _, err := os.Stat(first); err != nil {
			t.Fatal("the pack was rewritten on hold:", err)
		}
		_, err = n.Configure(t.Context(), func(s *replication.Settings) { s.Hold = false })
		Must(t, err)
		WaitFor(t, "the removal of the pack", func() bool { _, err := os.Stat(first); return os.IsNotExist(err) })
		if !bytes.Equal(MustGet(t, n, "kept"), kept) {
			t.Error("the object differs")
		}
	})
}
