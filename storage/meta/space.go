package meta

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"runtime/debug"
	"slices"
	"time"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/y"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Badger flushes and compacts only as new data arrives, so an idle database keeps whatever was
// deleted last. This file measures that space and reclaims it. DESIGN.md has the reasons.

const (
	// paddingPrefix is the key of the value that Flush writes. It belongs to no partition.
	paddingPrefix = 0xfffe
	// sampleBytes bounds the keys and values that Space reads.
	sampleBytes = 64 << 20
	// compactUnder is how many memtables of new commits make Compact give way.
	compactUnder = 2
	flushPoll    = 10 * time.Millisecond
)

// Activity counts the commits since Open.
type Activity struct {
	WrittenBytes int64
	DeletedKeys  int64
}

// Activity returns the counters.
func (db *DB) Activity() Activity {
	return Activity{WrittenBytes: db.writtenBytes.Load(), DeletedKeys: db.deletedKeys.Load()}
}

// Space is the size of the tables, and an estimate of how much of it is deleted or overwritten.
type Space struct {
	TableBytes int64
	DeadBytes  int64
}

// Space reads a bounded sample from the start of every table's key range.
func (db *DB) Space() (Space, error) {
	if err := db.usable("measure"); err != nil {
		return Space{}, err
	}
	var space Space
	var starts [][]byte
	for _, t := range db.badger.Tables() {
		space.TableBytes += int64(t.OnDiskSize)
		starts = append(starts, y.ParseKey(t.Left))
	}
	end := binary.BigEndian.AppendUint16(nil, paddingPrefix)
	starts = slices.DeleteFunc(starts, func(key []byte) bool { return bytes.Compare(key, end) >= 0 })
	slices.SortFunc(starts, bytes.Compare)
	bounds := append(slices.CompactFunc(starts, bytes.Equal), end)

	r := db.newest()
	defer r.discard()
	var live, all int64
	for i := range len(bounds) - 1 {
		l, a, err := r.sample(bounds[i], bounds[i+1], sampleBytes/int64(len(bounds)-1))
		if err != nil {
			return Space{}, storeError("measure", err)
		}
		live, all = live+l, all+a
	}
	if all > 0 {
		space.DeadBytes = int64(float64(space.TableBytes) * float64(all-live) / float64(all))
	}
	return space, nil
}

// sample adds up the current values and all versions in [start, end), for about limit bytes.
func (r ranger) sample(start, end []byte, limit int64) (live, all int64, err error) {
	defer r.guard(debug.SetPanicOnFault(true), &err)
	w := walker{lines: r.lines}
	w.it, w.broken = r.iterator(badger.IteratorOptions{AllVersions: true})
	defer w.close(&err)
	if w.broken != nil {
		return 0, 0, w.broken
	}
	defer w.survive()
	var previous []byte
	for w.it.Seek(start); w.it.Valid() && all < limit; w.it.Next() {
		item := w.it.Item()
		if bytes.Compare(item.Key(), end) >= 0 {
			break
		}
		size := item.KeySize() + item.ValueSize()
		all += size
		if !bytes.Equal(item.Key(), previous) && !item.IsDeletedOrExpired() {
			live += size
		}
		previous = append(previous[:0], item.Key()...)
	}
	return live, all, nil
}

// Flush writes everything committed so far to tables, so that Partition.Durable catches up with
// Partition.Applied. It needs disk space for two memtables.
//
// Badger has no call for this that lets commits go on, so Flush fills the memtable with zeros.
func (db *DB) Flush(ctx context.Context) error {
	if err := db.usable("flush"); err != nil {
		return err
	}
	if err := db.drainAll(); err != nil {
		return err
	}
	for _, p := range db.allPartitions() {
		p.Durable() // notes the applied index under a version that the flush will cover
	}

	memTable := db.badger.Opts().MemTableSize
	padding := make([]byte, min(memTable/64, MaxValue))
	if err := db.pad(padding); err != nil {
		return err
	}
	now := db.newest()
	version := now.version()
	now.discard()
	rotations := db.lines.rotations.Load()
	for written := int64(0); written <= memTable+int64(len(padding)) && db.lines.rotations.Load() == rotations; written += int64(len(padding)) {
		if err := db.pad(padding); err != nil {
			return err
		}
	}

	poll := time.NewTicker(flushPoll)
	defer poll.Stop()
	for db.tableVersion() < version {
		select {
		case <-poll.C:
		case <-db.lines.blocked():
			return db.lines.held()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func paddingKey() []byte { return binary.BigEndian.AppendUint16(nil, paddingPrefix) }

func (db *DB) pad(value []byte) error {
	w := db.badger.NewTransaction(true)
	defer w.Discard()
	if err := w.Set(paddingKey(), value); err != nil {
		return storeError("flush", err)
	}
	return storeError("flush", db.commit(w))
}

// Compact merges the tables into one level, which drops deleted and overwritten values. Reads and
// commits go on meanwhile. Before each step it calls admit with the most disk space that the step
// can need, and stops with admit's error. It stops with KindBusy when many commits arrive: Badger
// compacts by itself then. The steps that were done stay done.
func (db *DB) Compact(ctx context.Context, admit func(stepBytes int64) error) error {
	if err := cmp.Or(db.usable("compact"), db.Damage()); err != nil {
		return err
	}
	// Badger merges nothing while all tables are in level 0 and that level has room.
	for range db.badger.Opts().NumLevelZeroTables + 1 {
		if slices.ContainsFunc(db.badger.Tables(), func(t badger.TableInfo) bool { return t.Level > 0 }) {
			break
		}
		if err := db.Flush(ctx); err != nil {
			return err
		}
	}

	limit := db.writtenBytes.Load() + compactUnder*db.badger.Opts().MemTableSize
	var stopped error
	proceed := func() bool {
		progress.Note(ctx)
		if stopped = ctx.Err(); stopped == nil && db.writtenBytes.Load() > limit {
			stopped = object.Errorf(object.KindBusy, "the metadata compaction yielded to new writes")
		}
		if stopped == nil {
			stopped = admit(nextStepBytes(db.badger.Tables()))
		}
		return stopped == nil
	}
	done := make(chan error, 1)
	db.flattening.Lock()
	db.lines.proceed.Store(&proceed)
	go func() {
		var err error
		defer func() { // also runs when the logger ends this goroutine
			db.lines.proceed.Store(nil)
			db.flattening.Unlock()
			if stopped != nil {
				err = stopped
			}
			done <- err
		}()
		err = storeError("compact", db.badger.Flatten(1))
	}()
	select {
	case err := <-done:
		return err
	case <-db.lines.blocked():
		return db.lines.held()
	}
}

// nextStepBytes is the size of the tables that Flatten merges next: all of level 0, or else the
// oldest table of the highest level, with the tables of the next occupied level that they overlap.
func nextStepBytes(tables []badger.TableInfo) (sum int64) {
	if len(tables) == 0 {
		return 0
	}
	oldest := slices.MinFunc(tables, func(a, b badger.TableInfo) int {
		if a.Level != b.Level {
			return a.Level - b.Level
		}
		return int(int64(a.MaxVersion - b.MaxVersion))
	})
	left, right, next := oldest.Left, oldest.Right, 0
	for _, t := range tables {
		switch {
		case t.Level > oldest.Level && (next == 0 || t.Level < next):
			next = t.Level
		case t.Level == oldest.Level && (t.Level == 0 || t.MaxVersion == oldest.MaxVersion):
			sum += int64(t.OnDiskSize)
			if y.CompareKeys(t.Left, left) < 0 {
				left = t.Left
			}
			if y.CompareKeys(t.Right, right) > 0 {
				right = t.Right
			}
		}
	}
	for _, t := range tables {
		if next > 0 && t.Level == next && bytes.Compare(y.ParseKey(t.Left), y.ParseKey(right)) <= 0 && bytes.Compare(y.ParseKey(t.Right), y.ParseKey(left)) >= 0 {
			sum += int64(t.OnDiskSize)
		}
	}
	return sum
}
