package content

import (
	"bytes"
	"context"
	"io"
	"math/bits"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// readBufferSize is the most bytes that are read and verified at a time.
	readBufferSize = 1 << 20
	// readDepth is how many buffers of one range are read or written at a time. One read at a time
	// would leave a disk or a network idle for most of each round trip.
	readDepth = 4

	// After a write that took slowWrite, a range needs no more than a piece, until quickBytes have passed
	// without another. That is more than the buffers of a connection take at once.
	slowWrite  = 500 * time.Millisecond
	quickBytes = 8 << 20
)

// readPipe reads the next segments concurrently, while it writes the previous one.
type readPipe struct {
	ctx    context.Context
	cancel context.CancelFunc
	r      *Reader
	w      io.Writer
	user   string

	queue   []segment // not yet written
	held    int64     // bytes of the budget
	counted int64     // 1 while it has a share of the budget
	slowFor int64     // bytes until its client counts as quick again

	sent, end int64 // the file offset up to which everything was sent; that of the range's end
	gathered  gathered
}

// segment is data, a read in progress, or else a hole.
type segment struct {
	buffer
	read  chan error
	zeros int64 // the length of the hole
}

// buffer is memory for file data.
type buffer struct {
	data []byte
	held int64 // bytes of the budget
}

func newReadPipe(ctx context.Context, r *Reader, w io.Writer, off, end int64) *readPipe {
	p := &readPipe{r: r, w: w, sent: off, end: end, user: fair.User(ctx)}
	p.ctx, p.cancel = context.WithCancel(ctx)
	return p
}

// window returns how many bytes the range may buffer now, a power of two.
func (p *readPipe) window() int64 {
	if p.slowFor > 0 {
		return pieceSize
	}
	share := p.r.store.downloads.count(p.user, 1-p.counted)
	p.counted = 1
	return 1 << (bits.Len64(uint64(min(max(share, pieceSize), readDepth*readBufferSize))) - 1)
}

// leaveShare lets the other reads have this one's share of the budget.
func (p *readPipe) leaveShare() {
	if p.counted > 0 {
		p.r.store.downloads.count(p.user, -1)
		p.counted = 0
	}
}

// extentsPerPage returns how many extents to fetch at once, each of which can embed data.
func (p *readPipe) extentsPerPage() int {
	if rest := p.end - p.sent; rest <= pieceSize || rest <= p.window() {
		return pageExtents
	}
	return int(p.window() / object.MaxInline)
}

// borrow returns a buffer of up to n bytes. If the budget has none, it first writes what is queued, and
// then settles for less.
func (p *readPipe) borrow(n int64) (buffer, error) {
	for limit := int64(readBufferSize); len(p.queue) > 0 || min(n, limit) > pieceSize; {
		window := p.window()
		size := int(min(n, limit, window))
		held := int64(iobuf.Capacity(size))
		switch {
		case window > pieceSize && len(p.queue) < readDepth && p.held+held <= window && p.r.store.downloads.TryAcquire(p.user, held):
			p.held += held
			return buffer{iobuf.Get(size), held}, nil
		case len(p.queue) == 0:
			limit = held / 2
		default:
			if err := p.drain(len(p.queue) - 1); err != nil {
				return buffer{}, err
			}
		}
	}
	return buffer{data: iobuf.Get(int(min(n, pieceSize)))}, nil
}

func (p *readPipe) giveBack(b buffer) {
	iobuf.Put(b.data)
	p.r.store.downloads.Release(p.user, b.held)
	p.held -= b.held
}

// drain writes the oldest segments, until only so many are left.
func (p *readPipe) drain(left int) error {
	for len(p.queue) > left {
		q := p.queue[0]
		p.queue = slices.Delete(p.queue, 0, 1)
		if err := p.write(q); err != nil {
			return err
		}
	}
	return nil
}

func (p *readPipe) write(q segment) error {
	if q.data == nil {
		return writeZeros(p.w, q.zeros)
	}
	if q.read != nil {
		defer p.giveBack(q.buffer)
		if err := <-q.read; err != nil {
			return err
		}
	}
	start := time.Now()
	n, err := p.w.Write(q.data)
	if p.slowFor -= int64(n); time.Since(start) >= slowWrite {
		p.slowFor = quickBytes
		p.leaveShare()
	}
	return err
}

// send writes a segment that needs no read, or queues it behind those that do.
func (p *readPipe) send(q segment) error {
	if len(p.queue) == 0 {
		return p.write(q)
	}
	p.queue = append(p.queue, q)
	return p.drain(readDepth)
}

func (p *readPipe) sendZeros(n int64) error {
	if n <= 0 {
		return nil
	}
	return p.send(segment{zeros: n})
}

func (p *readPipe) sendBytes(b []byte) error { return p.send(segment{buffer: buffer{data: b}}) }

func (p *readPipe) sendExtent(e object.Extent) error {
	if e.Data != nil {
		if e.Cipher != nil {
			e.Data = bytes.Clone(e.Data)
			if err := p.r.decrypt(&e, 0, e.Data); err != nil {
				return err
			}
		}
		return p.sendBytes(e.Data)
	}
	for next := int64(0); next < e.Length; {
		b, err := p.borrow(e.Length - next)
		if err != nil {
			return err
		}
		q, skip := segment{buffer: b, read: make(chan error, 1)}, next
		next += int64(len(b.data))
		fill := func() { q.read <- p.read(e, skip, b.data) }
		if p.queue = append(p.queue, q); len(p.queue) == 1 && (b.held == 0 || e.Offset+next == p.end) {
			fill() // nothing would overlap with it
		} else {
			go fill()
		}
	}
	return nil
}

func (p *readPipe) read(e object.Extent, skip int64, dst []byte) error {
	defer fair.Step(p.ctx, fair.Compute).End()
	if err := p.r.pin.Err(); err != nil {
		return err // fail as soon as the pin is lost, not when a chunk goes missing
	}
	got, err := p.r.store.Copies.ReadAt(p.ctx, ChunkOf(&e), e.ChunkOffset+skip, dst)
	if got < len(dst) && err == nil {
		err = io.EOF
	}
	if err != nil {
		return chunkError(e.Chunk, err)
	}
	return p.r.decrypt(&e, skip, dst)
}

// chunkError reports a chunk that lacks the bytes of its extent as damage.
func chunkError(id object.ChunkID, err error) error {
	switch {
	case err == io.EOF:
		return object.Errorf(object.KindCorrupt, "chunk %s is shorter than its extent", id)
	case object.IsKind(err, object.KindNotFound):
		return object.Errorf(object.KindCorrupt, "chunk %s is missing on all its replica nodes", id)
	}
	return err
}

// close writes the rest unless err is set, waits for all reads, and returns the first error.
func (p *readPipe) close(err error) error {
	if err == nil {
		err = p.drain(0)
	}
	p.cancel()
	for _, q := range p.queue {
		if q.read != nil {
			<-q.read
			p.giveBack(q.buffer)
		}
	}
	p.leaveShare()
	return err
}

func writeZeros(w io.Writer, n int64) error {
	if n <= 0 {
		return nil
	}
	zeros := make([]byte, min(n, 64<<10))
	for n > 0 {
		m, err := w.Write(zeros[:min(n, int64(len(zeros)))])
		if err != nil {
			return err
		}
		n -= int64(m)
	}
	return nil
}
