package data_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestDeletedSmallFilesFreeTheMetadataDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const files = 400
		cfg := NewConfig(t)
		cfg.Partitions, cfg.Env.MemTable, cfg.Env.WALSegment, cfg.ReclaimEvery = 1, 2<<20, 0, 50*time.Millisecond
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		for i := range files {
			MustPut(t, n, fmt.Sprint(i), RandomBytes(int64(i), object.MaxInline))
		}
		for i := 1; i < files; i++ {
			Must(t, n.Delete(t.Context(), "box", fmt.Sprint(i), replication.Conditions{}))
		}
		Eventually(t, "the space to come back", func() error {
			space, err := n.Parts.Meta.Space()
			if log := n.Parts.WAL.Stats().Bytes; err == nil && space.TableBytes+log > files*object.MaxInline {
				err = fmt.Errorf("the tables have %d bytes and the log %d", space.TableBytes, log)
			}
			return err
		})
		Must(t, n.Close())
		n = OpenNode(t, cfg)
		if string(MustGet(t, n, "0")) != string(RandomBytes(0, object.MaxInline)) {
			t.Error("the remaining file changed")
		}
		CheckWholeAtRest(t, n)
	})
}
