package simulate

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// withLimitedHolder runs a test in both modes. The holder is a tenant with a quota and these rates, and
// the other mount is root's.
func withLimitedHolder(t *testing.T, rates api.Limits, run func(t *testing.T, r *rivals)) {
	for name, writeback := range map[string]bool{"default": false, "writeback": true} {
		t.Run(name, func(t *testing.T) {
			sim.RunSerial(t, func(t *testing.T) {
				r := &rivals{scenario: &scenario{t: t, quota: true, rng: rand.New(rand.NewPCG(1, 0))}}
				r.startCluster()
				must(t, r.admin.SetLimits(t.Context(), api.LimitsChange{User: "tenant", Set: rates}))
				time.Sleep(2 * time.Second)
				r.holder, r.other = r.newProgram(r.mount("holder", writeback, r.users[1])), r.newProgram(r.mount("other", writeback, r.users[0]))
				defer r.holder.unmount()
				defer r.other.unmount()
				run(t, r)
			})
		})
	}
}

func TestMountKeepsToItsRequestRate(t *testing.T) {
	const perSecond, files = 2, 20
	withLimitedHolder(t, api.Limits{RequestsPerSecond: new(int64(perSecond))}, func(t *testing.T, r *rivals) {
		start, want := time.Now(), map[string]string{}
		for i := range files {
			name := fmt.Sprint(i)
			r.holder.create(r.at(name), func(d descriptor) { d.write(name, true) })
			want[name] = name
		}
		took, requests := time.Since(start), time.Duration(r.holder.requests.Load())
		if took < (files-5)*time.Second/perSecond || took > (requests+10)*time.Second/perSecond {
			t.Errorf("%d requests took %v", requests, took)
		}
		r.expectContent(want)
	})
}

// The holder has buffered two minutes of its rate, which is longer than every timeout.
func TestRateDelaysNoUnlock(t *testing.T) {
	limits := api.Limits{RequestsPerSecond: new(int64(1)), BytesPerSecond: new(int64(8 << 10))}
	withLimitedHolder(t, limits, func(t *testing.T, r *rivals) {
		ctx, data, lock := t.Context(), strings.Repeat("x", 1<<20), r.create("lock")
		must(t, r.holder.core.Lock(ctx, lock, wholeLock, nil))
		o, err := r.other.core.BeginOpen(ctx, lock.File.ID, syscall.O_RDWR)
		must(t, err)
		wanted, err := r.other.core.Open(ctx, o, nil)
		must(t, err)
		must(t, r.write(lock, 0, data))

		start := time.Now()
		must(t, r.holder.core.Unlock(ctx, lock, wholeLock))
		must(t, r.other.core.Lock(ctx, wanted, wholeLock, ctx))
		r.other.create(r.at("new"), func(d descriptor) { d.write("new", true) })
		n, err := r.admin.GetAttr(ctx, lock.File.ID)
		if must(t, err); n.Size != 1<<20 || time.Since(start) > 500*time.Millisecond {
			t.Errorf("the lock and the directory passed on after %v, with %d bytes", time.Since(start), n.Size)
		}

		written := background(func() error { return r.write(lock, 0, "y") })
		if time.Sleep(opTimeout + 5*time.Second); len(written) > 0 {
			t.Fatalf("the next write did not wait for the debt: %v", <-written)
		}
		start = time.Now()
		must(t, r.admin.SetLimits(ctx, api.LimitsChange{User: "tenant", Set: api.Limits{BytesPerSecond: new(int64(api.Unlimited))}}))
		if must(t, <-written); time.Since(start) > 6*time.Second {
			t.Errorf("it went on %v after the limit was lifted", time.Since(start))
		}
	})
}
