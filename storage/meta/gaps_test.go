package meta

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

func numbered(i int) []byte { return fmt.Appendf(nil, "%05d", i) }

// change sets or deletes the numbered keys of [from, to) in one commit.
func change(t *testing.T, p *Partition, from, to int, live bool) {
	t.Helper()
	tx := p.Begin()
	defer tx.Discard()
	for i := from; i < to; i++ {
		if live {
			must(t, tx.Set(numbered(i), nil))
		} else {
			must(t, tx.Delete(numbered(i)))
		}
	}
	must(t, tx.Commit(p.Applied()+1))
}

// head returns the first key in a direction, or "".
func head(t *testing.T, r Reader, reverse bool) (key string) {
	t.Helper()
	scan := r.Ascend
	if reverse {
		scan = r.Descend
	}
	if err := scan(nil, nil, func(k, _ []byte) (bool, error) { key = string(k); return false, nil }); err != nil {
		t.Error(err)
	}
	return key
}

// maxDeadSteps is what a scan may pass on average, among stored keys and changes together.
const maxDeadSteps = 2 * minGap

func TestTakingTheHeadCostsNoMoreWithHistory(t *testing.T) {
	need.Long(t)
	t.Parallel()
	const keys = 1500
	for _, tc := range []struct {
		name     string
		perTxn   int
		buffered bool
		inView   bool // the head is read in a snapshot
	}{
		{name: "stored", perTxn: 1},
		{name: "stored and read by others", perTxn: 1, inView: true},
		{name: "buffered", perTxn: 1, buffered: true},
		{name: "buffered and read by others", perTxn: 1, buffered: true, inView: true},
		{name: "in one transaction", perTxn: keys},
	} {
		for _, reverse := range []bool{false, true} {
			db := openUntimed(t, t.TempDir())
			p := db.Partition(1)
			change(t, p, 0, keys, true)
			for done := 0; done < keys; {
				var key string
				if tc.inView {
					v := p.View()
					key = head(t, v, reverse)
					must(t, v.Close())
				}
				tx := p.Begin()
				for range tc.perTxn {
					if !tc.inView {
						key = head(t, tx, reverse)
					}
					if want := numbered(map[bool]int{false: done, true: keys - 1 - done}[reverse]); key != string(want) {
						t.Fatalf("%s, reverse %v: the head is %q, want %q", tc.name, reverse, key, want)
					}
					must(t, tx.Delete([]byte(key)))
					done++
				}
				if tc.buffered {
					must(t, tx.CommitBuffered(p.Applied()+1))
				} else {
					must(t, tx.Commit(p.Applied()+1))
				}
			}
			if each := db.DeadSteps() / keys; each > maxDeadSteps {
				t.Errorf("%s, reverse %v: each scan passed %d deleted keys", tc.name, reverse, each)
			}
		}
	}
}

// Keys come and go all over a range of tombstones, as in a spool directory with random names.
func TestGapsOutlastInsertsAndOldSnapshots(t *testing.T) {
	t.Parallel()
	const keys, rounds = 3000, 300
	db := openUntimed(t, t.TempDir())
	p, rng := db.Partition(1), rand.New(rand.NewPCG(7, 8))
	change(t, p, 0, keys, false)
	listAll(t, p)
	old, before := p.View(), db.DeadSteps()
	defer old.Close()
	for range rounds {
		i := rng.IntN(keys)
		change(t, p, i, i+1, true)
		if got, want := listAll(t, p), string(numbered(i))+"="; got != want || head(t, old, false) != "" {
			t.Fatalf("listed %q, want %q; the old snapshot has %q", got, want, head(t, old, false))
		}
		change(t, p, i, i+1, false)
	}
	if each := (db.DeadSteps() - before) / (2 * rounds); each > maxDeadSteps {
		t.Errorf("each scan passed %d deleted keys", each)
	}
}

// Runs of keys are set and deleted, also from within scans, while old snapshots go on scanning.
func TestGapsChangeNoResult(t *testing.T) {
	need.Long(t)
	t.Parallel()
	const keys = 300
	p, rng := openUntimed(t, t.TempDir()).Partition(0), rand.New(rand.NewPCG(9, 10))
	key := func(i int) string { return string(numbered(i/3)) + []string{"", "\x00", "\xff"}[i%3] }
	check := func(r Reader, want map[string]string) {
		t.Helper()
		lo, hi, down := key(rng.IntN(keys)), key(rng.IntN(keys)), rng.IntN(2) == 0
		if lo, hi = min(lo, hi), max(lo, hi); rng.IntN(3) == 0 {
			lo, hi = "", ""
		}
		if got, exp := list(t, r, lo, hi, down), modelList(want, lo, hi, down); got != exp {
			t.Fatalf("[%q, %q) down=%v:\n got %q\nwant %q", lo, hi, down, got, exp)
		}
	}
	var views []*Snapshot
	var models []map[string]string
	model := map[string]string{}
	for round := range 200 {
		tx, want := p.Begin(), maps.Clone(model)
		set := func(k string) {
			want[k] = strconv.Itoa(round)
			must(t, tx.Set([]byte(k), []byte(want[k])))
		}
		for range rng.IntN(3) {
			for i, n := rng.IntN(keys), rng.IntN(60); n > 0; i, n = i+1, n-1 {
				must(t, tx.Delete([]byte(key(i))))
				delete(want, key(i))
			}
			check(tx, want)
			for range rng.IntN(4) {
				set(key(rng.IntN(keys)))
			}
			check(tx, want)
		}
		var seen []string
		must(t, tx.Ascend(nil, nil, func(k, _ []byte) (bool, error) {
			if ahead := key(rng.IntN(keys)); ahead > string(k) && rng.IntN(10) == 0 {
				set(ahead)
			}
			seen = append(seen, string(k))
			return true, nil
		}))
		if exp := slices.Sorted(maps.Keys(want)); !slices.Equal(seen, exp) {
			t.Fatalf("a scan that sets keys ahead:\n got %q\nwant %q", seen, exp)
		}
		switch rng.IntN(8) {
		case 0:
			tx.Discard()
		case 1:
			model = want
			must(t, tx.Commit(p.Applied()+1))
		default:
			model = want
			must(t, tx.CommitBuffered(p.Applied()+1))
		}
		if rng.IntN(10) == 0 {
			must(t, p.drain())
		}
		views, models = append(views, p.View()), append(models, model)
		for _, i := range []int{round, max(0, round-rng.IntN(10)), rng.IntN(round + 1)} {
			check(views[i], models[i])
		}
	}
	for _, v := range views {
		must(t, v.Close())
	}
}

// One key moves about among tombstones. A reader with the gaps of another version would miss it.
func TestReadersGetTheGapsOfTheirVersion(t *testing.T) {
	t.Parallel()
	const keys = 100
	db := open(t, small(t.TempDir()))
	db.bufferDelay = 100 * time.Microsecond
	p, rng := db.Partition(1), rand.New(rand.NewPCG(11, 12))
	change(t, p, 1, keys, false)
	change(t, p, 0, 1, true)
	var readers sync.WaitGroup
	defer readers.Wait()
	done := make(chan struct{})
	defer close(done)
	for _, reverse := range []bool{false, true} {
		readers.Go(func() {
			for {
				v := p.View()
				key := head(t, v, reverse)
				if err := v.Close(); err != nil || key == "" {
					t.Errorf("a reader found no key: %v", err)
					return
				}
				select {
				case <-done:
					return
				default:
					runtime.Gosched()
				}
			}
		})
	}
	for at, moves := 0, 0; moves < 1000; moves++ {
		tx := p.Begin()
		must(t, tx.Delete(numbered(at)))
		at = rng.IntN(keys)
		must(t, tx.Set(numbered(at), nil))
		if rng.IntN(3) == 0 {
			must(t, tx.CommitBuffered(p.Applied()+1))
		} else {
			must(t, tx.Commit(p.Applied()+1))
		}
	}
}

func TestFullSetKeepsTheHeaviestGaps(t *testing.T) {
	var s gaps
	s.add(gap{"a", "b", 1_000_000})
	for i := range 2000 {
		s.add(gap{string(numbered(2 * i)), string(numbered(2*i + 1)), minGap})
	}
	if _, ok := s.around([]byte("a")); !ok || s.bytes > gapsBytes {
		t.Errorf("the heavy gap is known: %v; the set has %d bytes", ok, s.bytes)
	}
}
