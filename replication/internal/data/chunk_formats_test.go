package data_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// A small object's data costs one sync, but only once older builds refuse the store.
func TestPacksStartWithProtocol17(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const puts = 5
		for protocol, want := range map[uint64]struct{ packs, files int }{16: {0, puts}, 17: {puts, 0}} {
			cfg, disk := NewConfig(t), vfs.NewFaulty(UnsyncedOn(t, HalfFreeDisk{FS: vfs.OS()}))
			cfg.FS, cfg.ChunkSize = disk, 4<<20
			n, err := OpenSpeaking(t, cfg, transport.MinVersion, protocol)
			Must(t, err)
			_, err = n.CreateBucket(t.Context(), "box", "me")
			Must(t, err)
			Must(t, n.Parts.Coord.RaiseFloor(t.Context(), protocol))
			for i := range puts {
				MustPut(t, n, fmt.Sprint(i), RandomBytes(int64(i), 64<<10))
			}
			packs, files, dirs := disk.Count(chunk.OpPackSync), disk.Count(chunk.OpSync), disk.Count(chunk.OpDirSync)
			if packs != want.packs || files != want.files || files == 0 && dirs > 2 { // the names of packs/ and of the pack
				t.Errorf("protocol %d: %d puts synced packs %d times, files %d times and directories %d times",
					protocol, puts, packs, files, dirs)
			}
			Must(t, n.Close())
		}
	})
}

// The previous release reads no record of a shard's size, and expects no cache in its metadata path.
func TestShardPacksAndTheCacheStartWithProtocol24(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for protocol, want := range map[uint64]bool{23: false, 24: true} {
			cfg := NewConfig(t)
			cfg.ChunkSize = 4 << 20
			n, err := OpenSpeaking(t, cfg, transport.MinVersion, protocol)
			Must(t, err)
			_, err = n.CreateBucket(t.Context(), "box", "me")
			Must(t, errors.Join(err, n.Parts.Coord.RaiseFloor(t.Context(), protocol)))
			MustPut(t, n, "shard", RandomBytes(1, 1<<20+64))
			packed := StoredChunks(t, cfg.StoragePaths[0])[0].Packed()
			MustPut(t, n, "file", RandomBytes(2, 2<<20))
			Must(t, n.Close())
			if _, err = os.Stat(filepath.Join(cfg.MetadataPath, "chunk-index")); packed != want || (err == nil) != want {
				t.Errorf("protocol %d: the shard is packed: %t; the cache: %v", protocol, packed, err)
			}
		}
	})
}

// Chunks are paged only once older builds refuse the store.
func TestPagedChunksStartWithProtocol12(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for protocol, want := range map[uint64]byte{11: 1, 12: 2} {
			cfg := NewConfig(t)
			cfg.ChunkSize = 4 << 20
			n, err := OpenSpeaking(t, cfg, transport.MinVersion, protocol)
			Must(t, err)
			_, err = n.CreateBucket(t.Context(), "box", "me")
			Must(t, errors.Join(err, n.Parts.Coord.RaiseFloor(t.Context(), protocol)))
			MustPut(t, n, "k", RandomBytes(1, 1<<20))
			files, err := filepath.Glob(filepath.Join(cfg.StoragePaths[0], "chunks", "*", "*", "*"))
			if err != nil || len(files) != 1 {
				t.Fatalf("the chunk files are %q, %v", files, err)
			}
			file, err := os.ReadFile(files[0])
			Must(t, errors.Join(err, n.Close()))
			if version := file[9]; version != want {
				t.Errorf("protocol %d: the chunk has format version %d", protocol, version)
			}
		}
	})
}

// Deleted objects leave sparse packs, which the node rewrites by itself, unless it is on hold.
func TestNodeCompactsPacks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, errors.Join(err, n.Parts.Coord.Require(t.Context(), formats.Packs)))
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
