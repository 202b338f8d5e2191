package admit

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

func TestDebtOfMountsLeavesOthersHalfTheRate(t *testing.T) {
	start := time.Unix(1000, 0)
	m, now := newMeter(100, new(clocks)), start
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
	l := new(ledger).limiter(0, Rates{Bytes: 1 << 10})
	request := func(class Class, movesData bool, prefer string) *Request {
		return &Request{class: class, onCredit: true, caller: Caller{MovesData: movesData}, http: &http.Request{Header: http.Header{"Prefer": {prefer}}}}
	}
	requests := []*Request{request(Ordinary, true, credit.Prefer), request(Ordinary, true, credit.PreferOverdraft),
		request(Ordinary, false, credit.Prefer), request(Flush, false, "")}
	for _, step := range []struct {
		bytes  int64
		served string
	}{{byteCredit / 2, "[true true true true]"}, {byteCredit, "[false true true true]"}, {(overdraft - 1) * byteCredit, "[false false false false]"}} {
		l.chargeBytes(step.bytes, true)
		var served []bool
		for _, r := range requests {
			exceeded, _ := l.admit(r.loan())
			served = append(served, exceeded == "")
		}
		if fmt.Sprint(served) != step.served {
			t.Errorf("after %d more bytes, data, awaited data, a lookup and a batch are served: %v", step.bytes, served)
		}
	}
}

func TestThousandTransfersKeepToTheRate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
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

func TestOneTransferCannotOutrunTheOverdraft(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rate, size = 10 << 20, 2 * overdraft * byteCredit
		c, start, caller := New(1), time.Now(), Caller{Rates: func() Rates { return Rates{Bytes: rate} }}
		move := func(size int64) {
			r := &Request{c: c, caller: caller, limiter: c.limiterOf(caller), onCredit: true}
			for r.Context = t.Context(); r.moved < size; {
				r.Moved(r.transfer(1 << 20))
			}
		}
		if move(size); time.Since(start) < size/2/rate*time.Second {
			t.Errorf("twice the overdraft moved in %v", time.Since(start))
		}
		start = time.Now()
		if move(16 << 20); time.Since(start) > 0 {
			t.Errorf("a mount's request that was admitted took %v", time.Since(start))
		}
	})
}
