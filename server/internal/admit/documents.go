package admit

import (
	"bytes"
	"io"
	"math/bits"
	"sync"
	"time"
)

// A document is a body that is in memory as a whole, such as a listing, for as long as its client takes.

const (
	documentMemory = 48 << 20
	// smallDocument needs no budget: the request's slot bounds it.
	smallDocument = 96 << 10
	// maxCharge is the most that one document counts, so that any can use the reserve.
	maxCharge = documentMemory / 3

	// entryBytes is the memory that an entry usually takes while its page is built and encoded.
	entryBytes = 1 << 10
	// shortPage is the number of entries that make a small document even with the longest keys.
	shortPage   = 64
	pageTimeout = 3 * time.Second
)

// ReservePage waits for the memory for a listing of up to limit entries. It fails if the user's other
// listings, or their slow readers, hold its share.
func (r *Request) ReservePage(limit int) error {
	size := int64(limit) * entryBytes
	if r == nil || r.holdDocument(size, 0) {
		return nil
	}
	if r.c.waitsForClients() {
		return r.noMemory()
	}
	held := r.holdDocument(size, pageTimeout)
	if err := r.takeTurn(); err != nil || held { // the wait has ended its first one
		return err
	}
	return r.noMemory()
}

// PageLimit is ReservePage for a page that may be short instead. It returns how many entries it may have.
func (r *Request) PageLimit(limit int) int {
	if r.ReservePage(limit) != nil {
		return min(limit, shortPage)
	}
	return limit
}

// waitsForClients reports whether clients, and not the node's own work, hold up the memory.
func (c *Controller) waitsForClients() bool { return c.inTransit.Load() > documentMemory/2 }

// ReadDocument reads a body that ends or fails within limit bytes. It waits for memory once the body is
// known not to be small.
func (r *Request) ReadDocument(body io.Reader, limit int64) ([]byte, error) {
	return r.readDocument(body, limit, func(size int) []byte { return make([]byte, 0, size) })
}

// spareDocuments has buffers by their sizeClass. A fresh one costs its zeroing and its page faults.
var spareDocuments [4 * bits.UintSize]sync.Pool

// sizeClass rounds a size above 8 up by less than a quarter, which the budget does not count.
func sizeClass(size int) (class, capacity int) {
	shift := bits.Len(uint(size-1)) - 3
	units := (size-1)>>shift + 1 // 5 to 8
	return 4*shift + units - 5, units << shift
}

// BorrowDocument is ReadDocument for a large body of which the caller keeps nothing once it has called done.
func (r *Request) BorrowDocument(body io.Reader, limit int64) (_ []byte, done func(), err error) {
	done = func() {}
	raw, err := r.readDocument(body, limit, func(size int) []byte {
		if size <= smallDocument {
			return make([]byte, 0, size)
		}
		class, capacity := sizeClass(size)
		b, ok := spareDocuments[class].Get().(*[]byte)
		if !ok {
			b = new(make([]byte, 0, capacity))
		}
		done = func() { spareDocuments[class].Put(b) }
		return *b
	})
	return raw, done, err
}

// readDocument gets the buffer for a body of a declared length from allocate.
func (r *Request) readDocument(body io.Reader, limit int64, allocate func(size int) []byte) ([]byte, error) {
	if r == nil {
		return io.ReadAll(body)
	}
	size, declared := r.http.ContentLength, true
	var b bytes.Buffer
	if size < 0 || size > limit {
		size, declared = limit, false
		if n, err := b.ReadFrom(io.LimitReader(body, smallDocument)); err != nil || n < smallDocument {
			return b.Bytes(), err
		}
	}
	if !r.holdDocument(size, slotTimeout) {
		return nil, r.noMemory()
	}
	if declared {
		b = *bytes.NewBuffer(allocate(int(size) + bytes.MinRead))
	}
	r.setInTransit(r.document)
	_, err := b.ReadFrom(body)
	r.setInTransit(0)
	if err == nil && b.Len() > smallBody {
		err = r.takeTurn() // for the parsing; the wait for the client has ended its first one
	}
	return b.Bytes(), err
}

// SendDocument is SendData for a response without file data.
func (r *Request) SendDocument(size int) error {
	r.Unmetered()
	return r.SendData(size)
}

// SendData precedes a response that is already in memory, and so cannot wait for any. It never refuses
// the response to a change, which has been made.
func (r *Request) SendData(size int) error {
	if r == nil || r.ended {
		return nil
	}
	if r.keepDocument(int64(size)); r.holdDocument(int64(size), 0) || !r.isRead() || !r.c.waitsForClients() {
		if size > smallDocument {
			r.setInTransit(int64(size))
		}
		return nil
	}
	return r.noMemory()
}

func (r *Request) setInTransit(bytes int64) {
	r.c.inTransit.Add(bytes - r.inTransit)
	r.inTransit = bytes
}

func (r *Request) noMemory() error {
	return r.overload("this user's other requests hold its share of the memory for listings and other documents: try again")
}

// holdDocument raises the request's reservation to size bytes.
func (r *Request) holdDocument(size int64, timeout time.Duration) bool {
	more, pool := min(size, maxCharge)-r.document, r.c.documents
	if size <= smallDocument || more <= 0 {
		return true
	}
	if !pool.TryAcquire(r.queue, more) && (timeout == 0 || pool.AcquireWithin(r, r.queue, more, timeout) != nil) {
		return false
	}
	r.document += more
	return true
}

// keepDocument lowers the request's reservation to size bytes.
func (r *Request) keepDocument(size int64) {
	if r.document > size {
		r.c.documents.Release(r.queue, r.document-size)
		r.document = size
	}
}
