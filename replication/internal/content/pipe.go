package content

import (
	"bytes"
	"context"
	"io"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// readPipe overlaps reading the next segment with writing the previous one.
type readPipe struct {
	ctx    context.Context
	cancel context.CancelFunc
	r      *Reader
	w      io.Writer
	queue  chan segment
	done   chan error
	free   chan []byte

	sent     int64 // the file offset up to which everything was sent
	gathered gathered
}

type segment struct {
	data   []byte
	pooled bool  // data must be returned to readPipe.free
	zeros  int64 // the length of a hole, if data is nil
}

func newReadPipe(ctx context.Context, r *Reader, w io.Writer, off int64) *readPipe {
	p := &readPipe{r: r, w: w, sent: off}
	p.ctx, p.cancel = context.WithCancel(ctx)
	return p
}

// start launches the writing goroutine, which only extents larger than one buffer need.
func (p *readPipe) start() {
	p.queue, p.done, p.free = make(chan segment, 1), make(chan error, 1), make(chan []byte, 3)
	go func() {
		var err error
		for q := range p.queue {
			if err == nil {
				if err = writeSegment(p.w, q); err != nil {
					p.cancel()
				}
			}
			if q.pooled {
				p.free <- q.data[:cap(q.data)]
			}
		}
		p.done <- err
	}()
	for range cap(p.free) {
		p.free <- nil
	}
}

func writeSegment(w io.Writer, q segment) error {
	if q.data == nil {
		return writeZeros(w, q.zeros)
	}
	_, err := w.Write(q.data)
	return err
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
		buf := p.r.store.bufs.getReadBuffer(e.Length)
		defer p.r.store.bufs.putReadBuffer(buf)
		if err := p.read(e, 0, buf); err != nil {
			return err
		}
		_, err := p.w.Write(buf)
		return err
	}
	if p.queue == nil {
		p.start()
	}
	for done := int64(0); done < e.Length; {
		var buf []byte
		select {
		case buf = <-p.free:
		case <-p.ctx.Done():
			return p.ctx.Err()
		}
		if buf == nil {
			buf = p.r.store.bufs.getReadBuffer(readBufferSize)
		}
		buf = buf[:min(readBufferSize, e.Length-done)]
		if err := p.read(e, done, buf); err != nil {
			p.free <- buf[:cap(buf)]
			return err
		}
		done += int64(len(buf))
		if err := p.send(segment{data: buf, pooled: true}); err != nil {
			return err
		}
	}
	return nil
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
		for len(p.free) > 0 {
			p.r.store.bufs.putReadBuffer(<-p.free)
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
