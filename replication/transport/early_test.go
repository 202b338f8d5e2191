package transport

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

func TestEarlyEntriesAreSentOnceAndAnswerRaftsRequest(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		a, b, _ := pair(t)
		from, err := a.Group(1)
		must(t, err)
		to, err := b.Group(1)
		must(t, err)
		var mu sync.Mutex
		var received []string
		go answerAll(to, func(r *raft.AppendEntriesRequest) bool {
			mu.Lock()
			defer mu.Unlock()
			if len(r.Entries) > 0 {
				received = append(received, fmt.Sprintf("%d+%d", r.PrevLogEntry, len(r.Entries)))
			}
			return r.PrevLogEntry != 46
		})
		must(t, from.AppendEntries("b", "b", request(40), &raft.AppendEntriesResponse{})) // connects
		opened, err := from.AppendEntriesPipeline("b", "b")
		must(t, err)
		pl := opened.(*pipeline)
		entries := func(prev uint64, n int) (list []*raft.Log) {
			for i := range uint64(n) {
				list = append(list, &raft.Log{Index: prev + i + 1, Term: 5, Data: []byte("x")})
			}
			return list
		}
		awaitResponses := func() {
			t.Helper()
			eventually(t, "all requests are answered", func() bool { return len(pl.slots) == 0 })
		}
		appendEntries := func(prev uint64, n int) (success bool) {
			t.Helper()
			args := request(prev)
			args.Entries = entries(prev, n)
			f, err := pl.AppendEntries(args, &raft.AppendEntriesResponse{})
			must(t, err)
			select {
			case got := <-pl.Consumer():
				if got != f || got.Request() != args || got.Error() != nil {
					t.Fatalf("the future of %+v is that of %+v, %v", args, got.Request(), got.Error())
				}
			case <-time.After(time.Minute):
				t.Fatalf("%+v was not answered", args)
			}
			awaitResponses()
			return f.Response().Success
		}

		pl.SendEarly(entries(40, 1), 40) // Raft has made no request that it could follow
		appendEntries(40, 1)

		pl.SendEarly(entries(42, 1), 40) // a gap
		pl.SendEarly([]*raft.Log{{Index: 42, Term: 6}}, 40)
		pl.SendEarly([]*raft.Log{{Index: 42, Term: 5, Data: make([]byte, maxEarlyBytes)}}, 40)
		pl.SendEarly(entries(41, 2), 40)
		awaitResponses()
		if len(pl.Consumer()) > 0 {
			t.Fatal("Raft got a response before the leader had synced the entries")
		}
		if !appendEntries(41, 2) {
			t.Error("the follower's success was lost")
		}

		pl.SendEarly(entries(43, 1), 40)
		appendEntries(43, 3) // more than was sent early

		pl.SendEarly(entries(46, 1), 40)
		if appendEntries(46, 1) {
			t.Error("the follower's refusal was lost")
		}

		must(t, pl.Close())
		pl.SendEarly(entries(47, 1), 40)
		awaitResponses()
		mu.Lock()
		defer mu.Unlock()
		if want := []string{"40+1", "41+2", "43+1", "43+3", "46+1"}; !slices.Equal(received, want) {
			t.Errorf("the follower received %v, want %v", received, want)
		}
	})
}
