package simulate

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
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

const slowRate = 64 << 10

// atOneNode runs a test in which both mounts use one node. The holder is a tenant, and has locked a file.
func atOneNode(t *testing.T, writeback bool, run func(t *testing.T, r *rivals, locked *client.Handle)) {
	sim.RunSerial(t, func(t *testing.T) {
		r := &rivals{scenario: &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0))}}
		r.startCluster()
		r.endpoint = r.cluster.Nodes[0].API
		r.holder, r.other = r.newProgram(r.mount("holder", writeback, r.users[1])), r.newProgram(r.mount("other", false, r.users[0]))
		defer r.holder.unmount()
		defer r.other.unmount()
		locked := r.create("lock")
		must(t, r.holder.core.Lock(t.Context(), locked, wholeLock, nil))
		run(t, r, locked)
	})
}

func (r *rivals) limitHolder(rates api.Limits) {
	must(r.t, r.admin.SetLimits(r.t.Context(), api.LimitsChange{User: "tenant", Set: rates}))
	time.Sleep(2 * time.Second)
}

// limitBytes limits the holder's user. With useCredit, another of its clients uses up the credit, and five
// minutes of the rate beyond it.
func (r *rivals) limitBytes() (useCredit func()) {
	sparse, buf, ctx := r.create("sparse"), make([]byte, 1<<30/8+300*slowRate/8), r.t.Context()
	must(r.t, r.holder.core.Sync(ctx, r.holder, sparse))
	_, err := r.admin.SetAttr(ctx, sparse.File.ID, api.SetAttr{Size: new(int64(len(buf)))})
	must(r.t, err)
	r.limitHolder(api.Limits{BytesPerSecond: new(int64(slowRate))})
	return func() {
		for range 8 {
			_, err = r.holder.api.ReadRange(credit.With(ctx, new(credit.Account)), sparse.File.ID, 0, buf, 0)
			must(r.t, err)
		}
	}
}

func withUsedCredit(t *testing.T, run func(t *testing.T, r *rivals, locked *client.Handle)) {
	atOneNode(t, false, func(t *testing.T, r *rivals, locked *client.Handle) {
		r.limitBytes()()
		run(t, r, locked)
	})
}

func sharedLock() object.Lock {
	l := wholeLock
	l.Exclusive = false
	return l
}

// writeMapped writes as the kernel does for a shared mapping.
func (r *rivals) writeMapped(h *client.Handle, size int) error {
	for page, off := make([]byte, 128<<10), 0; off < size; off += len(page) {
		if _, err := r.holder.core.Write(r.t.Context(), h, content.Write{Off: int64(off), Data: page, Mapped: true}); err != nil {
			return err
		}
	}
	return nil
}

func (r *rivals) expectSize(h *client.Handle, size int64) {
	r.t.Helper()
	n, err := r.admin.GetAttr(r.t.Context(), h.File.ID)
	if must(r.t, err); n.Size != size {
		r.t.Errorf("the cluster has %d of %d bytes", n.Size, size)
	}
}

func TestMappingBeyondTheCreditSlowsDownAndFailsNothing(t *testing.T) {
	withUsedCredit(t, func(t *testing.T, r *rivals, h *client.Handle) {
		const size = 40 << 20 // more than the mount can buffer
		start := time.Now()
		must(t, r.writeMapped(h, size))
		must(t, r.holder.core.Writer.Sync(t.Context(), r.holder, h))
		if r.expectSize(h, size); time.Since(start) < size/slowRate*time.Second {
			t.Errorf("it took only %v", time.Since(start))
		}
	})
}

func TestWaitForTheRateEndsOnASignalAndInAnOutage(t *testing.T) {
	withUsedCredit(t, func(t *testing.T, r *rivals, h *client.Handle) {
		must(t, r.writeMapped(h, 1<<20))
		ctx, signal := context.WithCancelCause(t.Context())
		time.AfterFunc(2*opTimeout, func() { signal(op.ErrInterrupted) })
		if err := r.holder.core.Writer.Sync(ctx, r.holder, h); !object.IsKind(err, object.KindCanceled) {
			t.Fatalf("an fsync until a signal: %v", err)
		}
		r.holder.refusing.Store(true)
		start := time.Now()
		if err := r.holder.core.Writer.Sync(t.Context(), r.holder, h); err == nil || time.Since(start) > 2*opTimeout+time.Second {
			t.Errorf("in an outage, an fsync ended after %v: %v", time.Since(start), err)
		}
		r.holder.refusing.Store(false)
		must(t, r.holder.core.Writer.Sync(t.Context(), r.holder, h))
		r.expectSize(h, 1<<20)
	})
}

func TestUsedCreditDelaysNoUnlock(t *testing.T) {
	for name, release := range map[string]func(*program, *client.Handle) error{
		"unlock":    func(p *program, h *client.Handle) error { return p.core.Unlock(p.ctx, h, wholeLock) },
		"downgrade": func(p *program, h *client.Handle) error { return p.core.Lock(p.ctx, h, sharedLock(), nil) },
		"close":     func(p *program, h *client.Handle) error { return p.core.Close(p.ctx, p, h, wholeLock.Owner) },
	} {
		t.Run(name, func(t *testing.T) {
			withUsedCredit(t, func(t *testing.T, r *rivals, h *client.Handle) {
				must(t, r.writeMapped(h, 1<<20))
				synced := background(func() error { return r.holder.core.Writer.Sync(t.Context(), r.holder, h) })
				if time.Sleep(10 * time.Second); len(synced) > 0 {
					t.Fatalf("a flush that no other client waits for was not held back: %v", <-synced)
				}
				start := time.Now()
				if must(t, release(r.holder, h)); time.Since(start) > 200*time.Millisecond {
					t.Errorf("it took %v", time.Since(start))
				}
				must(t, <-synced)
				r.expectSize(h, 1<<20)

				// Otherwise a program that writes through a mapping under locks would never pause.
				ctx, cancel := context.WithTimeout(t.Context(), opTimeout)
				defer cancel()
				if r.holder.core.Lock(ctx, h, wholeLock, nil) == nil {
					t.Error("the next lock did not wait for the debt")
				}
			})
		})
	}
}

// While a flush is refused, the holder queues calls under a claim.
func TestUsedCreditDelaysNoRecall(t *testing.T) {
	atOneNode(t, true, func(t *testing.T, r *rivals, h *client.Handle) {
		r.limitBytes()()
		must(t, r.writeMapped(h, 1<<20))
		synced := background(func() error { return r.holder.core.Writer.Sync(t.Context(), r.holder, h) })
		time.Sleep(10 * time.Second)
		r.holder.list(r.root)
		const files = 8
		for i := range files { // without data, which would pause
			r.holder.create(r.at(fmt.Sprint(i)), func(descriptor) {})
		}
		if _, queued := r.holder.core.Pipeline.Queued(0); queued == 0 {
			t.Fatal("nothing is queued")
		}
		start := time.Now()
		if names := r.other.list(r.root); names[fmt.Sprint(files-1)] == 0 || time.Since(start) > 200*time.Millisecond {
			t.Errorf("after %v, the other mount has listed %v", time.Since(start), names)
		}
		if len(synced) > 0 {
			t.Fatalf("a flush that no other client waits for was not held back: %v", <-synced)
		}
		must(t, <-synced)
	})
}

func TestUsedCreditOfRequestsDelaysNoDowngrade(t *testing.T) {
	for name, locks := range map[string]int{"at the cluster": 0, "cached": 20} {
		t.Run(name, func(t *testing.T) {
			atOneNode(t, false, func(t *testing.T, r *rivals, h *client.Handle) {
				ctx, core := t.Context(), r.holder.core
				o, err := r.other.core.BeginOpen(ctx, h.File.ID, syscall.O_RDWR)
				must(t, err)
				wanted, err := r.other.core.Open(ctx, o, nil)
				must(t, err)
				for range locks {
					must(t, core.Lock(ctx, h, wholeLock, nil))
					time.Sleep(20 * time.Millisecond)
				}
				limited := background(func() error { r.limitHolder(api.Limits{RequestsPerSecond: new(int64(1))}); return nil })
				for ; len(limited) == 0; time.Sleep(20 * time.Millisecond) {
					if locks > 0 { // an idle cache would end
						must(t, core.Lock(ctx, h, wholeLock, nil))
					}
				}
				careless := new(credit.Account)
				defer careless.Urge()()
				must(t, op.Parallel(128, make([]int, 1<<14+100), func(int) error {
					_, err := r.holder.api.GetAttr(credit.With(ctx, careless), h.File.ID)
					return err
				}))
				_, err = r.holder.api.GetAttr(ctx, h.File.ID) // it takes the half of the rate that is left
				must(t, err)

				start := time.Now()
				must(t, core.Lock(ctx, h, sharedLock(), nil))
				if must(t, r.other.core.Lock(ctx, wanted, sharedLock(), ctx)); time.Since(start) > 200*time.Millisecond {
					t.Errorf("a reader got the lock after %v", time.Since(start))
				}
			})
		})
	}
}
