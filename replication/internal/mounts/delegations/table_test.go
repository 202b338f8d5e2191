package delegations

import (
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const testLease = 800 * time.Millisecond

var (
	testDir    = object.NewInodeID(1, 1, 0)
	testBucket = object.NewInodeID(1, 3, 0)
	testFile   = object.NewInodeID(1, 2, 0)
	mount      = namespace.HolderID{1}
)

// bench is a table with one holder, in a simulation.
type bench struct {
	*testing.T
	*table
	term, seq, epoch uint64
	logged           sim.Log
}

func onBench(t *testing.T, test func(b *bench)) {
	sim.Run(t, func(t *testing.T) {
		b := &bench{T: t, term: 1}
		b.table = newTable(func(object.PartitionID) (uint64, time.Duration) { return b.term, testLease }, slog.New(slog.NewTextHandler(&b.logged, nil)))
		test(b)
	})
}

// acquire asks for testDir with testFile, and runs during while the page is read.
func (b *bench) acquire(during func()) (granted, covered bool) {
	w := b.openWindow(b.Context(), testDir.Partition(), testDir)
	if w == nil {
		return false, false
	}
	defer b.closeWindow(1, w)
	if during != nil {
		during()
	}
	b.seq++
	entries := []Entry{{Attr: &object.Inode{ID: testFile}, Covered: true}}
	g := b.grant(&Request{Holder: mount, Seq: b.seq, Dir: testDir}, w, &Page{Dir: &object.Inode{ID: testDir, Bucket: testBucket}, Entries: entries}, nil, time.Now())
	if g != nil {
		b.epoch = g.Epoch
	}
	return g != nil, g != nil && entries[0].Covered
}

func (b *bench) mustAcquire() {
	b.Helper()
	if granted, covered := b.acquire(nil); !granted || !covered {
		b.Fatalf("granted: %v, covered: %v", granted, covered)
	}
}

func (b *bench) poll(req Renewal) *Renewed {
	if req.Holder, req.Epoch = mount, b.epoch; req.Seq == 0 {
		b.seq++
		req.Seq = b.seq
	}
	resp, err := b.renew(b.Context(), &req, func() *control.State { return nil })
	if err != nil {
		b.Error(err)
	}
	return resp
}

// begin passes another client's change through the gate.
func (b *bench) begin(ino object.InodeID) (final func()) {
	final, err := b.admit(b.Context(), 1, func() change { return change{footprint: []object.InodeID{ino}} })
	if err != nil {
		b.Error(err)
	}
	return final
}

// write returns how long another client's change waits.
func (b *bench) write(ino object.InodeID) time.Duration {
	start := time.Now()
	b.begin(ino)()
	return time.Since(start)
}

func (b *bench) wantWait(ino object.InodeID, want time.Duration) {
	b.Helper()
	if got := b.write(ino); got != want {
		b.Errorf("the change waited for %v, want %v", got, want)
	}
}

func TestLiveHolderDelaysNobody(t *testing.T) {
	onBench(t, func(b *bench) {
		b.mustAcquire()
		go func() {
			resp := b.poll(Renewal{Wait: MaxWait})
			if !slices.Equal(resp.Recalls, []object.InodeID{testDir}) {
				b.Errorf("recalls: %v", resp.Recalls)
			}
			b.poll(Renewal{Acked: resp.Last})
		}()
		b.wantWait(testFile, 0)
		if synctest.Wait(); b.inodes != 0 {
			b.Errorf("%d inodes are still delegated", b.inodes)
		}
	})
}

func TestSilentHolderDelaysEveryWriterOnce(t *testing.T) {
	onBench(t, func(b *bench) {
		b.mustAcquire()
		go b.wantWait(testFile, testLease)
		b.wantWait(testDir, testLease)
		synctest.Wait()
		b.wantWait(testDir, 0)
		if resp := b.poll(Renewal{}); len(resp.Recalls) != 1 {
			b.Errorf("its next renewal has the recalls %v", resp.Recalls)
		}
	})
}

func TestHolderThatIgnoresARecallLosesItsLease(t *testing.T) {
	onBench(t, func(b *bench) {
		b.mustAcquire()
		go func() {
			for tick := time.Tick(100 * time.Millisecond); b.Context().Err() == nil; <-tick {
				if resp := b.poll(Renewal{}); len(resp.Leases) == 0 {
					return
				}
			}
		}()
		if got := b.write(testDir); got < recallGrace || got > recallGrace+testLease+100*time.Millisecond {
			b.Errorf("the change waited for %v", got)
		}
	})
}

func TestClaimsOutlastTheLease(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(b *bench)
		want    time.Duration // from another client's change until the claims end
	}{
		"silent":     {func(*bench) {}, testLease + claimGrace},
		"ended":      {func(b *bench) { b.poll(Renewal{End: true}) }, 0},
		"restricted": {func(b *bench) { b.holders[mount].scope = &Scope{} }, testLease + claimGrace},
		"stuck": {func(b *bench) {
			go func() {
				for tick := time.Tick(10 * time.Millisecond); b.Context().Err() == nil; <-tick {
					b.poll(Renewal{})
				}
			}()
		}, testLease + claimGrace},
	} {
		t.Run(name, func(t *testing.T) {
			onBench(t, func(b *bench) {
				b.mustAcquire()
				c.prepare(b)
				start := time.Now()
				for b.write(testDir); b.lapsedHolders(1, time.Now())[mount]; {
					time.Sleep(gracePoll)
				}
				if got := time.Since(start); (got - c.want).Abs() > 2*gracePoll {
					b.Errorf("the claims lasted for %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestIdleHolderDelaysNobodyUnlessTheRequestIsLate(t *testing.T) {
	onBench(t, func(b *bench) {
		b.mustAcquire()
		b.poll(Renewal{Idle: true})
		b.wantWait(testDir, 0)
		b.poll(Renewal{Acked: 1})
		b.mustAcquire()
		b.poll(Renewal{Idle: true, Returned: []object.InodeID{testDir}, Seq: b.seq - 1})
		b.wantWait(testDir, testLease)
	})
}

func TestGrantExcludesWhatMayBeChanging(t *testing.T) {
	onBench(t, func(b *bench) {
		undecoded := b.begin(testDir) // the partition has no delegations yet
		if granted, _ := b.acquire(nil); granted {
			b.Error("granted beside an entry of unknown footprint")
		}
		undecoded()
		if granted, _ := b.acquire(func() { b.write(testDir) }); granted {
			b.Error("granted although the directory changed during the read")
		}
		var final func()
		if granted, covered := b.acquire(func() { final = b.begin(testFile) }); !granted || covered {
			b.Errorf("a file changed during the read: granted %v, covered %v", granted, covered)
		}
		if _, covered := b.acquire(nil); covered {
			b.Error("a file is covered while its change is in flight")
		}
		final()
		if granted, _ := b.acquire(func() { b.term++ }); granted {
			b.Error("granted across a change of term")
		}
	})
}

func TestContendedDirectoryIsNotDelegatedForAWhile(t *testing.T) {
	onBench(t, func(b *bench) {
		for recall := range uint64(2) {
			b.mustAcquire()
			b.poll(Renewal{Idle: true})
			b.write(testDir)
			b.poll(Renewal{Acked: recall + 1})
		}
		if granted, _ := b.acquire(nil); granted {
			b.Error("granted after two recalls")
		}
		<-time.After(contentionPause)
		b.mustAcquire()
	})
}

func TestEndedHolderIsWaitedOutAndForgotten(t *testing.T) {
	onBench(t, func(b *bench) {
		b.mustAcquire()
		renewWithQuotaOn := func(bucket object.InodeID) (*Renewed, error) {
			state := &control.State{Quotas: []control.Quota{{Bucket: bucket, Bytes: 1}}}
			return b.renew(b.Context(), &Renewal{Holder: mount, Epoch: b.epoch, Seq: 9}, func() *control.State { return state })
		}
		if resp, err := renewWithQuotaOn(testBucket + 1); err != nil || resp.Ended {
			b.Errorf("after a change in another bucket: %+v, %v", resp, err)
		}
		if resp, err := renewWithQuotaOn(testBucket); err != nil || !resp.Ended {
			b.Errorf("after a change of settings: %+v, %v", resp, err)
		}
		b.wantWait(testFile, testLease)
		if b.sweep(); len(b.holders) != 0 || b.inodes != 0 || len(b.partition(1).shares) != 0 {
			b.Errorf("%d holders and %d inodes are left", len(b.holders), b.inodes)
		}
	})
}

func TestHolderFillsADirectoryBeyondItsShareOfInodes(t *testing.T) {
	onBench(t, func(b *bench) {
		b.mustAcquire()
		const files = maxHolderInodes + 1
		id := func(i int) object.InodeID { return object.NewInodeID(1, 10, 0) + object.InodeID(i) }
		fill := change{holder: mount}
		for i := range files {
			fill.creates = append(fill.creates, &namespace.Put{Dir: testDir, Delegated: &namespace.DelegatedPut{ID: id(i)}})
		}
		final, err := b.admit(b.Context(), 1, func() change { return fill })
		if err != nil {
			b.Fatal(err)
		}
		final()
		if b.stats.Recalls != 0 || b.inodes > maxHolderInodes {
			b.Fatalf("%d recalls, and %d inodes are recorded", b.stats.Recalls, b.inodes)
		}
		b.wantWait(id(-1), 0)
		b.wantWait(id(files), 0)
		b.wantWait(id(files-1), testLease)

		b.poll(Renewal{Acked: b.poll(Renewal{}).Last})
		b.mustAcquire()
		b.wantWait(id(files-1), 0)
		if b.stats.Recalls != 1 {
			b.Errorf("%d recalls, want 1", b.stats.Recalls)
		}
	})
}
