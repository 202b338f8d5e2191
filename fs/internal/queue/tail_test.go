package queue

import (
	"context"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestReservationFollowsTheCallsThatUseOlderIDs(t *testing.T) {
	const calls = 2 * tailCalls
	for reservedBy, inTail := range map[uint64]bool{calls - tailCalls: false, calls: true} {
		q := unsent(Options{Monitor: op.NewMonitor(nil)})
		q.Monitor.Lock()
		for i := range calls {
			q.Push("", &Call{BatchCall: api.BatchCall{Op: api.BatchCreate, Inode: api.ID(i + 1)}})
		}
		head := q.openBatch()
		head.reserve, head.reservedBy = &IDs{}, reservedBy
		q.sealHead(head, tailBytes, time.Hour)
		if tail := q.openBatch(); (tail.reserve != nil) != inTail || (head.reserve != nil) == inTail {
			t.Errorf("for call %d the head reserves %v, and the tail %v", reservedBy, head.reserve, tail.reserve)
		}
		q.Monitor.Unlock()
	}
}

func TestAmendedCallNamesThoseThatItOvertakes(t *testing.T) {
	q := unsent(Options{Monitor: op.NewMonitor(nil)})
	q.Monitor.Lock()
	defer q.Monitor.Unlock()
	for id := range api.ID(4) {
		if q.Push("", &Call{BatchCall: api.BatchCall{Op: api.BatchCreate, Inode: id + 1}}); id == 2 {
			q.Amend(q.Born(1), func() {})
		}
	}
	q.Mark(2, "name")
	for i, want := range []int{3, 1, 0, 0} {
		if got := overtaken(q.openBatch().calls[i:]); got != want {
			t.Errorf("call %d overtakes %d, want %d", i, got, want)
		}
	}
}

// unsent returns a queue that sends nothing by itself.
func unsent(o Options) *Queue {
	o.Losses = new(Losses)
	q := New(o)
	q.Owner, q.sending = noOwner{}, true
	return q
}

// noOwner serves a queue that sends nothing.
type noOwner struct{ Owner }

func (noOwner) Sealing(*Call) {}

// refusingCluster refuses every batch with an error.
type refusingCluster struct{ err error }

func (c refusingCluster) ApplyBatch(context.Context, api.Batch) (*api.BatchApplied, error) {
	return nil, c.err
}

func TestRefusedCredentialsLoseNoCall(t *testing.T) {
	wantCallKept(t, object.Errorf(object.KindUnauthenticated, "expired"))
}

func TestLimitOfAProxyLosesNoCall(t *testing.T) {
	wantCallKept(t, &object.Error{Kind: object.KindTooLarge, Err: api.ErrNoVerdict})
}

func wantCallKept(t *testing.T, failure error) {
	begin := func() (context.Context, func()) { return t.Context(), func() {} }
	tokens := 0
	q := unsent(Options{Monitor: op.NewMonitor(begin),
		Keep:    func(context.Context) (context.Context, func()) { tokens++; return begin() },
		Cluster: refusingCluster{failure}})
	q.Monitor.Lock()
	defer q.Monitor.Unlock()
	q.Push("", &Call{BatchCall: api.BatchCall{Op: api.BatchCreate, Inode: 1}})
	q.Seal()
	for range 2 {
		if b := q.batches[0]; q.sendBatch(b) == nil || len(b.calls) != 1 {
			t.Errorf("the batch is not to be repeated, and has %d calls", len(b.calls))
		}
	}
	if tokens != 1 {
		t.Errorf("the call was sent under %d tokens, and so may be applied as often", tokens)
	}
}
