package content

import (
	"bytes"
	"context"
	"io"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func writeZeros(w io.Writer, n int64) error {
	if n <= 0 {
		return nil
	}
	zero := make([]byte, min(n, 64<<10))
	for n > 0 {
		m, err := w.Write(zero[:min(n, int64(len(zero)))])
		if err != nil {
			return err
		}
		n -= int64(m)
	}
	return nil
}

// readPiece is how much is read and checked at a time.
const readPiece = 1 << 20

// readPipe reads the next piece while the last one is written out.
type readPipe struct {
	ctx    context.Context
	cancel context.CancelFunc
	r      *Reader
	w      io.Writer
	queue  chan piece
	done   chan error
	free   chan []byte
}

type piece struct {
	data []byte
	own  bool  // data goes back to free
	zero int64 // or this many zeros
}

func newReadPipe(ctx context.Context, r *Reader, w io.Writer) *readPipe {
	p := &readPipe{r: r, w: w}
	p.ctx, p.cancel = context.WithCancel(ctx)
	return p
}

// start begins the writing side, once there is more than one piece.
func (p *readPipe) start() {
	p.queue, p.done, p.free = make(chan piece, 1), make(chan error, 1), make(chan []byte, 3)
	go func() {
		var err error
		for q := range p.queue {
			if err == nil {
				if err = writePiece(p.w, q); err != nil {
					p.cancel()
				}
			}
			if q.own {
				p.free <- q.data[:cap(q.data)]
			}
		}
		p.done <- err
	}()
	for range cap(p.free) {
		p.free <- nil
	}
}

func writePiece(w io.Writer, q piece) error {
	if q.data == nil {
		return writeZeros(w, q.zero)
	}
	_, err := w.Write(q.data)
	return err
}

func (p *readPipe) send(q piece) error {
	select {
	case p.queue <- q:
		return nil
	case <-p.ctx.Done():
		return p.ctx.Err()
	}
}

func (p *readPipe) zeros(n int64) error {
	if n <= 0 {
		return nil
	}
	if p.queue == nil {
		return writeZeros(p.w, n)
	}
	return p.send(piece{zero: n})
}

func (p *readPipe) extent(e object.Extent) error {
	if e.Data != nil {
		if e.Cipher != nil {
			e.Data = bytes.Clone(e.Data)
			if err := p.r.decrypt(&e, 0, e.Data); err != nil {
				return err
			}
		}
		if p.queue == nil {
			_, err := p.w.Write(e.Data)
			return err
		}
		return p.send(piece{data: e.Data})
	}
	if p.queue == nil && e.Length <= readPiece {
		buf := p.r.store.bufs.forReading(e.Length)
		defer p.r.store.bufs.read(buf)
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
			buf = p.r.store.bufs.forReading(readPiece)
		}
		buf = buf[:min(readPiece, e.Length-done)]
		if err := p.read(e, done, buf); err != nil {
			p.free <- buf[:cap(buf)]
			return err
		}
		done += int64(len(buf))
		if err := p.send(piece{data: buf, own: true}); err != nil {
			return err
		}
	}
	return nil
}

func (p *readPipe) read(e object.Extent, skip int64, dst []byte) error {
	if err := p.r.pin.Err(); err != nil {
		return err // a lost lease ends the answer, it does not wait for a chunk to be missing
	}
	got, err := p.r.store.Copies.ReadAt(p.ctx, ChunkOf(&e), e.ChunkOffset+skip, dst)
	if got < len(dst) && (err == nil || err == io.EOF) {
		err = object.Errorf(object.KindCorrupt, "chunk %s is shorter than its extent", e.Chunk)
	}
	if object.IsKind(err, object.KindNotFound) {
		err = object.Errorf(object.KindCorrupt, "chunk %s is missing at all its holders", e.Chunk)
	}
	if err != nil {
		return err
	}
	return p.r.decrypt(&e, skip, dst)
}

// close waits for the writing side and returns the first error.
func (p *readPipe) close(err error) error {
	if p.queue != nil {
		close(p.queue)
		if werr := <-p.done; werr != nil {
			err = werr
		}
		for len(p.free) > 0 {
			p.r.store.bufs.read(<-p.free)
		}
	}
	p.cancel()
	return err
}
