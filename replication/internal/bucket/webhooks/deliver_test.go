package webhooks

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

// A file that a program is still writing on a mount must not be reported half written.
func TestQuietPeriodOutlastsMountWriteback(t *testing.T) {
	t.Parallel()
	if limit := fs.DefaultWritebackDelay * 5 / 4; quietPeriod <= limit {
		t.Fatalf("mounts buffer writes for up to %v, but a file is reported after %v", limit, quietPeriod)
	}
}

func TestOldestEventsAreDroppedFirst(t *testing.T) {
	t.Parallel()
	now := time.Now()
	list := make([]namespace.Posted, 3)
	for i := range list {
		list[i].Time = now.Add(time.Duration(i)*time.Minute - maxEventAge - 90*time.Second).UnixNano()
	}
	for _, test := range []struct{ count, want int }{{3, 2}, {maxOutbox, 2}, {maxOutbox + 2, 2}, {maxOutbox + 3, 3},
		{maxOutbox + 9, 3}} {
		if got := countOverdue(list, int64(test.count), maxOutbox, now); got != test.want {
			t.Errorf("%d pending: dropped %d, want %d", test.count, got, test.want)
		}
	}
}
