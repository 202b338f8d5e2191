package content

import (
	"bytes"
	"context"
	"io"

	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// readDepth is how many buffers of one range are read or written at a time. One read at a time
// would leave a disk or a network idle for most of each round trip.
const readDepth = 4

// readPipe reads the next segments concurrently, while it writes the previous one.
type readPipe struct {
	ctx    context.Context
	cancel context.CancelFunc
	r      *Reader
	w      io.Writer
	queue  chan segment
	done   chan error

	sent     int64 // the file offset up to which everything was sent
	gathered gathered
}

// segment is data, a read in progress, or else a hole.
type segment struct {
	data  []byte
	read  chan filledBuffer
	zeros int64 // the length of the hole
}

// filledBuffer is the result of a read. Its receiver returns data to iobuf.
type filledBuffer struct {
	data []byte
	err  error
}

func newReadPipe(ctx context.Context, r *Reader, w io.Writer, off int64) *readPipe {
	p := &readPipe{r: r, w: w, sent: off}
	p.ctx, p.cancel = context.WithCancel(ctx)
	return p
}

// start launches the writing goroutine, which only extents larger than one buffer need.
func (p *readPipe) start() {
	p.queue, p.done = make(chan segment, readDepth-1), make(chan error, 1)
	go func() {
		var err error
		for q := range p.queue {
			if err == nil {
				if err = p.write(q); err != nil {
					p.cancel()
				}
			} else if q.read != nil {
				iobuf.Put((<-q.read).data)
			}
		}
		p.done <- err
	}()
}

func (p *readPipe) write(q segment) error {
	switch {
	case q.read != nil:
		return p.writeBuffer(<-q.read)
	case q.data == nil:
		return writeZeros(p.w, q.zeros)
	}
	_, err := p.w.Write(q.data)
	return err
}

func (p *readPipe) writeBuffer(b filledBuffer) error {
	defer iobuf.Put(b.data)
	if b.err == nil {
		_, b.err = p.w.Write(b.data)
	}
	return b.err
}

func (p *readPipe) send(q segment) error {
	select {
	case p.queue <- q:
		return nil
	case <-p.ctx.Done():
		return p.ctx.Err()
	}
}

func (p *readPipe) sendZeros(n int64) error {
	if n <= 0 {
		return nil
	}
	if p.queue == nil {
		return writeZeros(p.w, n)
	}
	return p.send(segment{zeros: n})
}

func (p *readPipe) sendBytes(b []byte) error {
	if p.queue == nil {
		_, err := p.w.Write(b)
		return err
	}
	return p.send(segment{data: b})
}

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
	if p.queue == nil && e.Length <= readBufferSize {
		return p.writeBuffer(p.fill(e, 0))
	}
	if p.queue == nil {
		p.start()
	}
	for skip := int64(0); skip < e.Length; skip += readBufferSize {
		read := make(chan filledBuffer, 1)
		if err := p.send(segment{read: read}); err != nil {
			return err
		}
		go func() { read <- p.fill(e, skip) }()
	}
	return nil
}

// fill reads one buffer of an extent, after skip bytes.
func (p *readPipe) fill(e object.Extent, skip int64) filledBuffer {
	data := iobuf.Get(int(min(readBufferSize, e.Length-skip)))
	return filledBuffer{data, p.read(e, skip, data)}
}

func (p *readPipe) read(e object.Extent, skip int64, dst []byte) error {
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

// close waits for the writing goroutine and returns its error, or else err.
func (p *readPipe) close(err error) error {
	if p.queue != nil {
		close(p.queue)
		if werr := <-p.done; werr != nil {
			err = werr
		}
	}
	p.cancel()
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
