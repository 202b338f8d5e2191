package simulate

import (
	"bytes"
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// loseSession ends the holder's session after some changes, and closes their files.
func (r *rivals) loseSession(change func(), files ...*client.Handle) {
	core, ctx := r.holder.core, r.t.Context()
	must(r.t, core.SyncAll(ctx))
	r.cutHolderOff()
	change()
	must(r.t, r.other.core.Lock(ctx, r.wanted, wholeLock, ctx))
	sim.Net(r.t).Heal()
	simcluster.Eventually(r.t, "the loss", func() error {
		if core.Writer.Check(r.lock) == nil {
			return errors.New("the mount still has its lock")
		}
		return nil
	})
	for _, h := range files {
		if core.Close(ctx, r.holder, h, posixOwner) == nil {
			r.t.Error("close hides the loss")
		}
		core.Release(h)
	}
}

func TestRevertedFileFailsUntilItIsReplaced(t *testing.T) {
	withRivals(t, func(t *testing.T, r *rivals) {
		core, ctx, p := r.holder.core, t.Context(), r.holder
		resize := func(name string, size int64, h *client.Handle) error {
			return errorOf(core.SetAttr(ctx, p, p.find(r.at(name)), client.AttrChange{SetAttr: api.SetAttr{Size: &size}, Handle: h}))
		}
		create := func(name string) { p.create(r.at(name), func(d descriptor) { d.write("", true) }) }
		remedies := map[string]func(name string){
			"O_TRUNC":  func(name string) { p.open(r.at(name), syscall.O_WRONLY|syscall.O_TRUNC, func(descriptor) {}) },
			"truncate": func(name string) { must(t, resize(name, 0, nil)) },
			"ftruncate": func(name string) {
				p.open(r.at(name), syscall.O_WRONLY, func(d descriptor) { must(t, resize(name, 0, d.handle)) })
			},
			"unlink":      func(name string) { p.unlink(r.at(name)); create(name) },
			"rename over": func(name string) { create("temporary"); p.rename(r.at("temporary"), r.at(name)) },
			"rename away": func(name string) { p.rename(r.at(name), r.at("rotated")); create(name) },
		}
		var files []*client.Handle
		for name := range remedies {
			files = append(files, r.create(name))
		}
		writeAll := func(data string) {
			for _, h := range files {
				must(t, r.write(h, 0, data))
			}
		}
		writeAll("old")
		r.loseSession(func() { writeAll("new") }, files...)
		if core.SyncAll(ctx) == nil { // which ends no file's failure
			t.Error("a sync of the mount hides the loss")
		}
		for name, remedy := range remedies {
			p.open(r.at(name), syscall.O_RDWR, func(d descriptor) {
				h := d.handle
				for call, err := range map[string]error{
					"read":        errorOf(d.readAll()),
					"write":       r.write(h, 0, "x"),
					"append":      r.write(h, -1, "x"),
					"fsync":       core.Sync(ctx, p, h),
					"seek":        errorOf(core.Seek(ctx, h, 0, true)),
					"fallocate":   core.Allocate(ctx, p, h, content.Allocation{Length: 9}),
					"truncate":    resize(name, 1, h),
					"copy from":   errorOf(core.Copy(ctx, p, h, client.Reading{}, r.log, 0, 1)),
					"copy to":     errorOf(core.Copy(ctx, p, r.log, client.Reading{}, h, 0, 1)),
					"link":        errorOf(core.Link(ctx, h.File.ID, r.at("linked"))),
					"rename over": core.Rename(ctx, r.at(name), r.at("data"), api.RenameFlags{}),
				} {
					if err == nil {
						t.Errorf("%s succeeds on a new descriptor", call)
					}
				}
			})
			r.expectContent(map[string]string{name: "old"})
			remedy(name)
			p.open(r.at(name), syscall.O_WRONLY, func(d descriptor) { d.write("ok", true) })
			if got, _ := p.read(r.at(name)); got != "ok" || p.failure != nil {
				t.Fatalf("after %s the file has %q: %v", name, got, p.failure)
			}
		}
		if _, ok := p.read(r.at("rotated")); ok {
			t.Error("the file can be read under another name")
		}
	})
}

// An installer removes each file, and makes it again.
func TestFileThatReturnsInPlaceOfItsReplacementIsReverted(t *testing.T) {
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		at := func(i int) object.Spot { return object.Spot{Dir: s.root, Name: fmt.Sprint(i)} }
		for i := range 8 {
			p.create(at(i), func(d descriptor) { d.write("old", false) })
		}
		p.syncAll()
		for i := range 6 {
			p.unlink(at(i))
		}
		p.syncAll()
		p.spoiling.Store(true)
		p.unlink(at(6))
		p.unlink(at(7))
		p.create(at(7), func(d descriptor) { d.write("new", false) })
		if must(t, p.failure); p.syncAll() {
			t.Fatal("nothing was refused")
		}
		p.spoiling.Store(false)
		if got, ok := p.read(at(7)); ok {
			t.Errorf("the replaced file has %q", got)
		}
		if got, _ := p.read(at(6)); got != "old" {
			t.Errorf("a file whose removal is undone has %q", got)
		}
	})
}

func TestFileThatReturnsWithItsDirectoryIsReverted(t *testing.T) {
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		top := object.Spot{Dir: s.root, Name: subdir}
		inner := func() object.Spot { return object.Spot{Dir: p.find(top), Name: subdir} }
		file := func(name string) object.Spot { return object.Spot{Dir: p.find(inner()), Name: name} }
		install := func(text string, names ...string) {
			p.mkdir(top)
			p.mkdir(inner())
			for _, name := range names {
				p.create(file(name), func(d descriptor) { d.write(text, false) })
			}
		}
		install("old", "replaced", "removed")
		p.syncAll()
		p.spoiling.Store(true)
		p.removeAll(top)
		install("new", "replaced")
		if must(t, p.failure); p.syncAll() {
			t.Fatal("nothing was refused")
		}
		p.spoiling.Store(false)
		if got, ok := p.read(file("replaced")); ok {
			t.Errorf("the replaced file has %q", got)
		}
		if got, _ := p.read(file("removed")); got != "old" {
			t.Errorf("a file whose removal is undone has %q", got)
		}
	})
}

func TestAppendDoesNotStartALostFileOver(t *testing.T) {
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		var at object.Spot
		for i := range 5 {
			at = object.Spot{Dir: s.root, Name: fmt.Sprint(i)}
			p.syncAll()
			p.spoiling.Store(i == 4)
			p.create(at, func(d descriptor) { d.write("one", false) })
		}
		must(t, errors.Join(p.failure, p.core.Pipeline.Drain(p.ctx)))
		p.spoiling.Store(false)
		open := func() error {
			_, _, err := p.core.Create(p.ctx, at, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}, syscall.O_WRONLY|syscall.O_APPEND)
			return err
		}
		if open() == nil || p.syncAll() {
			t.Fatal("the open for appending, or the sync, hides the loss")
		}
		must(t, open())
	})
}

func TestLogNamesALostFileAfterAGapInTheEvents(t *testing.T) {
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		at := object.Spot{Dir: s.root, Name: "project"}
		p.mkdir(at)
		dir := p.find(at)
		p.core.Events.Handle(api.Event{Kind: api.EventGap})
		p.list(dir)
		for i := range 5 {
			p.syncAll()
			p.spoiling.Store(i == 4)
			p.create(object.Spot{Dir: dir, Name: fmt.Sprint(i)}, func(d descriptor) { d.write("one", false) })
		}
		if must(t, p.failure); p.syncAll() {
			t.Fatal("nothing was refused")
		}
		if !bytes.Contains(s.log.Bytes(), []byte("call=create path=project/4")) {
			t.Error("the log does not name the lost file")
		}
	})
}
