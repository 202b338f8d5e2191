package chunk

import (
	"errors"
	"math/rand"
	"slices"
	"sync"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// packScript takes packs through every kind of change. After an error it continues if goOn says so.
func packScript(t *testing.T, fsys vfs.FS, goOn func(error) bool) *ledger {
	l := newLedger()
	s, err := openLimited(fsys, tiny())
	if err != nil {
		goOn(err)
		return l
	}
	defer func() { must(t, s.Close()) }()
	put := func(from, to int) func() error {
		return func() (errs error) {
			for n := from; n < to; n++ {
				l.put[n], l.deleted[n] = small(n), false
				_, err := s.Put(ctx, id(n), small(n))
				l.acked[n], l.doubt[n], errs = err == nil, false, errors.Join(errs, err)
			}
			return errs
		}
	}
	drop := func(how func([]object.ChunkID) error, list ...int) func() error {
		return func() error {
			err := how(idsWhere(100, func(n int) bool { return slices.Contains(list, n) }))
			for _, n := range list {
				l.doubt[n], l.deleted[n] = true, err == nil
			}
			return err
		}
	}
	remove := func(ids []object.ChunkID) error { return s.DeleteAll(ctx, ids) }
	quarantine := func(ids []object.ChunkID) error { return s.Quarantine(ctx, ids[0], errors.New("test")) }
	compact := func() error { return s.Compact(ctx, unpaced) }
	save := func() error { checkpoint(s); return nil }
	for _, step := range []func() error{
		put(0, 9), save, put(9, 11), drop(remove, 1, 2, 4, 5, 9), compact,
		drop(remove, 0), put(1, 2), // one that has moved, and one that comes back
		save, drop(quarantine, 3), drop(remove, 7, 8), compact, put(11, 12),
	} {
		if err := step(); err != nil && !goOn(err) {
			break
		}
	}
	return l
}

// auditPacks holds a disk to the ledger, with its index and without. What it has must also stay
// deleted once it is deleted.
func (l *ledger) auditPacks(t *testing.T, disk *vfs.PowerCut) {
	t.Helper()
	for _, disk := range []*vfs.PowerCut{withoutIndex(t, disk), disk} {
		s, err := openLimited(disk, tiny())
		must(t, err)
		l.check(t, s)
		wantAccounts(t, s)
		must(t, s.DeleteAll(ctx, idsWhere(12, all)))
		after, err := openLimited(withoutIndex(t, disk).Crash(nil), tiny())
		must(t, err)
		wantExactly(t, after, 12, func(int) bool { return false })
	}
}

func untilCut(t *testing.T) func(error) bool {
	return func(err error) bool { wantCut(t, err); return false }
}

func TestPowerCutAtEveryStepOfPacks(t *testing.T) {
	need.Long(t)
	t.Parallel()
	dry := vfs.NewPowerCut()
	packScript(t, dry, untilCut(t))
	calls := dry.Calls()
	for _, op := range []vfs.Op{OpPackRemove, OpIndexRename, OpIndexRemove, OpNoteSync, OpEraseSync, OpQuarantine} {
		if !slices.Contains(calls, op) {
			t.Errorf("the script makes no call of %s", op)
		}
	}
	for n := 1; n <= len(calls)+1; n++ {
		disk := vfs.NewPowerCut()
		disk.CutAt(n)
		l := packScript(t, disk, untilCut(t))
		l.auditPacks(t, disk.Crash(nil))
		for seed := range int64(need.Size(1, 8)) {
			l.auditPacks(t, disk.Crash(rand.New(rand.NewSource(seed*1000+int64(n)))))
		}
	}
	t.Logf("%d calls cut", len(calls))
}

// The process is killed at each call, and the power fails at each call of the next start or right
// after it. What that start has shown must then be so.
func TestPowerCutInRecovery(t *testing.T) {
	need.Long(t)
	t.Parallel()
	dry := vfs.NewPowerCut()
	packScript(t, dry, untilCut(t))
	for kill := 1; kill <= len(dry.Calls()); kill += need.Size(5, 1) {
		disk := vfs.NewPowerCut()
		var killed *vfs.PowerCut
		disk.OnOp(func(call int, _ vfs.Op, _ string) {
			if call == kill {
				killed = disk.Clone()
			}
		})
		disk.CutAt(kill)
		script := packScript(t, disk, untilCut(t))
		for n, started := 1, false; !started; n++ {
			l, disk := script, killed.Clone()
			disk.CutAt(n)
			s, err := openLimited(disk, packLimits{packBytes: tiny().packBytes, backlog: 1}) // so that recovery writes checkpoints
			if started = err == nil && len(disk.Calls()) < n; started {
				l = newLedger()
				for c, data := range script.put {
					has, err := s.Has(id(c))
					must(t, err)
					l.put[c], l.acked[c], l.deleted[c] = data, has, !has
				}
			}
			after, err := openLimited(disk.Crash(rand.New(rand.NewSource(int64(kill*100+n)))), tiny())
			must(t, err)
			l.check(t, after)
			wantAccounts(t, after)
		}
	}
}

// Writers, deleters, compaction and checkpoints race until the power fails.
func TestPowerCutUnderConcurrentLoad(t *testing.T) {
	need.Long(t)
	t.Parallel()
	for round := range 12 {
		disk := vfs.NewPowerCut()
		s, err := openLimited(disk, packLimits{packBytes: 24 * blockSize, backlog: 16})
		must(t, err)
		disk.CutAt(50 + round*150)
		ledgers := make([]*ledger, 4)
		var writers sync.WaitGroup
		for w := range ledgers {
			l := newLedger()
			ledgers[w] = l
			writers.Go(func() {
				var err error
				for i := 0; err == nil; i++ {
					n := i*len(ledgers) + w
					l.put[n] = small(n)
					_, err = s.Put(ctx, id(n), l.put[n])
					l.acked[n] = err == nil
					if old := n - 5*len(ledgers); err == nil && old >= 0 && i%4 != 0 {
						l.doubt[old] = true
						err = s.Delete(ctx, id(old))
						l.deleted[old] = err == nil
					}
					if err == nil && w == 0 {
						err = s.Compact(ctx, unpaced)
					}
				}
				if !errors.Is(err, vfs.ErrPowerCut) {
					t.Errorf("error %v", err)
				}
			})
		}
		writers.Wait()
		must(t, s.Close())
		crashed := disk.Crash(rand.New(rand.NewSource(int64(round))))
		for _, disk := range []*vfs.PowerCut{withoutIndex(t, crashed), crashed} {
			after := openPacked(t, Options{FS: disk})
			for _, l := range ledgers {
				l.check(t, after)
			}
			wantAccounts(t, after)
		}
	}
}
