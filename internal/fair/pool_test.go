package fair

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

// takeAll takes single units until the pool refuses one.
func takeAll(p *Pool, user string) (n int64) {
	for p.TryAcquire(user, 1) {
		n++
	}
	return n
}

func TestReserveOutlastsSeveralGreedyUsers(t *testing.T) {
	p := NewPool(1024, 256)
	if got := takeAll(p, "first"); got != 1024 {
		t.Errorf("a lone user got %d of 1024", got)
	}
	for i := range 10 {
		if takeAll(p, fmt.Sprint(i)) == 0 {
			t.Fatalf("user %d got nothing", i)
		}
	}
	for i := range 1000 {
		takeAll(p, fmt.Sprint(i))
	}
	if used, _ := p.Usage(); used != 1280 {
		t.Errorf("%d of 1280 are used", used)
	}
}

func TestPoolServesTheUserWhoHoldsLeast(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(8, 0)
		takeAll(p, "a")
		var order []string
		for _, name := range []string{"a1", "a2", "b1", "b2", "c1"} {
			go func() {
				if p.Acquire(t.Context(), name[:1], 1) == nil {
					order = append(order, name)
				}
			}()
			synctest.Wait()
		}
		for range 5 {
			p.Release("a", 1)
			synctest.Wait()
		}
		if want := []string{"b1", "c1", "b2", "a1", "a2"}; !slices.Equal(order, want) {
			t.Errorf("served %v, want %v", order, want)
		}
	})
}

func TestLargeWaiterIsNotPassedUntilItLeaves(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p, start := NewPool(8, 0), time.Now()
		p.TryAcquire("a", 4)
		go p.AcquireWithin(t.Context(), "a", 8, time.Second)
		synctest.Wait()
		if err := p.AcquireWithin(t.Context(), "a", 1, time.Minute); err != nil || time.Since(start) != time.Second {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

func TestPoolLosesNothingToTimeouts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(16, 4)
		var all sync.WaitGroup
		for seed := range uint64(32) {
			all.Go(func() {
				r, user := rand.New(rand.NewPCG(seed, 0)), fmt.Sprint(seed%5)
				for range 200 {
					n := 1 + r.Int64N(8)
					if p.AcquireWithin(context.Background(), user, n, time.Duration(r.IntN(4))) != nil {
						continue
					}
					if used, _ := p.Usage(); used > 20 {
						t.Errorf("%d of 20 are used", used)
					}
					time.Sleep(time.Duration(r.IntN(3)))
					p.Release(user, n)
				}
			})
		}
		all.Wait()
		if used, contended := p.Usage(); used != 0 || contended || len(p.accounts) > 0 {
			t.Errorf("%d used, waiters %t, %d accounts", used, contended, len(p.accounts))
		}
	})
}
