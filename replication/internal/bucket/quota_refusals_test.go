package bucket_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestSnapshotQuotaCountsDataThatAwaitsReclaiming(t *testing.T) {
	for name, c := range map[string]struct {
		size, changed int
		inPlace       bool
	}{"replaced": {90_000, 90_000, false}, "inline": {900, 900, false}, "overwritten": {90_000, 30_000, true}} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := NewNode(t)
				LimitBox(t, []*Node{n}, replication.Quota{SnapshotBytes: int64(c.changed) + 1})
				_, err := n.PauseJob(ctx, jobs.Garbage, true)
				Must(t, err)
				file := MustPut(t, n, "f", RandomBytes(1, c.size)).Inode.ID
				for i := range 2 {
					_, err = n.CreateSnapshot(ctx, "box", fmt.Sprint("s", i))
					Must(t, err)
					for range 3 { // no snapshot has the states in between
						if c.inPlace {
							WriteAt(t, n, file, 100, RandomBytes(2, c.changed))
						} else {
							MustPut(t, n, "f", RandomBytes(2, c.changed))
						}
					}
				}
				for _, when := range []string{"before", "after"} {
					if shown, err := n.RetainedBySnapshots(ctx, "box"); err != nil || shown != int64(2*c.changed) {
						t.Errorf("%s reclaiming, the usage is %d: %v", when, shown, err)
					}
					_, err = n.CreateSnapshot(ctx, "box", when)
					if !object.IsKind(err, object.KindQuota) || !strings.Contains(err.Error(), fmt.Sprintf(" %d bytes", 2*c.changed)) {
						t.Errorf("%s reclaiming: %v", when, err)
					}
					_, err = n.PauseJob(ctx, jobs.Garbage, false)
					Must(t, err)
					time.Sleep(time.Minute)
				}
			})
		})
	}
}

func TestSnapshotQuotaHoldsForConcurrentSnapshots(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		LimitBox(t, []*Node{n}, replication.Quota{SnapshotBytes: 1})
		MustPut(t, n, "f", []byte("old"))
		BeforeEntry(n, func(c *namespace.Command) bool { return c.Catalog != nil && c.Catalog.Begin != nil }, func() {
			_, err := n.CreateSnapshot(ctx, "box", "first")
			Must(t, err)
			MustPut(t, n, "f", []byte("new"))
		})
		_, err := n.CreateSnapshot(ctx, "box", "second")
		assert.Kind(t, err, object.KindQuota)
	})
}

func TestQuotaErrorNamesTheLimitThatWasHit(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		LimitBox(t, []*Node{n}, replication.Quota{Bytes: 1000, Inodes: 2})
		refused := func(size int, want string) {
			t.Helper()
			_, err := n.Put(ctx, "box", "new", bytes.NewReader(make([]byte, size)), replication.PutOptions{Size: int64(size)})
			if !object.IsKind(err, object.KindQuota) || !strings.Contains(err.Error(), want) {
				t.Errorf("%d bytes: %v, want %s", size, err, want)
			}
		}
		refused(1001, "quota of 1000 bytes would")
		MustPut(t, n, "a", nil)
		MustPut(t, n, "b", nil)
		refused(1, "quota of 2 files")
		refused(1001, "both")
	})
}
