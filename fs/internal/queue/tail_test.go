package queue

import (
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestReservationFollowsTheCallsThatUseOlderIDs(t *testing.T) {
	const calls = 2 * tailCalls
	for reservedBy, inTail := range map[uint64]bool{calls - tailCalls: false, calls: true} {
		q := New(Options{Lock: &sync.Mutex{}, Cache: noCache{}, Go: func(func()) bool { return false }}) // nothing is sent
		q.Lock.Lock()
		for i := range calls {
			q.Push("", &Call{BatchCall: api.BatchCall{Op: api.BatchCreate, Inode: api.ID(i + 1)}})
		}
		head := q.openBatch()
		head.reserve, head.reservedBy = &IDs{}, reservedBy
		q.sealHead(head, tailBytes, time.Hour)
		if tail := q.openBatch(); (tail.reserve != nil) != inTail || (head.reserve != nil) == inTail {
			t.Errorf("for call %d the head reserves %v, and the tail %v", reservedBy, head.reserve, tail.reserve)
		}
		q.Lock.Unlock()
	}
}

// noCache serves a queue that sends nothing.
type noCache struct{ Cache }

func (noCache) Sealing(*Call) {}
