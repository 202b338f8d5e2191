package meta

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// openUntimed opens a database whose buffers no timer drains.
func openUntimed(t *testing.T, dir string) *DB {
	db := open(t, small(dir))
	db.bufferDelay = time.Hour
	return db
}

func putBuffered(t *testing.T, p *Partition, applied uint64, pairs ...string) {
	t.Helper()
	tx := p.Begin()
	defer tx.Discard()
	for i := 0; i < len(pairs); i += 2 {
		must(t, tx.Set([]byte(pairs[i]), []byte(pairs[i+1])))
	}
	must(t, tx.CommitBuffered(applied))
}

func badgerCommits(db *DB) uint64 {
	r := db.newest()
	defer r.discard()
	return r.version()
}

func listAll(t *testing.T, p *Partition) string {
	t.Helper()
	v := p.View()
	defer v.Close()
	return list(t, v, "", "", false)
}

// Random transactions end in every way, and every snapshot keeps showing its own moment.
func TestBufferedCommitsMatchModel(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db := openUntimed(t, dir)
	p, rng := db.Partition(3), rand.New(rand.NewPCG(5, 6))
	key := func() string { return fmt.Sprintf("%x", rng.IntN(60)) }
	check := func(r Reader, want map[string]string) {
		t.Helper()
		lo, hi, down := key(), key(), rng.IntN(2) == 0
		if rng.IntN(3) == 0 {
			hi = ""
		}
		if got, exp := list(t, r, lo, hi, down), modelList(want, lo, hi, down); got != exp {
			t.Fatalf("[%q, %q) down=%v:\n got %q\nwant %q", lo, hi, down, got, exp)
		}
		value, found, err := r.Get([]byte(lo))
		if exp, ok := want[lo]; err != nil || found != ok || string(value) != exp {
			t.Fatalf("Get(%q) = %q, %v, %v; want %q, %v", lo, value, found, err, exp, ok)
		}
	}
	views, model, applied := map[*Snapshot]map[string]string{}, map[string]string{}, uint64(0)
	for round := range 400 {
		tx, want := p.Begin(), maps.Clone(model)
		for range rng.IntN(8) {
			if k := key(); rng.IntN(3) == 0 {
				must(t, tx.Delete([]byte(k)))
				delete(want, k)
			} else {
				want[k] = strconv.Itoa(round)
				must(t, tx.Set([]byte(k), []byte(want[k])))
			}
		}
		check(tx, want)
		switch rng.IntN(10) {
		case 0:
			tx.Discard()
		case 1:
			model, applied = want, applied+1
			must(t, tx.Commit(applied))
		default:
			model, applied = want, applied+1
			must(t, tx.CommitBuffered(applied))
		}
		if rng.IntN(10) == 0 {
			must(t, p.drain())
		}
		if rng.IntN(10) == 0 {
			views[p.View()] = model
		}
	}
	for v, want := range views {
		check(v, want)
		must(t, v.Close())
	}
	putBuffered(t, p, applied+1)
	must(t, db.Close())
	p = open(t, small(dir)).Partition(3)
	if got, want := listAll(t, p), modelList(model, "", "", false); got != want || p.Applied() != applied+1 {
		t.Errorf("after Close: index %d and %q, want %d and %q", p.Applied(), got, applied+1, want)
	}
}

func TestBufferedCommitsShareOneBadgerCommit(t *testing.T) {
	t.Parallel()
	db := openUntimed(t, t.TempDir())
	p, before := db.Partition(1), badgerCommits(db)
	for i := range uint64(100) {
		putBuffered(t, p, i+1, "hot", fmt.Sprint(i), fmt.Sprint(i), "x")
	}
	must(t, p.drain())
	if got := badgerCommits(db) - before; got != 1 {
		t.Errorf("100 buffered commits took %d commits of Badger", got)
	}
}

func TestDurableLeavesOutTheBuffer(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db := openUntimed(t, dir)
	p := db.Partition(1)
	putBuffered(t, p, 1, "a", "1")
	must(t, db.Flush(t.Context()))
	putBuffered(t, p, 2, "b", "2")
	p.Durable()
	for i := range uint64(24) { // fills a memtable, so the tables get versions later than the buffer's
		put(t, db.Partition(2), i+1, "filler", strings.Repeat("x", 128<<10))
	}
	waitFlushed(t, db)
	if p.Durable() != 1 || p.Applied() != 2 {
		t.Errorf("durable %d and applied %d, want 1 and 2", p.Durable(), p.Applied())
	}
	crashed := t.TempDir()
	must(t, os.CopyFS(crashed, os.DirFS(dir)))
	if got := open(t, small(crashed)).Partition(1); got.Applied() != 1 || listAll(t, got) != "a=1" {
		t.Errorf("after a crash: index %d and %q", got.Applied(), listAll(t, got))
	}
}

// Otherwise the Raft log would grow without end.
func TestCommitsThatStoreLittleStillBecomeDurable(t *testing.T) {
	t.Parallel()
	for name, pairs := range map[string][]string{"overwrites": {"hot", strings.Repeat("x", 4<<10)}, "empty": nil} {
		db := openUntimed(t, t.TempDir())
		p := db.Partition(1)
		for i := range uint64(3 * small("").MemTableBytes / int64(commitOverhead+len(strings.Join(pairs, "")))) {
			putBuffered(t, p, i+1, pairs...)
		}
		waitFlushed(t, db)
		if p.Durable() == 0 {
			t.Errorf("%s: nothing is durable after three memtables of commits", name)
		}
	}
}

// Replicas have different buffers, and must refuse the same entries.
func TestTxnLimitsIgnoreTheBuffer(t *testing.T) {
	t.Parallel()
	db := openUntimed(t, t.TempDir())
	value := strings.Repeat("x", 1000)
	fit := func(p *Partition) (n int) {
		tx := p.Begin()
		defer tx.Discard()
		for ; ; n++ {
			if err := tx.Set([]byte(strconv.Itoa(n)), []byte(value)); object.IsKind(err, object.KindTooLarge) {
				must(t, tx.CommitBuffered(100))
				return n
			}
		}
	}
	for i := range 50 {
		putBuffered(t, db.Partition(2), uint64(i+1), strconv.Itoa(i), value, fmt.Sprint("other", i), value)
	}
	if empty, buffered := fit(db.Partition(1)), fit(db.Partition(2)); empty != buffered {
		t.Errorf("%d values fit without a buffer, and %d with one", empty, buffered)
	}
}

func TestReadersSeeWholeCommitsWhileTimersDrain(t *testing.T) {
	t.Parallel()
	db := open(t, small(t.TempDir()))
	db.bufferDelay = 100 * time.Microsecond
	p := db.Partition(1)
	const commits = 1000
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for atLeast := p.Applied(); atLeast < commits && t.Context().Err() == nil; atLeast = p.Applied() {
				v := p.View()
				count, _, err := v.Get([]byte("count"))
				n, _ := strconv.ParseUint(string(count), 10, 64)
				_, last, err2 := v.Get(count)
				_, next, err3 := v.Get(strconv.AppendUint(nil, n+1, 10))
				if err = errors.Join(err, err2, err3, v.Close()); err != nil || n < atLeast || last != (n > 0) || next {
					t.Errorf("after commit %d a reader sees count %d, its key %v, the next key %v: %v", atLeast, n, last, next, err)
					return
				}
				runtime.Gosched()
			}
		})
	}
	t.Cleanup(readers.Wait)
	for i := range uint64(commits) {
		putBuffered(t, p, i+1, "count", fmt.Sprint(i+1), fmt.Sprint(i+1), "")
	}
	// It returns once the timer has drained the last buffer.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must(t, db.AwaitViews(ctx))
	if got := p.stored.Load(); got != commits {
		t.Errorf("Badger has %d of %d commits", got, commits)
	}
}

// Readers share one Badger transaction, but never one from before a commit that has returned.
func TestViewsShareABaseUntilTheNextCommit(t *testing.T) {
	t.Parallel()
	db := openUntimed(t, t.TempDir())
	p := db.Partition(1)
	first, second := p.View(), db.Partition(2).View()
	if first.base != second.base {
		t.Error("the second view opened a transaction")
	}
	must(t, errors.Join(first.Close(), second.Close()))

	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	readers.Go(func() {
		for ctx.Err() == nil {
			_ = p.View().Close() // never fails
		}
	})
	for i := range uint64(300) {
		want := strconv.FormatUint(i, 10)
		putBuffered(t, p, i+1, "k", want)
		must(t, p.drain())
		v := p.View()
		got, _, err := v.Get([]byte("k"))
		if must(t, errors.Join(err, v.Close())); string(got) != want {
			t.Fatalf("read %q after committing %q", got, want)
		}
	}
}

func TestSuspendedTransactionResumesOnlyOnItsOwnState(t *testing.T) {
	t.Parallel()
	db := openUntimed(t, t.TempDir())
	other := db.Partition(100)
	changeOther := func(*Partition) {
		putBuffered(t, other, other.Applied()+1, "x", "y")
		must(t, other.drain())
	}
	commit := func(p *Partition) { putBuffered(t, p, 2, "a", "2") }
	drain := func(p *Partition) { must(t, p.drain()) }
	for i, c := range []struct {
		name      string
		drained   bool // before the transaction
		meanwhile func(*Partition)
		want      map[string]string
	}{
		{"another partition changes beside a buffer", false, changeOther, map[string]string{"a": "1", "b": "new"}},
		{"another partition changes", true, changeOther, map[string]string{"a": "1", "b": "new"}},
		{"a commit", false, commit, map[string]string{"a": "2"}},
		{"a commit that leaves no buffer", true, func(p *Partition) { commit(p); drain(p) }, map[string]string{"a": "2"}},
		{"a drain", false, drain, map[string]string{"a": "1"}},
		{"the partition is dropped", true, func(p *Partition) { must(t, p.DropAll(t.Context())) }, nil},
	} {
		p := db.Partition(object.PartitionID(i))
		if putBuffered(t, p, 1, "a", "1"); c.drained {
			drain(p)
		}
		before, tx := listAll(t, p), p.Begin()
		must(t, tx.Set([]byte("b"), []byte("new")))
		resume := tx.Suspend()
		if got := listAll(t, p); got != before {
			t.Errorf("%s: a reader sees %q before the commit", c.name, got)
		}
		if c.meanwhile(p); resume() {
			must(t, tx.CommitBuffered(3))
		}
		if got, want := listAll(t, p), modelList(c.want, "", "", false); got != want {
			t.Errorf("%s: got %q, want %q", c.name, got, want)
		}
	}
}
