package data_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestInterruptedAuditOfOrphansGoesOnAndThenStartsOver(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 4)
		_, err := n.PauseJob(ctx, "orphans", true)
		Must(t, err)
		n.Parts.Cursors.Interval = 0
		dirs := map[object.PartitionID]string{}
		for i := 0; len(dirs) < 4; i++ {
			dirs[Mkdirs(t, n, fmt.Sprint(i)).Partition()] = fmt.Sprint(i, "/")
		}
		// auditUntil leaves an orphan in each partition, and returns the order in which an audit meets them.
		auditUntil := func(failing object.PartitionID) (order []object.PartitionID) {
			stop := InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
				if cmd.Names() {
					return object.Errorf(object.KindTimeout, "injected")
				}
				return nil
			})
			for _, dir := range dirs {
				_, _ = n.Put(ctx, "box", dir+"lost", bytes.NewReader(RandomBytes(1, testChunk)), replication.PutOptions{Size: testChunk})
			}
			stop()
			defer InterceptEntries(t, n, func(id object.PartitionID, cmd *namespace.Command) error {
				if cmd.Refuse == nil {
					return nil
				}
				if order = append(order, id); id == failing {
					return object.Errorf(object.KindUnavailable, "injected")
				}
				return nil
			})()
			_ = n.Parts.Orphans.AuditOnce(ctx)
			return slices.Compact(order)
		}
		if order := auditUntil(3); !slices.Equal(order, []object.PartitionID{1, 2, 3}) {
			t.Fatalf("the first audit has met orphans in %v", order)
		}
		// The new orphan of partition 2 may sort before or after the cursor.
		if order := slices.DeleteFunc(auditUntil(0), func(id object.PartitionID) bool { return id == 2 }); !slices.Equal(order, []object.PartitionID{3, 4, 1}) {
			t.Errorf("the second audit has met orphans in %v", order)
		}
	})
}
