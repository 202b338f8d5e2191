package replication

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
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// A small object's data costs one sync, but only once older builds refuse the store.
func TestPacksStartWithProtocol17(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const puts = 5
		for protocol, want := range map[uint64]struct{ packs, files int }{16: {0, puts}, 17: {puts, 0}} {
			cfg, disk := testConfig(t), vfs.NewFaulty(unsyncedOn(t, roomy{vfs.OS()}))
			cfg.FS, cfg.ChunkSize = disk, 4<<20
			n, err := speaking(t, cfg, transport.MinVersion, protocol)
			must(t, err)
			_, err = n.CreateBucket(t.Context(), "box", "me")
			must(t, err)
			must(t, n.coord.RaiseFloor(t.Context(), protocol))
			for i := range puts {
				mustPut(t, n, fmt.Sprint(i), randomBytes(int64(i), 64<<10))
			}
			packs, files, dirs := disk.Count(chunk.OpPackSync), disk.Count(chunk.OpSync), disk.Count(chunk.OpDirSync)
			if packs != want.packs || files != want.files || files == 0 && dirs > 2 { // the names of packs/ and of the pack
				t.Errorf("protocol %d: %d puts synced packs %d times, files %d times and directories %d times",
					protocol, puts, packs, files, dirs)
			}
			must(t, n.Close())
		}
	})
}

// Chunks are paged only once older builds refuse the store.
func TestPagedChunksStartWithProtocol12(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for protocol, want := range map[uint64]byte{11: 1, 12: 2} {
			cfg := testConfig(t)
			cfg.ChunkSize = 4 << 20
			n, err := speaking(t, cfg, transport.MinVersion, protocol)
			must(t, err)
			_, err = n.CreateBucket(t.Context(), "box", "me")
			must(t, errors.Join(err, n.coord.RaiseFloor(t.Context(), protocol)))
			mustPut(t, n, "k", randomBytes(1, 1<<20))
			files, err := filepath.Glob(filepath.Join(cfg.StoragePaths[0], "chunks", "*", "*", "*"))
			if err != nil || len(files) != 1 {
				t.Fatalf("the chunk files are %q, %v", files, err)
			}
			file, err := os.ReadFile(files[0])
			must(t, errors.Join(err, n.Close()))
			if version := file[9]; version != want {
				t.Errorf("protocol %d: the chunk has format version %d", protocol, version)
			}
		}
	})
}

// Deleted objects leave sparse packs, which the node rewrites by itself, unless it is on hold.
func TestNodeCompactsPacks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		n := openNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		must(t, errors.Join(err, n.coord.Require(t.Context(), formats.Packs)))
		kept := randomBytes(1, testChunk)
		mustPut(t, n, "kept", kept)
		mustPut(t, n, "replaced", randomBytes(2, 8*testChunk))
		first := storedChunks(t, cfg.StoragePaths[0])[0].Path
		mustPut(t, n, "replaced", []byte("short"))
		waitFor(t, "the deletion of the chunks", func() bool { return len(storedChunks(t, cfg.StoragePaths[0])) == 1 })
		_, err = n.Configure(t.Context(), func(s *Settings) { s.Hold = true })
		must(t, errors.Join(err, n.Close())) // which seals the pack
		n = openNode(t, cfg)
		time.Sleep(3 * packsEvery)
		if _, err := os.Stat(first); err != nil {
			t.Fatal("the pack was rewritten on hold:", err)
		}
		_, err = n.Configure(t.Context(), func(s *Settings) { s.Hold = false })
		must(t, err)
		waitFor(t, "the removal of the pack", func() bool { _, err := os.Stat(first); return os.IsNotExist(err) })
		if !bytes.Equal(mustGet(t, n, "kept"), kept) {
			t.Error("the object differs")
		}
	})
}
