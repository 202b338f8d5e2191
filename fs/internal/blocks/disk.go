package blocks

import (
	"bytes"
	"context"
	"encoding/binary"
	"iter"
	"math"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/diskcache"
	"github.com/skshohagmiah/bucketdb/internal/fingerprint"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The disk cache names bytes by a version of their file. A block's *home* is the
// version under which it is cached: the first that was seen with its fingerprint.

const (
	// recordBytes is the size of a record on disk, which is one page.
	recordBytes = 4 << 10
	// worthRequest is the fraction of a block that must be read of a window before its fingerprints are fetched.
	// So the small reads of a database, whose version keeps changing, cost no second request.
	worthRequest = 8
	// keepEvery is how often a record that is in use is looked for on the disk.
	keepEvery = time.Minute
)

// record has the homes of a window's blocks. The disk has the latest one for each window of a file. An entry
// is true in any record, since a version's bytes never change.
type record struct {
	Of     diskcache.Content
	Blocks [fingerprint.WindowBlocks]entry // zero where the fingerprint is unknown
}

type entry struct {
	Sum  fingerprint.Sum
	Home diskcache.Content
}

// recordKey returns the name of the window's record, which no version has.
func (w *window) recordKey() diskcache.Content {
	return diskcache.Content{Inode: w.file.Inode, Version: math.MaxUint64, Size: recordBytes, Born: w.file.Born, Mtime: w.index}
}

// stored returns the record that the disk had when the window was first used, or nil.
func (m *Map) stored(ctx context.Context, w *window) *record {
	return w.earlier.get(ctx, func() (*record, bool) {
		page, r := make([]byte, recordBytes), new(record)
		if !m.Disk.Holds(w.recordKey(), 0, page) || binary.Read(bytes.NewReader(page), binary.LittleEndian, r) != nil {
			return nil, true
		}
		return r, true
	})
}

// homes returns the record of the window's version, which it makes and stores if necessary. It may be nil.
func (m *Map) homes(ctx context.Context, w *window) *record {
	return w.current.get(ctx, func() (*record, bool) {
		earlier := m.stored(ctx, w)
		if earlier != nil && earlier.Of == w.file {
			return earlier, true
		}
		sums := m.sums(ctx, w)
		if _, final := w.sums.peek(); len(sums) == 0 || ctx.Err() != nil {
			return nil, final && ctx.Err() == nil
		}
		r := &record{Of: w.file}
		for i, sum := range sums {
			if r.Blocks[i] = (entry{sum, w.file}); earlier != nil && earlier.Blocks[i].Sum == sum {
				r.Blocks[i] = earlier.Blocks[i]
			}
		}
		m.store(w, r)
		return r, true
	})
}

func (m *Map) store(w *window, r *record) {
	page := make([]byte, recordBytes)
	if _, err := binary.Encode(page, binary.LittleEndian, r); err == nil {
		m.Disk.Write(w.recordKey(), 0, page)
	}
}

// keep marks a record, or nil, as used on the disk, where it would otherwise be evicted before its blocks. It
// stores it again if it is gone. It does nothing if it has done that within a time, and returns r.
func (m *Map) keep(w *window, r *record, within time.Duration) *record {
	if at := w.keptAt.Load(); r != nil && (at == nil || time.Since(*at) >= within) {
		if w.keptAt.Store(new(time.Now())); !m.Disk.Holds(w.recordKey(), 0, make([]byte, 1)) {
			m.store(w, r)
		}
	}
	return r
}

// knownHomes is homes without a request.
func (m *Map) knownHomes(ctx context.Context, w *window) *record {
	if r, set := w.current.peek(); set {
		return r
	}
	if r := m.stored(ctx, w); r != nil && r.Of == w.file {
		return r
	}
	return nil
}

// run is a range whose blocks have one home.
type run struct {
	home     diskcache.Content
	from, to int64
}

// runs divides a range of a version by its homes. recordOf may return nil.
func (m *Map) runs(of *object.Inode, off, end int64, recordOf func(*window) *record) iter.Seq[run] {
	return func(yield func(run) bool) {
		last := run{Key(of), off, off}
		for at := off; at < end; at = last.to {
			home, to := Key(of), min(end, at-at%fingerprint.BlockBytes()+fingerprint.BlockBytes())
			if hasFingerprints(of) {
				if r := recordOf(m.window(of, at)); r != nil && r.Blocks[blockIn(at)].Home.Size >= to {
					home = r.Blocks[blockIn(at)].Home
				}
			}
			if home != last.home {
				if last.from < last.to && !yield(last) {
					return
				}
				last = run{home: home, from: at}
			}
			last.to = to
		}
		if last.from < last.to {
			yield(last)
		}
	}
}

// Read fills a prefix of dst from the disk cache, and returns its length. dst must lie within the version.
func (m *Map) Read(ctx context.Context, of *object.Inode, off int64, dst []byte) (n int) {
	for r := range m.runs(of, off, off+int64(len(dst)), func(w *window) *record { return m.homesToRead(ctx, w, off, len(dst)) }) {
		if n += m.Disk.Read(r.home, r.from, dst[r.from-off:r.to-off]); off+int64(n) < r.to {
			break
		}
	}
	return n
}

// homesToRead returns the record for a read, or nil if the read does not pay for it.
func (m *Map) homesToRead(ctx context.Context, w *window, off int64, length int) *record {
	if r := m.knownHomes(ctx, w); r != nil {
		return m.keep(w, r, keepEvery)
	}
	before, enough := w.missed.Add(int64(length))-int64(length), fingerprint.BlockBytes()/worthRequest
	switch {
	case before+int64(length) < enough:
	case m.stored(ctx, w) == nil, m.Disk.Holds(w.file, off, make([]byte, 1)): // only a later version needs the record
		if before < enough {
			ctx, done := m.Ops.Background()
			go func() {
				defer done()
				m.homes(ctx, w)
			}()
		}
	default:
		return m.homes(ctx, w)
	}
	return nil
}

// Holds is diskcache.Cache.Holds for a version. It stores the records, so that later versions find the range.
func (m *Map) Holds(ctx context.Context, of *object.Inode, off int64, scratch []byte) bool {
	for r := range m.runs(of, off, off+int64(len(scratch)), func(w *window) *record { return m.keep(w, m.homes(ctx, w), 0) }) {
		if !m.Disk.Holds(r.home, r.from, scratch[:r.to-r.from]) {
			return false
		}
	}
	return true
}

// RunLength returns the length of the longest prefix of a range whose blocks have one home.
func (m *Map) RunLength(of *object.Inode, off, length int64) int64 {
	if m.Disk != nil {
		for r := range m.runs(of, off, off+length, m.homesAtHand) {
			return r.to - off
		}
	}
	return length
}

func (m *Map) homesAtHand(w *window) *record { return m.knownHomes(context.Background(), w) }

// Write caches bytes of a version. It sends no request.
func (m *Map) Write(of *object.Inode, off int64, data []byte) {
	for r := range m.runs(of, off, off+int64(len(data)), m.homesAtHand) {
		m.Disk.Write(r.home, r.from, data[r.from-off:r.to-off])
	}
}
