package kernel

import (
	"bytes"
	"context"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
)

// The page cache can miss a write in two ways. Both are repaired before the write's reply.
//
// Stale pages: Linux copies a write(2) into its pages, unlocks them, and then sends WRITE. In
// between, another thread may drop the pages and read them again from the mount, which lacks the
// write. Written back through a mapping, such a page would undo the write. So for a write into a
// range that was read since the previous write:
//
// 1. Writeback of pages skips the write's bytes until the reply.
// 2. Reads of those pages in flight finish.
// 3. NOTIFY_RETRIEVE shows which pages differ, and they are dropped.
// 4. The page past the old end cannot be retrieved, and is dropped unseen.
//
// The writer itself may hold that page's lock. So step 4 stops waiting once its thread is seen
// blocked twice in a row with no writeback of the page. This heuristic is wrong if another thread
// was preempted while holding the lock. (Only from Linux 7.1 does NOTIFY_RETRIEVE omit such a
// page.)
//
// The last page holds zeros past the end of the file. filemap_read takes the page first and checks
// the size afterwards, so a reader gets those zeros if the file grows in between. Before the
// kernel's size grows, the mount therefore drops the last page and waits out recent readers, as in
// RCU. Readers cannot sleep between the two steps.

const (
	// maxReaders bounds pageTracker.readers. readerMemory, plus CacheTTL, is how long an idle
	// thread stays listed.
	maxReaders   = 64
	readerMemory = 10 * time.Second
)

// memoryPage returns the kernel's page size.
func memoryPage() int64 { return int64(os.Getpagesize()) }

// pageTracker tracks the cached pages of one open file and their readers. It is safe for concurrent
// use.
type pageTracker struct {
	mu        sync.Mutex             // guards the fields below
	fetched   dirty.Span             // covers all pages read since the last write
	fetches   map[*pageRead]struct{} // the reads that the kernel has not received yet
	readers   map[uint32]pageReader  // by thread
	writing   dirty.Span             // the write in progress, which pages may lack
	empty     bool                   // the pages were dropped, and none has been read or written since
	wroteLast bool                   // its last page has been written back since
	// tails counts how often the kernel obtained the last page. quiet is its value when no reader
	// was last known to hold that page.
	tails, quiet uint64
}

// pageReader is a thread that may be reading the file's pages.
type pageReader struct {
	seen time.Time
	// single is the page, if any, that the thread read on its own since the last write. Such a read
	// completes only once the thread runs again.
	single dirty.Span
}

// pageRead is a READ and its reply.
type pageRead struct {
	tracker *pageTracker // nil if it bypasses the page cache
	span    dirty.Span
	data    []byte
	loan    readahead.Loan // of data, if that is lent
	ended   chan struct{}
}

// Size, Bytes and Done implement fuse.ReadResult. Package device calls Done only after the kernel has
// the bytes.
func (r *pageRead) Size() int { return len(r.data) }

func (r *pageRead) Bytes([]byte) ([]byte, fuse.Status) { return r.data, fuse.OK }

func (r *pageRead) Done() {
	if r.loan.Return(); r.tracker == nil {
		return
	}
	r.tracker.mu.Lock()
	defer r.tracker.mu.Unlock()
	delete(r.tracker.fetches, r)
	close(r.ended)
}

// beginRead records a read into the page cache. Call it before fetching the bytes.
func (pt *pageTracker) beginRead(r *pageRead, thread uint32) {
	s := r.span
	r.tracker, r.ended = pt, make(chan struct{})
	pt.mu.Lock()
	defer pt.mu.Unlock()
	if pt.fetches == nil {
		pt.fetches = map[*pageRead]struct{}{}
	}
	pt.fetches[r], pt.empty = struct{}{}, false
	pt.fetched = pt.fetched.Hull(s)
	if s.To-s.From > memoryPage() {
		s = dirty.Span{} // readahead, which the reply itself completes
	}
	pt.addReaderLocked(thread, s)
}

// mayDrop reports whether the kernel may have pages, and no read holds the lock of one.
func (pt *pageTracker) mayDrop() bool {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	return !pt.empty && len(pt.fetches) == 0
}

// noteDropped precedes an invalidation of all pages.
func (pt *pageTracker) noteDropped() {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	pt.empty = true
}

// addReader records a thread that may read cached pages without any request.
func (pt *pageTracker) addReader(thread uint32) {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	pt.addReaderLocked(thread, dirty.Span{})
}

// addReaderLocked adds a reader, evicting the least recently seen if there are too many. The caller
// holds the lock.
func (pt *pageTracker) addReaderLocked(thread uint32, single dirty.Span) {
	if pt.readers == nil {
		pt.readers = map[uint32]pageReader{}
	}
	if _, known := pt.readers[thread]; !known && len(pt.readers) >= maxReaders {
		delete(pt.readers, slices.MinFunc(slices.Collect(maps.Keys(pt.readers)), func(x, y uint32) int {
			return pt.readers[x].seen.Compare(pt.readers[y].seen)
		}))
	}
	pt.readers[thread] = pageReader{time.Now(), single}
}

// noteTail records that the kernel may have the last page from now on.
func (pt *pageTracker) noteTail() {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	pt.tails++
}

// tail reports whether a reader may hold the last page, and returns the mark for awaitReaders.
func (pt *pageTracker) tail() (mark uint64, held bool) {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	return pt.tails, pt.tails != pt.quiet || len(pt.fetches) > 0
}

// awaitReaders waits for the threads that may have held the last page when it was dropped. A
// thread that reads past the end sends a request at least once per ttl.
func (pt *pageTracker) awaitReaders(mark uint64, ttl time.Duration) {
	pt.mu.Lock()
	maps.DeleteFunc(pt.readers, func(_ uint32, r pageReader) bool { return time.Since(r.seen) > readerMemory+ttl })
	threads := slices.Collect(maps.Keys(pt.readers))
	pt.mu.Unlock()
	procfs.AwaitRun(threads)
	pt.mu.Lock()
	defer pt.mu.Unlock()
	pt.quiet = max(pt.quiet, mark)
}

// racingWrite is a write(2) that cached pages may lack.
type racingWrite struct {
	span    dirty.Span  // where the kernel put it
	suspect dirty.Span  // the part in pages that were read since the previous write
	fetches []*pageRead // reads of those pages in flight
	singles []uint32    // threads that read one of those pages on their own
	pastEOF dirty.Span  // the part past the old end, in a last page that a reader may hold
	mark    uint64      // for awaitReaders
}

// beginWrite is called from content.Write.Admit for each write(2) into a file of the given size. It
// returns nil if no page can lack the write. Otherwise page writeback skips its bytes until
// endWrite. The kernel starts a file's next write only after this one's reply. With uncache, all
// pages of the write are dropped unseen.
func (pt *pageTracker) beginWrite(s dirty.Span, size int64, uncache bool) *racingWrite {
	mark, held := pt.tail()
	pt.mu.Lock()
	defer pt.mu.Unlock()
	pt.empty = false
	var behind dirty.Span
	if uncache {
		behind = s
	} else if held {
		behind = dirty.Span{From: size, To: dirty.RoundUp(size, memoryPage())}.Intersect(s)
	}
	suspect := pt.fetched.Intersect(s).Hull(behind)
	if pt.fetched.Empty() && suspect.Empty() {
		return nil
	}
	a := &racingWrite{span: s, suspect: suspect, pastEOF: behind, mark: mark}
	for r := range pt.fetches {
		if !r.span.Intersect(s).Empty() {
			a.fetches = append(a.fetches, r)
		}
	}
	for thread, r := range pt.readers {
		if !r.single.Intersect(s).Empty() {
			a.singles = append(a.singles, thread)
		}
		pt.readers[thread] = pageReader{seen: r.seen}
	}
	if pt.fetched = (dirty.Span{}); suspect.Empty() {
		return nil
	}
	pt.writing, pt.wroteLast = s, false
	return a
}

// endWrite ends what beginWrite started.
func (pt *pageTracker) endWrite() {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	pt.writing = dirty.Span{}
}

// beginWriteback returns the write in progress, which the writeback of some pages must skip.
func (pt *pageTracker) beginWriteback(s dirty.Span) dirty.Span {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	if end := dirty.RoundUp(pt.writing.To, memoryPage()); s.From < end && s.To > end-memoryPage() {
		pt.wroteLast = true
	}
	return pt.writing
}

// wroteBack reports whether the last page of the write in progress has been written back.
func (pt *pageTracker) wroteBack() bool {
	pt.mu.Lock()
	defer pt.mu.Unlock()
	return pt.wroteLast
}

// repairPages returns once no cached page lacks the write, or ctx ends. direct says that the write
// bypassed the page cache.
func (k *Kernel) repairPages(ctx context.Context, fl *File, a *racingWrite, data []byte, direct bool) error {
	defer fl.pages.endWrite()
	for _, r := range a.fetches {
		select {
		case <-r.ended:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	from := a.suspect.From
	// The request's buffer does not outlive ctx.
	data = bytes.Clone(data[from-a.span.From : a.suspect.To-a.span.From])
	return awaitKernel(ctx, fl, func() {
		procfs.AwaitRun(a.singles)
		node := k.NodeID(fl.ID)
		if direct {
			k.conn.InvalidateInode(node, from, int64(len(data)))
		} else if last := k.dropStalePages(node, from, data).Hull(a.pastEOF); !last.Empty() {
			// The writer's own page is up to date and stays locked until the reply. It is the last
			// page of the write, and is not written back.
			isWriters := func() bool { return a.span.To <= dirty.RoundUp(last.To, memoryPage()) && !fl.pages.wroteBack() }
			procfs.RunUnlessBlocked(func() { k.conn.InvalidateInode(node, last.From, last.To-last.From) }, isWriters)
		}
		if !a.pastEOF.Empty() {
			fl.pages.awaitReaders(a.mark, k.Cache.MaxTTL)
		}
	})
}

// dropStalePages drops the cached pages that differ from data at off. Dropping a page takes its
// lock, which the writer may hold; but that page does not differ, and NOTIFY_RETRIEVE takes no
// locks. It returns nothing past the kernel's size, so pastEOF is the unchecked part of the last
// page.
func (k *Kernel) dropStalePages(node uint64, off int64, data []byte) (pastEOF dirty.Span) {
	page, end := memoryPage(), off+int64(len(data))
	first := off / page * page
	buf := make([]byte, end-first)
	for at, retrieved := first, first; at < end; at += page {
		if at >= retrieved {
			// Stops at the first uncached page.
			n := k.conn.Retrieve(node, at, buf[at-first:])
			retrieved = at + int64(n)
		}
		from, to := max(at, off), min(at+page, end, retrieved)
		if from < to && !bytes.Equal(buf[from-first:to-first], data[from-off:to-off]) {
			k.conn.InvalidateInode(node, at, page)
		} else if at < retrieved && retrieved < min(at+page, end) {
			pastEOF = dirty.Span{From: retrieved, To: min(at+page, end)}
		}
	}
	return pastEOF
}
