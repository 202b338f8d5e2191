package outbox

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

// TestMountsAreQuieter: a file that a program goes on writing on a mount is not told as a half.
func TestMountsAreQuieter(t *testing.T) {
	t.Parallel()
	if most := fs.DefaultWritebackDelay * 5 / 4; quietFor <= most {
		t.Fatalf("mounts keep what is written for up to %v, and a file is told after %v", most, quietFor)
	}
}

// TestOverdue: what is too old, or too much, is given up, the oldest first.
func TestOverdue(t *testing.T) {
	t.Parallel()
	now := time.Now()
	list := make([]namespace.Posted, 3)
	for i := range list {
		list[i].Time = now.Add(time.Duration(i)*time.Minute - maxNoticeAge - 90*time.Second).UnixNano()
	}
	for _, test := range []struct{ count, want int }{{3, 2}, {maxOutbox, 2}, {maxOutbox + 2, 2}, {maxOutbox + 3, 3}, {maxOutbox + 9, 3}} {
		if got := overdue(list, int64(test.count), maxOutbox, now); got != test.want {
			t.Errorf("of %d: %d, want %d", test.count, got, test.want)
		}
	}
}
