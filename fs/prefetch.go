package fs

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	segmentSize = 1 << 20  // bytes of one prefetching request
	maxWindow   = 16 << 20 // how far ahead of one reader at most
	maxStreams  = 8        // readers of one open file that are told apart
	smallFile   = 64 << 10 // a file up to this size comes whole with its open
)

// prefetch reads ahead in one open file, by several range requests at a time. Threads that
// share a descriptor, or a program that merges parts of a file, read in several places in
// turn: each is a stream with a window of its own. It is safe for concurrent use.
type prefetch struct {
	f  *filesystem
	fl *file

	mu      sync.Mutex // guards what follows
	streams []*stream  // the one that was read last comes last; their segments are all of one version
	last    time.Time  // of the last read
}

// stream is a reader that goes on where it was. Ahead of it is at most twice what it read in
// a row: a window that is never read costs no more than its reader was worth. So random
// reads have none.
type stream struct {
	next int64 // where it goes on
	run  int64 // bytes that it read in a row
	segs []*segment
}

// segment is one range request of a prefetch.
type segment struct {
	off     int64
	version uint64
	data    []byte        // its length is that of the range; complete after done
	done    chan struct{} // closed when data or err is there
	err     error
	cancel  context.CancelFunc
	users   int // its stream, its request, and who reads it: its memory goes back with the last
	ended   bool
	given   bool // it is the whole file, which came with the open: read once, the kernel has it
}

func (s *segment) end() int64 { return s.off + int64(len(s.data)) }

func newPrefetch(f *filesystem, fl *file) *prefetch { return &prefetch{f: f, fl: fl, last: time.Now()} }

// give takes in the whole content of a file as it was when it was opened. It is dropped
// once it was read, and after CacheTTL: who reads later sees what others wrote since.
func (p *prefetch) give(content []byte, version uint64) {
	if len(content) == 0 || !p.f.rmem.try(int64(cap(content))) {
		return
	}
	s := &segment{version: version, data: content, done: make(chan struct{}), users: 1, ended: true, given: true}
	close(s.done)
	p.mu.Lock()
	defer p.mu.Unlock()
	late := time.AfterFunc(p.f.ttl(), func() { p.discard(s) })
	s.cancel = func() { late.Stop() }
	p.streams = append(p.streams, &stream{segs: []*segment{s}})
}

// read fills dst with the bytes from off on of the version that a record is of;
// dst ends where that does, or before.
func (p *prefetch) read(ctx context.Context, off int64, dst []byte, of *object.Inode) error {
	p.advance(off, int64(len(dst)), of)
	for len(dst) > 0 {
		n, err := p.readSome(ctx, off, dst, of)
		if err != nil {
			return err
		}
		off, dst = off+n, dst[n:]
	}
	if off == of.Size {
		p.f.nodes.readEnd(p.fl.ino, of.Version)
	}
	return nil
}

// readSome fills the beginning of dst from one segment, or up to the next one, and returns how far; 0: try again.
func (p *prefetch) readSome(ctx context.Context, off int64, dst []byte, of *object.Inode) (n int64, err error) {
	p.mu.Lock()
	seg, until := p.find(off, off+int64(len(dst)), of.Version)
	if seg != nil {
		seg.users++
	}
	p.mu.Unlock()
	if seg == nil {
		fresh, err := p.direct(ctx, off, dst[:until-off], of)
		if err == nil {
			p.f.keep(of, until, fresh)
		}
		return until - off, err
	}
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.leave(seg)
	}()
	if !seg.given && !p.f.isCurrent(ctx, p.fl, of) {
		p.drop() // the cluster refuses the version, and the reader starts over
		return 0, nil
	}
	select {
	case <-seg.done:
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	if seg.err == nil {
		n = int64(copy(dst, seg.data[off-seg.off:]))
	}
	if seg.err != nil || seg.given && off+n == seg.end() {
		p.discard(seg)
	}
	return n, nil
}

// leave ends one use of a segment. The lock is held.
func (p *prefetch) leave(s *segment) {
	if s.users--; s.users == 0 {
		p.f.segments.give(s.data)
		p.f.rmem.put(int64(cap(s.data)))
	}
}

// direct reads a range that the version has, from the cache directory as far as that has it,
// then from the cluster: fresh is what came from there, the end of dst. An answer that is
// shorter is wrong, and zeros in its place would be invented.
func (p *prefetch) direct(ctx context.Context, off int64, dst []byte, of *object.Inode) (fresh []byte, err error) {
	kept := p.f.kept(ctx, p.fl, of, off, dst)
	off, fresh = off+int64(kept), dst[kept:]
	if len(fresh) == 0 {
		return nil, nil
	}
	n, err := p.f.b.ReadRange(ctx, p.fl.ino, off, fresh, of.Version)
	if err == nil && n < len(fresh) {
		err = object.Errorf(object.KindIncomplete, "%d of %d bytes from %d on came of inode %s, version %d; read again, and check the cluster if it stays so",
			n, len(fresh), off, p.fl.ino, of.Version)
	}
	return fresh, err
}

// find returns the segment that holds off, or how far to read without one. The lock is held.
func (p *prefetch) find(off, to int64, version uint64) (*segment, int64) {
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

// advance notes a read and fetches what the next ones will ask for.
func (p *prefetch) advance(off, n int64, of *object.Inode) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropLocked(func(s *segment) bool { return s.version != of.Version })
	p.last = time.Now()
	st := p.follow(off, 2*n) // the kernel's read-ahead comes out of order by that much
	if end := off + n; end > st.next {
		st.run += end - st.next
		st.next = end
	}
	p.cut(st, func(s *segment) bool { return s.end() <= st.next-2*maxRequest })
	if st.run > n || off == 0 { // a file that is read from its beginning is mostly read on
		p.extend(st, of)
	}
}

// follow returns the stream that a read goes on with, or a new one in the place of the one
// that was read least recently, of those without a window where there are any. The lock is held.
func (p *prefetch) follow(off, near int64) *stream {
	st := &stream{next: off}
	i := slices.IndexFunc(p.streams, func(st *stream) bool { return st.next-near <= off && off <= st.next+near })
	if i >= 0 {
		st = p.streams[i]
	} else if len(p.streams) == maxStreams {
		i = max(0, slices.IndexFunc(p.streams, func(st *stream) bool { return len(st.segs) == 0 }))
		p.cut(p.streams[i], func(*segment) bool { return true })
	}
	if i >= 0 {
		p.streams = slices.Delete(p.streams, i, i+1)
	}
	p.streams = append(p.streams, st)
	return st
}

// extend starts the requests that a stream's window lacks. The lock is held.
func (p *prefetch) extend(st *stream, of *object.Inode) {
	limit := min(st.next+min(2*st.run, maxWindow), of.Size)
	for _, other := range p.streams {
		if from := other.next - other.run; other.run >= segmentSize && from >= st.next {
			limit = min(limit, from) // the kernel has what another one read
		}
	}
	for at := st.next; at < limit; {
		whole := min(segmentSize-at%segmentSize, of.Size-at)
		s, until := p.find(at, at+whole, of.Version) // another stream's serves as well
		if s != nil {
			at = s.end()
			continue
		}
		n := min(until, limit) - at
		if n < whole && at-st.next >= min(st.run, maxWindow/2) {
			return // a whole segment later rather than a small one now
		}
		if !p.f.rmem.try(int64(p.f.segments.room(int(n)))) {
			return
		}
		st.segs = append(st.segs, p.fetch(at, n, of))
		at += n
	}
}

func (p *prefetch) fetch(off, n int64, of *object.Inode) *segment {
	ctx, done := p.f.begin(caller{})
	s := &segment{off: off, version: of.Version, data: p.f.segments.take(int(n)), done: make(chan struct{}), cancel: done, users: 2}
	go func() {
		defer done()
		fresh, err := p.direct(ctx, off, s.data, of)
		s.err = err
		close(s.done)
		if err == nil {
			p.f.keep(of, s.end(), fresh) // its memory is counted until then
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		s.ended = true
		p.leave(s)
	}()
	return s
}

// discard drops one segment, unless that has happened.
func (p *prefetch) discard(bad *segment) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropLocked(func(s *segment) bool { return s == bad })
}

// drop ends the prefetch.
func (p *prefetch) drop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropLocked(func(*segment) bool { return true })
}

// dropIdle drops what has come for a reader that does not go on.
func (p *prefetch) dropIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.last) > prefetchIdle {
		p.dropLocked(func(s *segment) bool { return s.ended })
	}
}

// dropLocked drops segments of all streams. The lock is held.
func (p *prefetch) dropLocked(which func(*segment) bool) {
	for _, st := range p.streams {
		p.cut(st, which)
	}
}

// cut drops segments of one. The lock is held.
func (p *prefetch) cut(st *stream, which func(*segment) bool) {
	st.segs = slices.DeleteFunc(st.segs, func(s *segment) bool {
		if !which(s) {
			return false
		}
		s.cancel()
		p.leave(s)
		return true
	})
}
