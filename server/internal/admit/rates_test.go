package admit

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestDebtOfMountsLeavesOthersHalfTheRate(t *testing.T) {
	start := time.Unix(1000, 0)
	m, now := meter{perSecond: 100}, start
	m.charge(now, 10_000, true)
	for range 110 {
		now = now.Add(max(m.charge(now, 10, false), 0))
	}
	// Of each total, 100 units are the burst.
	if took, paid := now.Sub(start), m.debt(start); took != 20*time.Second || paid != 110*time.Second {
		t.Errorf("1,100 units took %v, and all 11,100 are paid after %v", took, paid)
	}
}

func TestCreditIsBounded(t *testing.T) {
	l := &limiter{bytes: meter{perSecond: 1 << 10}}
	l.chargeBytes(byteCredit/2, true)
	if exceeded, _ := l.admit(true, true); exceeded != "" {
		t.Errorf("half the credit exceeds %s", exceeded)
	}
	l.chargeBytes(byteCredit, true)
	if exceeded, _ := l.admit(true, true); exceeded == "" {
		t.Error("a client that never pauses is still served")
	}
	if exceeded, _ := l.admit(true, false); exceeded != "" {
		t.Error("the debt of bytes refuses a batch")
	}
}

func TestThousandTransfersKeepToTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, start, caller := New(1), time.Now(), Caller{Rates: func() Rates { return Rates{Bytes: 10 << 20} }}
		var all sync.WaitGroup
		var moved atomic.Int64
		for range 1000 {
			r := &Request{c: c, caller: caller, limiter: c.limiterOf(caller)}
			r.Context = t.Context()
			all.Go(func() {
				for time.Since(start) < time.Minute {
					n := r.transfer(1 << 20)
					r.Moved(n)
					moved.Add(int64(n))
				}
			})
		}
		if all.Wait(); moved.Load()>>20 < 600 || moved.Load()>>20 > 800 {
			t.Errorf("%d MiB moved in a minute, at 10 MiB/s", moved.Load()>>20)
		}
	})
}
