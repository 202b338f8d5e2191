package meta

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
)

const spaceValue = 16 << 10

// fillTables writes the values in [from, to), which do not compress, and flushes them.
func fillTables(t *testing.T, p *Partition, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		put(t, p, p.Applied()+1, fmt.Sprintf("%05d", i), string(testrand.Bytes(uint64(i), spaceValue)))
	}
	must(t, p.db.Flush(t.Context()))
}

// deleteMost deletes all values but every eighth.
func deleteMost(t *testing.T, p *Partition, values int) {
	t.Helper()
	tx := p.Begin()
	for i := range values {
		if i%8 != 0 {
			must(t, tx.Delete(fmt.Appendf(nil, "%05d", i)))
		}
	}
	must(t, tx.Commit(p.Applied()+1))
}

func wantSurvivors(t *testing.T, p *Partition, values int) {
	t.Helper()
	v := p.View()
	defer v.Close()
	next := 0
	must(t, v.Ascend(nil, nil, func(key, value []byte) (bool, error) {
		if string(key) != fmt.Sprintf("%05d", next) || string(value) != string(testrand.Bytes(uint64(next), spaceValue)) {
			return false, fmt.Errorf("key %s or its value is wrong, want key %d", key, next)
		}
		next += 8
		return true, nil
	}))
	if next != values {
		t.Fatalf("the keys end before %d, want %d", next, values)
	}
}

func TestCompactFreesDeletedValues(t *testing.T) {
	// Level 0 stays too small for a compaction to be due when the database reopens.
	const inLevel0 = 128
	for name, values := range map[string]int{"only level 0": inLevel0, "several levels": 1024} {
		t.Run(name, func(t *testing.T) {
			opts := small(t.TempDir())
			db := open(t, opts)
			if values > inLevel0 {
				fillTables(t, db.Partition(3), 0, values-inLevel0)
				must(t, db.Compact(t.Context(), func(int64) error { return nil }))
			}
			fillTables(t, db.Partition(3), values-inLevel0, values)
			deleteMost(t, db.Partition(3), values)
			must(t, db.Close()) // the estimate must not depend on what this process saw
			db = open(t, opts)

			space, err := db.Space()
			must(t, err)
			if share := float64(space.DeadBytes) / float64(space.TableBytes); share < 0.8 || share > 0.9 {
				t.Errorf("%+v, want seven eighths dead", space)
			}
			must(t, db.Compact(t.Context(), func(int64) error { return nil }))
			limit := int64(values / 8 * spaceValue * 3 / 2)
			for deadline := time.Now().Add(time.Minute); db.tableBytes() > limit+256<<10; time.Sleep(flushPoll) {
				if time.Now().After(deadline) {
					t.Fatalf("the tables have %d bytes, want at most %d", db.tableBytes(), limit)
				}
			}
			must(t, db.Close())
			wantSurvivors(t, open(t, opts).Partition(3), values)
		})
	}
}

func TestCompactStopsWhenAStepIsRefused(t *testing.T) {
	db := open(t, small(t.TempDir()))
	p := db.Partition(3)
	fillTables(t, p, 0, 1024)
	deleteMost(t, p, 1024)
	must(t, db.Compact(t.Context(), func(int64) error { return nil }))
	put(t, p, p.Applied()+1, "00000", string(testrand.Bytes(0, spaceValue)))
	must(t, db.Flush(t.Context()))

	before, refusal := db.tableBytes(), errors.New("no room")
	var asked int64
	if err := db.Compact(t.Context(), func(need int64) error { asked = need; return refusal }); err != refusal {
		t.Fatalf("error %v, want the refusal", err)
	}
	if after := db.tableBytes(); after != before || asked < 128*spaceValue || asked > before {
		t.Errorf("the tables went from %d to %d bytes, and the step asked for %d", before, after, asked)
	}
	must(t, db.Compact(t.Context(), func(int64) error { return nil }))
	wantSurvivors(t, p, 1024)
}

func TestFlushMakesAnIdlePartitionDurable(t *testing.T) {
	db := open(t, small(t.TempDir()))
	p := db.Partition(1)
	for applied := uint64(1); applied <= 3; applied++ {
		put(t, p, applied, "key", "value")
		must(t, db.Flush(t.Context()))
		if got := p.Durable(); got != applied {
			t.Fatalf("durable up to %d, want %d", got, applied)
		}
	}
}

func TestAwaitViewsWaitsForAnOpenSnapshot(t *testing.T) {
	db := open(t, small(t.TempDir()))
	v := db.Partition(1).View()
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for range 2 { // whichever generation the snapshot is in
		if err := db.AwaitViews(canceled); err == nil {
			t.Fatal("it returned beside an open snapshot")
		}
	}
	must(t, v.Close())
	must(t, v.Close())
	must(t, db.AwaitViews(canceled))
}

func (db *DB) tableBytes() (sum int64) {
	for _, t := range db.badger.Tables() {
		sum += int64(t.OnDiskSize)
	}
	return sum
}
