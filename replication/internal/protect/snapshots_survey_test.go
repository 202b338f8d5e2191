package protect_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestInterruptedSurveyResumesAndMissesNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		n.Parts.Cursors.Interval = 0
		_, err := n.CreateBucket(ctx, "origin", "")
		Must(t, err)
		var files []object.InodeID
		for i := range 36 {
			key := fmt.Sprintf("tree/%d/%d/%d", i/12, i/4, i)
			Must(t, PutSize(n, ctx, "origin", key, 1))
			o, err := n.Stat(ctx, "origin", key)
			Must(t, err)
			files = append(files, o.Inode.ID)
		}
		Must(t, n.RenameObject(ctx, "origin", "tree/", "box", "tree/", replication.RenameFlags{}))

		var mu sync.Mutex
		enrolled, failed := map[object.InodeID]int{}, false
		InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
			mu.Lock()
			defer mu.Unlock()
			if cmd.Cut == nil {
				return nil
			}
			for _, id := range cmd.Cut.Enroll {
				if id == files[18] && !failed {
					failed = true
					return object.Errorf(object.KindUnavailable, "injected")
				}
			}
			for _, id := range cmd.Cut.Enroll {
				enrolled[id]++
			}
			return nil
		})
		s := SnapshotBox(t, n, "wide")
		AwaitNarrow(t, n, s) // the job retries
		mu.Lock()
		defer mu.Unlock()
		if !failed {
			t.Error("the survey was not interrupted")
		}
		for i, id := range files {
			if enrolled[id] != 1 {
				t.Errorf("file %d was enrolled %d times", i, enrolled[id])
			}
		}
	})
}
