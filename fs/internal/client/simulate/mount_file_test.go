package simulate

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"syscall"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/internal/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// descriptor is an open file.
type descriptor struct {
	*process
	handle *client.Handle
	at     object.Spot
	ino    object.InodeID
}

// owner owns all file locks. A file is open in one process of a mount at a time.
const owner = 1

// create opens a name with O_EXCL, and reports whether it has called use.
func (p *process) create(at object.Spot, use func(descriptor)) bool {
	var h *client.Handle
	c, unlock := &call{op: opCreate, at: at}, p.lock(at.Dir)
	p.do(c, func() (err error) {
		var e client.Entry
		if h, e, err = p.core.Create(p.ctx, at, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}, syscall.O_WRONLY|syscall.O_EXCL); err == nil {
			c.ino = p.reference(e)
		}
		return err
	})
	if unlock(); h == nil {
		return false
	}
	defer p.lock(c.ino)()
	defer p.core.Release(h)
	use(descriptor{p, h, at, c.ino})
	return true
}

// open opens an existing file, and reports whether it has called use.
func (p *process) open(at object.Spot, flags uint32, use func(descriptor)) bool {
	ino := p.lookup(at)
	if ino == 0 {
		return false
	}
	defer p.lock(ino)()
	if flags&syscall.O_TRUNC != 0 {
		p.moving.Lock()
		defer p.moving.Unlock()
	}
	var h *client.Handle
	c := &call{op: opOpen, ino: ino}
	p.do(c, func() error {
		o, err := p.core.BeginOpen(p.ctx, ino, flags)
		if err == nil {
			c.destroys = flags&syscall.O_TRUNC != 0 && o.Inode.Size > 0
			h, err = p.core.Open(p.ctx, o, nil)
		}
		return err
	})
	if h == nil {
		return false
	}
	defer p.core.Release(h)
	use(descriptor{p, h, at, ino})
	return true
}

// read returns the content of a file. Its call includes the open, which provides the consistency.
func (p *process) read(at object.Spot) (data string, ok bool) {
	c := &call{op: opRead, ino: p.lookup(at)}
	if c.ino == 0 {
		return "", false
	}
	defer p.lock(c.ino)()
	ok = p.do(c, func() error {
		o, err := p.core.BeginOpen(p.ctx, c.ino, syscall.O_RDONLY)
		if err != nil {
			return err
		}
		h, err := p.core.Open(p.ctx, o, nil)
		if err != nil {
			return err
		}
		defer p.core.Release(h)
		c.data, err = descriptor{p, h, at, c.ino}.readAll()
		return err
	})
	return c.data, ok
}

// readAll reads the file in one call, and so one version of it.
func (d descriptor) readAll() (string, error) {
	for size := 4 << 10; ; size *= 16 {
		buf := make([]byte, size)
		if n, err := d.core.Read(d.ctx, d.handle, client.Reading{Direct: true}, buf); n < size {
			return string(buf[:n]), err
		}
	}
}

// write writes data and closes the file, after an fsync if that is asked for.
func (d descriptor) write(o op, data string, sync bool) {
	c := &call{op: o, ino: d.ino, data: data}
	d.do(c, func() error {
		_, err := d.core.Write(d.ctx, d.handle, content.Write{Data: []byte(data), Append: o == opAppend})
		if err != nil {
			c.data = "" // an O_TRUNC remains
		} else if sync {
			err = d.sync()
		}
		return cmp.Or(err, d.core.Close(d.ctx, d, d.handle, owner))
	})
}

func (d descriptor) sync() error {
	c := &call{op: opSync, at: d.at, ino: d.ino, err: errCrashed}
	d.do(c, func() error { return d.core.Sync(d.ctx, d, d.handle) })
	return c.err
}

// increment adds one to the number in the file, under a lock.
func (d descriptor) increment(class object.LockClass) {
	c, lock := &call{op: opIncrement, ino: d.ino}, object.Lock{Class: class, Owner: owner, Exclusive: true, Last: object.LastByte}
	d.do(c, func() (err error) {
		defer func() { err = cmp.Or(err, d.core.Close(d.ctx, d, d.handle, owner)) }()
		waiting, stop := context.WithTimeout(d.ctx, simcluster.Patience)
		defer stop()
		if err := d.core.Lock(d.ctx, d.handle, lock, waiting); err != nil {
			return err
		}
		was, err := d.readAll()
		if err != nil {
			return err
		}
		count, _ := strconv.Atoi(was) // a new counter is empty, and the model checks the others
		c.was, c.data = was, fmt.Sprint(count+1)
		if _, err := d.core.Write(d.ctx, d.handle, content.Write{Data: []byte(c.data)}); err != nil {
			return err
		}
		return d.core.Unlock(d.ctx, d.handle, lock)
	})
}
