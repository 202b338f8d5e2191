package replication

import (
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestDeletedSmallFilesFreeTheMetadataDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const files = 400
		cfg := testConfig(t)
		cfg.Partitions, cfg.Env.MemTable, cfg.Env.WALSegment, cfg.reclaimEvery = 1, 2<<20, 0, 50*time.Millisecond
		n := openNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		for i := range files {
			mustPut(t, n, fmt.Sprint(i), randomBytes(int64(i), object.MaxInline))
		}
		for i := 1; i < files; i++ {
			must(t, n.Delete(t.Context(), "box", fmt.Sprint(i), Conditions{}))
		}
		eventually(t, "the space to come back", func() error {
			space, err := n.meta.Space()
			if log := n.wal.Stats().Bytes; err == nil && space.TableBytes+log > files*object.MaxInline {
				err = fmt.Errorf("the tables have %d bytes and the log %d", space.TableBytes, log)
			}
			return err
		})
		must(t, n.Close())
		n = openNode(t, cfg)
		if string(mustGet(t, n, "0")) != string(randomBytes(0, object.MaxInline)) {
			t.Error("the remaining file changed")
		}
		checkWholeAtRest(t, n)
	})
}
