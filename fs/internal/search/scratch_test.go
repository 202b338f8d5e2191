package search

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// editor changes a file without a name, and compares each read with what it has written.
type editor struct {
	*program
	handle *client.Handle
	want   model.Scratch
	steps  []string
	// appends has the offsets at which it has appended.
	appends []int64
}

var edits = []func(e *editor, offset int64) error{
	(*editor).write, (*editor).write, (*editor).append, (*editor).punch, (*editor).resize, (*editor).copyToEnd,
	(*editor).readOn, (*editor).readOn, (*editor).stat, (*editor).seekData, (*editor).sync, (*editor).pause,
}

// editScratchFile keeps a file open through many changes, flushes and faults.
func editScratchFile(p *program, _ []model.Spot) {
	p.do(&model.Call{Op: model.Edit}, func() error {
		h, entry, err := p.core.Tmpfile(p.ctx(), object.InodeID(p.dirs()[0]), api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o600}, syscall.O_RDWR)
		if err != nil {
			return err
		}
		defer p.core.Release(h)
		p.references = append(p.references, entry.Inode.ID)
		e := &editor{program: p, handle: h}
		for range 16 {
			if err := pick(p.rng, edits...)(e, pick(p.rng, p.anyOffset(), p.rng.Int64N(e.want.Size()+1))); err != nil {
				return fmt.Errorf("%s after %q: %w", h.File.ID, e.steps, err)
			}
		}
		if err := p.core.Close(p.ctx(), p, h, owner); err != nil {
			return err
		}
		return e.readOn(0)
	})
}

func (e *editor) note(step string, args ...int64) { e.steps = append(e.steps, fmt.Sprint(step, args)) }

func (e *editor) expect(holds bool, found string) {
	if !holds && !e.crashed.Load() {
		e.lane.failf("a descriptor does not see its own changes", "%s on %s has %s after %q", e.handle.File.ID, e.Name, found, e.steps)
	}
}

func (e *editor) write(offset int64) error { return e.put("write", content.Write{Off: offset}) }
func (e *editor) append(int64) error {
	e.appends = append(e.appends, e.want.Size())
	return e.put("append", content.Write{Off: e.want.Size(), Append: true})
}

func (e *editor) put(step string, w content.Write) error {
	w.Data = []byte(e.actor.newData())
	e.note(step, w.Off, int64(len(w.Data)))
	e.want.Write(w.Off, string(w.Data))
	_, err := e.core.Write(e.ctx(), e.handle, w)
	return err
}

func (e *editor) punch(offset int64) error {
	length := 1 + e.anyOffset()
	e.note("punch", offset, length)
	e.want.Punch(offset, length)
	return e.core.Allocate(e.ctx(), e, e.handle, content.Allocation{Off: offset, Length: length, Zero: true, KeepSize: true})
}

func (e *editor) resize(size int64) error {
	e.note("truncate", size)
	e.want.Truncate(size)
	_, err := e.core.SetAttr(e.ctx(), e, e.handle.File.ID, client.AttrChange{SetAttr: api.SetAttr{Size: &size}, Handle: e.handle})
	return err
}

func (e *editor) copyToEnd(offset int64) error {
	data := e.want.Read(offset, 1+e.anyOffset())
	if data == "" {
		return nil
	}
	n, err := e.core.Copy(e.ctx(), e, e.handle, client.Reading{Off: offset}, e.handle, e.want.Size(), int64(len(data)))
	e.note("copy", offset, n)
	e.want.Write(e.want.Size(), data[:n])
	return err
}

// readOn reads to the end in small pieces, so that the mount reads ahead. As on a disk, a read that meets
// an error returns the bytes before it. So it may end at a refused append, but never show that as the
// end of the file.
func (e *editor) readOn(offset int64) error {
	const piece = 16 << 10
	e.note("read", offset)
	for buf, direct := make([]byte, piece), e.oneIn(2); offset <= e.want.Size(); {
		n, err := e.core.Read(e.ctx(), e.handle, client.Reading{Off: offset, Direct: direct}, buf)
		if err != nil {
			return err
		}
		length := int64(piece)
		if n > 0 && slices.Contains(e.appends, offset+int64(n)) {
			length = int64(n)
		}
		e.expect(string(buf[:n]) == e.want.Read(offset, length), fmt.Sprintf("%s at %d", model.Describe(string(buf[:n])), offset))
		offset += length
	}
	return nil
}

func (e *editor) stat(int64) error {
	e.note("stat")
	n, err := e.core.Stat(e.ctx(), e.handle.File.ID)
	if err != nil || n.Size == e.want.Size() {
		return err
	}
	err = e.sync(0) // a file that has lost data shows its stored size, and reports that here
	e.expect(err != nil, fmt.Sprint("the size ", n.Size))
	return err
}

// seekData may skip only zeros.
func (e *editor) seekData(offset int64) error {
	e.note("seek", offset)
	found, err := e.core.Seek(e.ctx(), e.handle, offset, false)
	if object.IsKind(err, object.KindRange) {
		found, err = max(offset, e.want.Size()), nil
	}
	e.expect(err != nil || found >= offset && strings.Trim(e.want.Read(offset, found-offset), "\x00") == "", fmt.Sprint("its next data at ", found))
	return err
}

func (e *editor) sync(int64) error {
	e.note("fsync")
	return e.core.Sync(e.ctx(), e, e.handle)
}

// pause may outlast the mount's timers, and the cluster's wait before it reclaims.
func (e *editor) pause(int64) error {
	e.note("pause")
	e.lane.sleep(upTo(e.rng, pick(e.rng, 100*time.Millisecond, 100*time.Millisecond, time.Second, 6*time.Second)))
	return nil
}
