package search

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"syscall"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// descriptor is an open file.
type descriptor struct {
	*process
	handle *client.Handle
	at     model.Spot
	ino    model.Number
	// truncated says that its open has cut off data.
	truncated bool
	// attr is set after a write, in the same flush.
	attr api.SetAttr
	// after is as in model.Call.
	after *model.Call
}

// owner owns all file locks. A file is open in one process of a mount at a time.
const owner = 1

// create opens a name with O_EXCL, and reports whether it has called use.
func (p *process) create(at model.Spot, use func(descriptor)) bool {
	var h *client.Handle
	c, unlock := &model.Call{Op: model.Create, At: at, Mode: 0o644}, p.lock(at.Dir)
	p.do(c, func() (err error) {
		var e client.Entry
		if h, e, err = p.core.Create(p.ctx(), spot(at), api.NewNode{Type: api.Type(object.TypeRegular), Mode: c.Mode}, syscall.O_WRONLY|syscall.O_EXCL); err == nil {
			c.Inode = p.reference(e)
		}
		return err
	})
	if h == nil {
		unlock()
		return false
	}
	defer p.lock(c.Inode)() // before another process can find it
	unlock()
	defer p.core.Release(h)
	use(descriptor{process: p, handle: h, at: at, ino: c.Inode})
	return true
}

// open opens an existing file, and reports whether it has called use.
func (p *process) open(at model.Spot, flags uint32, use func(descriptor)) bool {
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
	var truncated bool
	c := &model.Call{Op: model.Open, At: at, Inode: ino, Writes: flags&syscall.O_ACCMODE != syscall.O_RDONLY}
	p.do(c, func() (err error) {
		var n *object.Inode
		if h, n, err = p.core.Open(p.ctx(), object.InodeID(ino), flags); n == nil {
			return err
		}
		if truncated = flags&syscall.O_TRUNC != 0 && n.Size > 0; !c.Writes { // saving a version is a later step
			c.Mode, c.Owner, c.Mtime = n.Mode, ownerOf(n.UID, n.GID), n.Mtime
		}
		return err
	})
	if h == nil {
		return false
	}
	defer p.core.Release(h)
	use(descriptor{process: p, handle: h, at: at, ino: ino, truncated: truncated})
	return true
}

// read returns the content of a file. Its call includes the open, which provides the consistency.
func (p *process) read(at model.Spot) (data string, ok bool) {
	c := &model.Call{Op: model.Read, Inode: p.lookup(at)}
	if c.Inode == 0 {
		return "", false
	}
	defer p.lock(c.Inode)()
	ok = p.do(c, func() (err error) {
		c.Data, err = p.readFile(object.InodeID(c.Inode))
		return err
	})
	return c.Data, ok
}

// readAll reads the file in one call, and so one version of it.
func (d descriptor) readAll(likelySize int64) (string, error) {
	for size := int(likelySize) + 1<<10; ; size *= 16 {
		buf := make([]byte, size)
		if n, err := d.core.Read(d.ctx(), d.handle, client.Reading{Direct: true}, buf); n < size || err != nil {
			return string(buf[:n]), err
		}
	}
}

// write makes a Write, Replace or Append and closes the file, after an fsync if that is asked for.
func (d descriptor) write(op model.Op, offset int64, data string, sync bool) *model.Call {
	c := &model.Call{Op: op, Inode: d.ino, Offset: offset, Data: data, Destroys: d.truncated, After: d.after}
	d.do(c, func() error {
		written, err := d.core.Write(d.ctx(), d.handle, content.Write{Off: offset, Data: []byte(data), Append: op == model.Append})
		c.Accepted = err == nil
		if op == model.Append {
			c.Offset = written.Off
		}
		if err != nil {
			c.Data = "" // an O_TRUNC remains
		} else if !d.attr.IsZero() {
			setting(c, d.attr)
			_, err = d.core.SetAttr(d.ctx(), d, object.InodeID(d.ino), client.AttrChange{SetAttr: d.attr, Handle: d.handle})
		}
		if object.IsKind(err, object.KindQuota) && d.site.isRefusal(err) {
			d.refused, err = true, nil
		}
		if d.accepted != nil {
			d.accepted()
		}
		return d.close(err, sync)
	})
	return c
}

// punch makes a hole and closes the file.
func (d descriptor) punch(offset, length int64) {
	d.do(&model.Call{Op: model.Punch, Inode: d.ino, Offset: offset, Length: length}, func() error {
		err := d.core.Allocate(d.ctx(), d, d.handle, content.Allocation{Off: offset, Length: length, Zero: true, KeepSize: true})
		return cmp.Or(err, d.close(nil, false))
	})
}

// copyFrom makes a Write with copy_file_range from a file that has the data, and closes the file.
func (d descriptor) copyFrom(source descriptor, offset int64, data string) {
	c := &model.Call{Op: model.Write, Inode: d.ino, Offset: offset, Data: data}
	d.do(c, func() error {
		n, err := d.core.Copy(d.ctx(), d, source.handle, client.Reading{}, d.handle, offset, int64(len(data)))
		if err == nil {
			c.Data = data[:n]
		}
		return cmp.Or(err, d.close(nil, false))
	})
}

// close ends a change that has had an error, or none.
func (d descriptor) close(err error, sync bool) error {
	if err == nil && (sync || d.syncs) {
		err = d.sync()
	}
	if err = cmp.Or(err, d.core.Close(d.ctx(), d, d.handle, owner)); err != nil {
		return flushError{err}
	}
	return nil
}

func (d descriptor) sync() error {
	c := &model.Call{Op: model.Sync, At: d.at, Inode: d.ino}
	d.do(c, func() error { return d.core.Sync(d.ctx(), d, d.handle) })
	return c.Err
}

func (d descriptor) takeLock(lock object.Lock) error {
	waiting, stop := context.WithTimeout(d.alive, simcluster.Patience)
	defer stop()
	return d.core.Lock(d.ctx(), d.handle, lock, waiting)
}

// increment adds one to the number in the file, under a lock.
func (d descriptor) increment(class object.LockClass) {
	c, lock := &model.Call{Op: model.Increment, Inode: d.ino}, object.Lock{Class: class, Owner: owner, Exclusive: true, Last: object.LastByte}
	if class == object.LockFlock { // the kernel names the open file as its owner, and the process at a close
		lock.Owner += uint64(d.site.serial.Add(1))
	}
	d.do(c, func() (err error) {
		defer func() { err = cmp.Or(err, d.close(nil, false)) }()
		if err := d.takeLock(lock); err != nil {
			return err
		}
		was, err := d.readAll(0)
		if err != nil {
			return err
		}
		count, _ := strconv.Atoi(was) // a new counter is empty, and the model checks the others
		c.Was, c.Data = was, fmt.Sprint(count+1)
		if _, err := d.core.Write(d.ctx(), d.handle, content.Write{Data: []byte(c.Data)}); err != nil {
			return err
		}
		if err := d.core.Unlock(d.ctx(), d.handle, lock); err != nil {
			return flushError{err}
		}
		return nil
	})
}

// holdLock has a shared lock on a file while it calls work, if it can get one. It reports whether it has.
func (p *process) holdLock(at model.Spot, work func()) bool {
	ino := p.find(at)
	if ino == 0 {
		return false
	}
	h, _, err := p.core.Open(p.ctx(), object.InodeID(ino), syscall.O_RDONLY)
	if err != nil {
		return false
	}
	defer p.core.Release(h)
	lock := object.Lock{Class: object.LockFlock, Owner: uint64(p.site.serial.Add(1)), Last: object.LastByte}
	if (descriptor{process: p, handle: h}).takeLock(lock) != nil {
		return false
	}
	work()
	p.do(&model.Call{Op: model.Unlock}, func() error { return p.core.Unlock(p.ctx(), h, lock) })
	return true
}
