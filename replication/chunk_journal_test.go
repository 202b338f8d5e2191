package replication

import (
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// A small object's data costs one sync, but only once older builds refuse the store.
func TestChunkJournalStartsWithProtocol9(t *testing.T) {
	t.Parallel()
	const puts = 5
	for protocol, want := range map[uint64]struct{ journal, files int }{8: {0, puts}, 9: {puts, 0}} {
		cfg, disk := testConfig(t), vfs.NewFaulty(roomy{vfs.OS()})
		cfg.FS, cfg.ChunkSize = disk, 4<<20
		n, err := speaking(t, cfg, transport.MinVersion, protocol)
		must(t, err)
		_, err = n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		must(t, n.coord.RequireProtocol(t.Context(), protocol))
		for i := range puts {
			mustPut(t, n, fmt.Sprint(i), randomBytes(int64(i), 64<<10))
		}
		journal, files, dirs := disk.Count(chunk.OpJournalSync), disk.Count(chunk.OpSync), disk.Count(chunk.OpDirSync)
		if journal != want.journal || files != want.files || files == 0 && dirs > 0 {
			t.Errorf("protocol %d: %d puts synced the journal %d times, files %d times and directories %d times",
				protocol, puts, journal, files, dirs)
		}
		must(t, n.Close())
	}
}
