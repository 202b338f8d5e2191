package fs

import (
	"bytes"
	"context"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// The kernel's pages of a file can miss a write in two ways, both of which are mended before the write is answered: DESIGN.md,
// "Pages that lack a write" and "The last page".

const (
	// maxReaders bounds pageBook.readers, and readerMemory is for how long a thread that asks nothing stays in there, beside CacheTTL.
	maxReaders   = 64
	readerMemory = 10 * time.Second
)

// memoryPage is the size of the kernel's pages.
func memoryPage() int64 { return int64(os.Getpagesize()) }

// pageBook is what is known of the kernel's pages of one open file, and of who reads them. It is safe for concurrent use; its
// lock is taken after the file's.
type pageBook struct {
	mu       sync.Mutex          // guards what follows
	fetched  span                // holds all pages that were read since the last write
	fetches  map[*fetch]struct{} // of those, the ones that the kernel does not have yet
	readers  map[uint32]reader   // by thread
	arriving span                // of the write that is being answered: pages may lack it
	back     bool                // its last page was written back since
	// tails counts how often the kernel came by the last page. It was quiet when that was last known to be in nobody's hand.
	tails, quiet uint64
}

// reader is a thread that may be reading the file's pages.
type reader struct {
	seen time.Time
	// single is the page that it had read by itself since the last write, if any: that is of use only when the thread has run again.
	single span
}

// fetch is a READ into the kernel's pages, and its answer.
type fetch struct {
	book  *pageBook
	span  span
	data  []byte
	ended chan struct{}
}

// answer takes what was read, and reports whether that is anything. Else the fetch is over: go-fuse would not say so.
func (r *fetch) answer(data []byte) bool {
	if r.data = data; r.span.from+int64(len(data)) < r.span.to {
		r.book.hasTail()
	}
	if len(data) == 0 {
		r.Done()
	}
	return len(data) > 0
}

// Size, Bytes and Done make it a fuse.ReadResult. With Slices go-fuse calls Done after the kernel has the bytes, not before.
func (r *fetch) Size() int                          { return len(r.data) }
func (r *fetch) Bytes([]byte) ([]byte, fuse.Status) { return r.data, fuse.OK }
func (r *fetch) Slices() ([][]byte, fuse.Status)    { return [][]byte{r.data}, fuse.OK }

func (r *fetch) Done() {
	r.book.mu.Lock()
	defer r.book.mu.Unlock()
	delete(r.book.fetches, r)
	close(r.ended)
}

// fetching notes that a thread has the kernel read pages. Call it before their bytes are looked for.
func (b *pageBook) fetching(s span, thread uint32) *fetch {
	r := &fetch{book: b, span: s, ended: make(chan struct{})}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.fetches == nil {
		b.fetches = map[*fetch]struct{}{}
	}
	b.fetches[r] = struct{}{}
	b.fetched = b.fetched.hull(s)
	if s.to-s.from > memoryPage() {
		s = span{} // read ahead, which the answer itself completes
	}
	b.note(thread, s)
	return r
}

// reading notes a thread that may read pages without a word.
func (b *pageBook) reading(thread uint32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.note(thread, span{})
}

// note puts a thread among the readers, in the place of the one seen longest ago where they are too many. The lock is held.
func (b *pageBook) note(thread uint32, single span) {
	if b.readers == nil {
		b.readers = map[uint32]reader{}
	}
	if _, known := b.readers[thread]; !known && len(b.readers) >= maxReaders {
		delete(b.readers, slices.MinFunc(slices.Collect(maps.Keys(b.readers)), func(x, y uint32) int {
			return b.readers[x].seen.Compare(b.readers[y].seen)
		}))
	}
	b.readers[thread] = reader{time.Now(), single}
}

// hasTail notes that the kernel may have the last page from now on.
func (b *pageBook) hasTail() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tails++
}

// tail reports whether the last page may be in somebody's hand, and returns what to tell letGo once it is dropped.
func (b *pageBook) tail() (mark uint64, held bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tails, b.tails != b.quiet || len(b.fetches) > 0
}

// letGo waits for the readers that may have had the last page in hand when it was dropped. One that reads on asks again after ttl.
func (b *pageBook) letGo(mark uint64, ttl time.Duration) {
	b.mu.Lock()
	maps.DeleteFunc(b.readers, func(_ uint32, r reader) bool { return time.Since(r.seen) > readerMemory+ttl })
	threads := slices.Collect(maps.Keys(b.readers))
	b.mu.Unlock()
	awaitRun(threads)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.quiet = max(b.quiet, mark)
}

// arrival is a write(2) that pages may lack.
type arrival struct {
	span    span     // where the kernel put it
	suspect span     // the part of that in pages that were read since the write before
	fetches []*fetch // of those pages, and not answered yet
	singles []uint32 // threads that read one of them by itself
	behind  span     // the part behind the old end, in a last page that may be in somebody's hand
	mark    uint64   // for letGo
}

// arrive is called with each write(2) that is put into a file of a size, under the file's lock; nil: no page can lack it. Else
// pages that are written back have no say in its bytes until arrived. The kernel begins a file's next write after the answer to this one.
func (b *pageBook) arrive(s span, size int64) *arrival {
	mark, held := b.tail()
	b.mu.Lock()
	defer b.mu.Unlock()
	var behind span
	if held {
		behind = span{size, roundUp(size, memoryPage())}.within(s)
	}
	suspect := b.fetched.within(s).hull(behind)
	if b.fetched.empty() && suspect.empty() {
		return nil
	}
	a := &arrival{span: s, suspect: suspect, behind: behind, mark: mark}
	for r := range b.fetches {
		if !r.span.within(s).empty() {
			a.fetches = append(a.fetches, r)
		}
	}
	for thread, r := range b.readers {
		if !r.single.within(s).empty() {
			a.singles = append(a.singles, thread)
		}
		b.readers[thread] = reader{seen: r.seen}
	}
	if b.fetched = (span{}); suspect.empty() {
		return nil
	}
	b.arriving, b.back = s, false
	return a
}

// arrived ends what arrive began.
func (b *pageBook) arrived() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.arriving = span{}
}

// beside returns the parts of pages that are written back which no arriving write has changed.
func (b *pageBook) beside(s span) []span {
	b.mu.Lock()
	defer b.mu.Unlock()
	if end := roundUp(b.arriving.to, memoryPage()); s.from < end && s.to > end-memoryPage() {
		b.back = true
	}
	over := b.arriving.within(s)
	if over.empty() {
		return []span{s}
	}
	return slices.DeleteFunc([]span{{s.from, over.from}, {over.to, s.to}}, span.empty)
}

// wroteBack reports whether the last page of the arriving write was written back meanwhile.
func (b *pageBook) wroteBack() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.back
}

// mend returns when no page lacks a write of data, or ctx ends. direct: the write passed the pages by.
func (t *notifier) mend(ctx context.Context, fl *file, a *arrival, data []byte, direct bool) error {
	defer fl.pages.arrived()
	for _, r := range a.fetches {
		select {
		case <-r.ended:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	from := a.suspect.from
	data = bytes.Clone(data[from-a.span.from : a.suspect.to-a.span.from]) // the request's buffer does not outlive ctx
	return awaitKernel(ctx, fl, func() {
		awaitRun(a.singles)
		node := t.f.node(fl.ino)
		if direct {
			t.kernel.InodeNotify(node, from, int64(len(data)))
		} else if last := t.dropUnlike(node, from, data).hull(a.behind); !last.empty() {
			// The writer's page stays locked until he is answered, and lacks nothing. It is the last of his write, and not written back.
			his := func() bool { return a.span.to <= roundUp(last.to, memoryPage()) && !fl.pages.wroteBack() }
			unlessBlocked(func() { t.kernel.InodeNotify(node, last.from, last.to-last.from) }, his)
		}
		if !a.behind.empty() {
			fl.pages.letGo(a.mark, t.f.o.CacheTTL)
		}
	})
}

// dropUnlike has the kernel drop the pages that do not show data at off. To drop one it has to lock it, and the writer may have one
// locked; but that shows what he wrote, and FUSE_NOTIFY_RETRIEVE locks none. It tells nothing behind the size that the
// kernel has: untold is what that cuts off of the write in the last page.
func (t *notifier) dropUnlike(node uint64, off int64, data []byte) (untold span) {
	page, end := memoryPage(), off+int64(len(data))
	first := off / page * page
	buf := make([]byte, end-first)
	for at, told := first, first; at < end; at += page {
		if at >= told {
			n, _ := t.kernel.InodeRetrieveCache(node, at, buf[at-first:]) // up to the first page that it lacks
			told = at + int64(n)
		}
		from, to := max(at, off), min(at+page, end, told)
		if from < to && !bytes.Equal(buf[from-first:to-first], data[from-off:to-off]) {
			t.kernel.InodeNotify(node, at, page)
		} else if at < told && told < min(at+page, end) {
			untold = span{told, min(at+page, end)}
		}
	}
	return untold
}

func roundUp(n, unit int64) int64 { return (n + unit - 1) / unit * unit }
