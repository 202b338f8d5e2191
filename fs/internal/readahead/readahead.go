// Package readahead detects sequential reads of an open file and prefetches for them.
package readahead

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/membuf"
	"github.com/skshohagmiah/bucketdb/internal/fingerprint"
	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	idleTimeout = 10 * time.Second // after which an unread file loses its windows
	maxRead     = 1 << 20          // bytes per read by the kernel
	segmentSize = 1 << 20          // bytes per prefetch request
	longSegment = 4 << 20          // the same in a long stream: a node reads a whole chunk more cheaply
	maxWindow   = 16 << 20         // the furthest a stream reads ahead
	maxStreams  = 8                // streams tracked per open file
	shortFile   = 256 << 10        // a file up to this size takes one request, if it is read from its start
	SmallFile   = 64 << 10         // a file up to this size arrives with its open
)

// Reader prefetches for one open file, with parallel range requests. Threads that share a
// descriptor, or a merge, read at several positions in turn; each position is a stream with its own
// window. It is safe for concurrent use.
type Reader struct {
	budget *Budget
	src    Source

	mu       sync.Mutex // guards the fields below
	streams  []*stream  // least recently read first; all segments are of one version
	last     time.Time  // time of the last read
	changing bool       // the file has changed under some segments, so new ones get fingerprints
}

// stream is one sequential reader. Its window is at most twice what it has read sequentially, which
// bounds the waste and leaves random reads without one.
type stream struct {
	next int64 // the expected next offset
	run  int64 // bytes read sequentially
	segs []*segment
}

// segment is one range request.
type segment struct {
	off     int64
	version uint64
	sums    []fingerprint.Sum // nil if they are unknown
	data    []byte            // as long as the range; valid after done
	done    chan struct{}     // closed when data or err is set
	err     error
	cancel  context.CancelFunc
	refs    int // its stream, its request and its readers; the last releases the memory
	ended   bool
	seeded  bool // the whole file from Seed; dropped once read, since the kernel then has it
}

func (s *segment) end() int64 { return s.off + int64(len(s.data)) }

// Source supplies the content of one file.
type Source interface {
	// BeginPrefetch returns the context of a background request and the function that ends it.
	BeginPrefetch() (context.Context, func())
	// Fetch fills dst. fresh is its suffix that came from the cluster, to be passed to Store.
	Fetch(ctx context.Context, off int64, dst []byte, of *object.Inode) (fresh []byte, err error)
	// Store caches bytes that end at offset end.
	Store(of *object.Inode, end int64, fresh []byte)
	// IsCurrent reports whether the file still has the inode's version.
	IsCurrent(ctx context.Context, of *object.Inode) bool
	// Fingerprints returns those of the version's blocks that overlap a range, or nil if they are unknown.
	Fingerprints(ctx context.Context, of *object.Inode, off, end int64) []fingerprint.Sum
}

// Budget is the memory that a mount's Readers share. They stop prefetching when it is used up.
type Budget struct {
	*membuf.Limiter
	limit int64
}

// NewBudget returns a budget of the given size.
func NewBudget(bytes int64) *Budget {
	return &Budget{membuf.NewLimiter(bytes), bytes}
}

// isAmple reports whether long segments would leave enough for other streams.
func (b *Budget) isAmple() bool {
	used, _ := b.Stats()
	return used+maxWindow <= b.limit/2
}

// NewReader returns a Reader with nothing prefetched.
func NewReader(b *Budget, src Source) *Reader { return &Reader{budget: b, src: src, last: time.Now()} }

// Seed supplies the whole content of a file as of its open. It is dropped once read, or after ttl
// so that a late reader sees newer writes.
func (p *Reader) Seed(content []byte, version uint64, ttl time.Duration) {
	if len(content) == 0 || !p.budget.TryAcquire(int64(cap(content))) {
		return
	}
	s := &segment{version: version, data: content, done: make(chan struct{}), refs: 1, ended: true, seeded: true}
	close(s.done)
	p.mu.Lock()
	defer p.mu.Unlock()
	late := time.AfterFunc(ttl, func() { p.discard(s) })
	s.cancel = func() { late.Stop() }
	p.streams = append(p.streams, &stream{segs: []*segment{s}})
}

// Loan is prefetched bytes that a read has not copied. The zero Loan has none.
type Loan struct {
	Data   []byte // must not be modified
	reader *Reader
	seg    *segment
}

// Return ends the use of Data.
func (l *Loan) Return() {
	if l.seg != nil {
		l.reader.release(l.seg)
		*l = Loan{}
	}
}

// Read fills dst from offset off of the inode's version. dst must not extend past its size. If loan is
// not nil and one segment has all of those bytes, Read lends them instead.
func (p *Reader) Read(ctx context.Context, off int64, dst []byte, of *object.Inode, loan *Loan) error {
	p.carryOver(ctx, of)
	p.advance(off, int64(len(dst)), of)
	for len(dst) > 0 {
		n, err := p.readSome(ctx, off, dst, of, loan)
		if err != nil {
			return err
		}
		off, dst, loan = off+n, dst[n:], nil
	}
	return nil
}

// readSome fills a prefix of dst, from one segment or up to the next, and returns its length. 0
// means retry.
func (p *Reader) readSome(ctx context.Context, off int64, dst []byte, of *object.Inode, loan *Loan) (n int64, err error) {
	p.mu.Lock()
	seg, until := p.find(off, off+int64(len(dst)), of.Version)
	if seg != nil {
		seg.refs++
	}
	p.mu.Unlock()
	if seg == nil {
		fresh, err := p.src.Fetch(ctx, off, dst[:until-off], of)
		if err == nil {
			p.src.Store(of, until, fresh)
		}
		return until - off, err
	}
	defer func() {
		if loan == nil || loan.seg == nil {
			p.release(seg)
		}
	}()
	if !seg.seeded && !p.src.IsCurrent(ctx, of) {
		p.Drop() // the cluster will refuse the version, and the caller restarts
		return 0, nil
	}
	select {
	case <-seg.done:
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	switch rest := seg.data[off-seg.off:]; {
	case seg.err != nil:
	case loan != nil && len(rest) >= len(dst):
		n, *loan = int64(len(dst)), Loan{rest[:len(dst)], p, seg}
	default:
		n = int64(copy(dst, rest))
	}
	if seg.err != nil || seg.seeded && off+n == seg.end() {
		p.discard(seg)
	}
	return n, nil
}

// release drops one reference to a segment.
func (p *Reader) release(s *segment) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unref(s)
}

// unref is release for a caller that holds the lock.
func (p *Reader) unref(s *segment) {
	if s.refs--; s.refs == 0 {
		iobuf.Put(s.data)
		p.budget.Release(int64(cap(s.data)))
	}
}

// find returns the segment that holds off, or else how far to read without one. The caller holds
// the lock.
func (p *Reader) find(off, to int64, version uint64) (*segment, int64) {
	for _, st := range p.streams {
		for _, s := range st.segs {
			switch {
			case s.version != version:
			case s.off <= off && off < s.end():
				return s, 0
			case s.off > off:
				to = min(to, s.off)
			}
		}
	}
	return nil, to
}

// carryOver gives a file's new version the segments whose blocks it has not changed.
func (p *Reader) carryOver(ctx context.Context, of *object.Inode) {
	var earlier []*segment
	p.mu.Lock()
	for _, st := range p.streams {
		for _, s := range st.segs {
			if s.version == of.Version || s.seeded {
				continue
			}
			if p.changing = true; s.sums != nil && s.version < of.Version {
				earlier = append(earlier, s)
			}
		}
	}
	p.mu.Unlock()
	for _, s := range earlier {
		if s.end() <= of.Size && slices.Equal(s.sums, p.src.Fingerprints(ctx, of, s.off, s.end())) {
			p.mu.Lock()
			s.version = max(s.version, of.Version)
			p.mu.Unlock()
		}
	}
}

// advance records a read and prefetches for the following ones.
func (p *Reader) advance(off, n int64, of *object.Inode) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropLocked(func(s *segment) bool { return s.version != of.Version })
	p.last = time.Now()
	first := len(p.streams) == 0
	st := p.streamFor(off, 2*n) // the kernel's readahead arrives out of order by up to this much
	if first && off == 0 && n < of.Size && of.Size <= simhook.Size(simhook.ReadAheadBytes, int64(shortFile)) {
		p.prefetch(st, 0, of.Size, of) // a growing window would cost more in round trips than it saves in bytes
	}
	if end := off + n; end > st.next {
		st.run += end - st.next
		st.next = end
	}
	p.dropFrom(st, func(s *segment) bool { return s.end() <= st.next-2*maxRead })
	if st.run > n || off == 0 { // a read at offset 0 usually continues
		p.extend(st, of)
	}
}

// streamFor returns the stream that a read continues, or a new one. That evicts the least recently
// read stream, preferring those without a window. The caller holds the lock.
func (p *Reader) streamFor(off, near int64) *stream {
	st := &stream{next: off}
	i := slices.IndexFunc(p.streams, func(st *stream) bool { return st.next-near <= off && off <= st.next+near })
	if i >= 0 {
		st = p.streams[i]
	} else if len(p.streams) == maxStreams {
		i = max(0, slices.IndexFunc(p.streams, func(st *stream) bool { return len(st.segs) == 0 }))
		p.dropFrom(p.streams[i], func(*segment) bool { return true })
	}
	if i >= 0 {
		p.streams = slices.Delete(p.streams, i, i+1)
	}
	p.streams = append(p.streams, st)
	return st
}

// extend starts the requests that a stream's window lacks. The caller holds the lock.
func (p *Reader) extend(st *stream, of *object.Inode) {
	step := simhook.Size(simhook.ReadAheadBytes, int64(segmentSize))
	limit := min(st.next+min(2*st.run, maxWindow), of.Size)
	for _, other := range p.streams {
		if from := other.next - other.run; other.run >= segmentSize && from >= st.next {
			limit = min(limit, from) // the kernel has what another stream read
		}
	}
	for at := st.next; at < limit; {
		whole := min(step-at%step, of.Size-at)
		if at%longSegment == 0 && at+longSegment <= of.Size && st.run >= maxWindow/2 && !p.changing && p.budget.isAmple() {
			whole = longSegment
		}
		s, until := p.find(at, at+whole, of.Version) // another stream's segment will do
		if s != nil {
			at = s.end()
			continue
		}
		n := min(until, limit) - at
		if n < whole && at-st.next >= min(st.run, maxWindow/2) {
			return // prefer a whole segment later to a small one now
		}
		if !p.prefetch(st, at, n, of) {
			return
		}
		at += n
	}
}

// prefetch adds a segment to a stream, and reports whether the budget has allowed that. The caller holds the lock.
func (p *Reader) prefetch(st *stream, off, n int64, of *object.Inode) bool {
	if !p.budget.TryAcquire(int64(iobuf.Capacity(int(n)))) {
		return false
	}
	st.segs = append(st.segs, p.fetch(off, n, of))
	return true
}

func (p *Reader) fetch(off, n int64, of *object.Inode) *segment {
	ctx, done := p.src.BeginPrefetch()
	s := &segment{off: off, version: of.Version, data: iobuf.Get(int(n)), done: make(chan struct{}), cancel: done, refs: 2}
	changing := p.changing
	go func() {
		defer done()
		if changing {
			sums := p.src.Fingerprints(ctx, of, off, off+n)
			p.mu.Lock()
			s.sums = sums
			p.mu.Unlock()
		}
		fresh, err := p.src.Fetch(ctx, off, s.data, of)
		s.err = err
		close(s.done)
		if err == nil {
			p.src.Store(of, s.end(), fresh) // its memory stays charged until this returns
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		s.ended = true
		p.unref(s)
	}()
	return s
}

// discard drops one segment, if it is still there.
func (p *Reader) discard(bad *segment) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropLocked(func(s *segment) bool { return s == bad })
}

// Drop discards all prefetched data.
func (p *Reader) Drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropLocked(func(*segment) bool { return true })
}

// DropIdle discards the completed segments of a reader that has gone idle.
func (p *Reader) DropIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.last) > idleTimeout {
		p.dropLocked(func(s *segment) bool { return s.ended })
	}
}

// dropLocked drops matching segments from all streams. The caller holds the lock.
func (p *Reader) dropLocked(which func(*segment) bool) {
	for _, st := range p.streams {
		p.dropFrom(st, which)
	}
}

// dropFrom drops matching segments from one stream. The caller holds the lock.
func (p *Reader) dropFrom(st *stream, which func(*segment) bool) {
	st.segs = slices.DeleteFunc(st.segs, func(s *segment) bool {
		if !which(s) {
			return false
		}
		s.cancel()
		p.unref(s)
		return true
	})
}
