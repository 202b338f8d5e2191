package group

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

// beatsIn counts the heartbeats in ten seconds after ten of warm-up, and returns their longest gap.
// Raft pauses 150 ms after a response, and the transport sends at multiples of 100 ms.
func beatsIn(writes bool, response time.Duration) (count int, gap time.Duration) {
	var r rhythm
	start := time.Unix(1000, 37e6)
	for now, last := start, start; now.Sub(start) < 20*time.Second; {
		if now = now.Add(150 * time.Millisecond); writes {
			r.stores(1, now)
		}
		sent := now.Add(r.delay("f", now))
		now = sent.Truncate(100 * time.Millisecond).Add(100 * time.Millisecond)
		if gap, last = max(gap, now.Sub(last)), now; now.Sub(start) >= 10*time.Second && now.Sub(start) < 20*time.Second {
			count++
		}
		now = now.Add(response)
		r.heard("f", sent, now)
	}
	return count, gap
}

func TestIdleGroupsBeatSlowly(t *testing.T) {
	if count, gap := beatsIn(false, time.Millisecond); count < 16 || count > 17 || gap > idleBeat {
		t.Errorf("idle: %d heartbeats, up to %v apart", count, gap)
	}
	if count, _ := beatsIn(true, time.Millisecond); count != 50 {
		t.Errorf("with entries: %d heartbeats", count)
	}
	if _, gap := beatsIn(false, 200*time.Millisecond); gap >= leaseFor {
		t.Errorf("with slow responses: up to %v apart", gap)
	}
}

// A pipeline rests only while nothing can be waiting for it.
func TestRestEndsWithTheNextEntry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var r rhythm
		rested := func(last, committed uint64) time.Duration {
			began := time.Now()
			r.rest(&raft.AppendEntriesRequest{PrevLogEntry: last, LeaderCommitIndex: committed}, nil)
			return time.Since(began)
		}
		r.stores(7, time.Now())
		active := rested(7, 7)
		time.Sleep(idleAfter)
		if active != 0 || rested(6, 6) != 0 || rested(7, 6) != 0 {
			t.Fatal("it rested while the group was active, or an entry was not stored or committed yet")
		}
		time.AfterFunc(time.Second, func() { r.stores(8, time.Now()) })
		if got := rested(7, 7); got != time.Second {
			t.Fatalf("it rested for %v", got)
		}
	})
}
