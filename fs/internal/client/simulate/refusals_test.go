package simulate

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// onWriteback runs a program of a user of one bucket on a mount with --writeback.
func onWriteback(t *testing.T, run func(t *testing.T, s *scenario, p *program)) {
	onTenantMount(t, true, run)
}

// onTenantMount runs a program on the mount of a user who has one bucket with a quota.
func onTenantMount(t *testing.T, writeback bool, run func(t *testing.T, s *scenario, p *program)) {
	sim.RunSerial(t, func(t *testing.T) {
		s := &scenario{t: t, quota: true, rng: rand.New(rand.NewPCG(2, 0))}
		s.startCluster()
		m := s.mount("tenant", writeback, s.users[1])
		defer m.unmount()
		p := s.newProgram(m)
		p.list(s.root)
		run(t, s, p)
	})
}

func (p *program) createOpen(t *testing.T, at object.Spot) *content.Handle {
	h, _, err := p.core.Create(p.ctx, at, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}, syscall.O_WRONLY)
	must(t, err)
	return h
}

func TestWritesBehindARefusedWriteAreNotSent(t *testing.T) {
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		h := p.createOpen(t, object.Spot{Dir: s.root, Name: "3"})
		defer p.core.Release(h)
		p.syncAll()
		flush := func(offsets ...int64) error {
			for _, off := range offsets {
				_, err := p.core.Write(p.ctx, h, content.Write{Off: off, Data: []byte("data")})
				must(t, err)
			}
			return p.core.Close(p.ctx, p, h, owner)
		}
		p.spoiling.Store(true)
		must(t, flush(0))
		must(t, flush(10_000, 20_000))
		var scattered []int64 // more than a step can have
		for i := range int64(api.MaxRanges + 1) {
			scattered = append(scattered, 30_000+10_000*i)
		}
		if flush(scattered...) == nil {
			t.Error("the flush that is sent by itself has succeeded")
		}
		p.spoiling.Store(false)
		if n, err := s.cluster.Nodes[0].Store().GetAttr(t.Context(), h.File.ID); err != nil || n.Size != 0 {
			t.Errorf("the file is not empty: %+v, %v", n, err)
		}
		if got, ok := p.read(object.Spot{Dir: s.root, Name: "3"}); ok {
			t.Errorf("a new descriptor reads %q", got)
		}
	})
}

// oldText is large enough for a copy to share its chunks.
var oldText = strings.Repeat("old", object.MaxInline)

// withOldFiles stores some files in a directory, and leaves them held.
func (p *program) withOldFiles(t *testing.T, dir object.InodeID, names ...string) (at func(string) object.Spot) {
	at = func(name string) object.Spot { return object.Spot{Dir: dir, Name: name} }
	for _, name := range names {
		p.create(at(name), func(d descriptor) { d.write(oldText, false) })
	}
	p.syncAll()
	must(t, p.failure)
	return at
}

// Each call is sent by itself, since another client keeps reading its directory. So it learns of the loss only
// while it waits for the log.
func TestCallThatWaitsForALostWriteDoesNotBuildOnIt(t *testing.T) {
	type file struct {
		descriptor
		at object.Spot
	}
	for name, call := range map[string]func(p *program, lost, other file) error{
		"an overwrite of another file": func(p *program, _, other file) error {
			other.write("new", false)
			return p.failure
		},
		"a copy over another file": func(p *program, _, other file) error {
			return errorOf(p.core.Copy(p.ctx, p, other.handle, client.Reading{Off: 1}, other.handle, 0, 1))
		},
		"a copy of it": func(p *program, lost, other file) error {
			return errorOf(p.core.Copy(p.ctx, p, lost.handle, client.Reading{}, other.handle, int64(len(oldText)), 3))
		},
		"a link": func(p *program, lost, other file) error {
			return errorOf(p.core.Link(p.ctx, lost.handle.File.ID, object.Spot{Dir: other.at.Dir, Name: "link"}))
		},
		"an exchange": func(p *program, lost, other file) error {
			return p.core.Rename(p.ctx, lost.at, other.at, api.RenameFlags{Exchange: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			onWriteback(t, func(t *testing.T, s *scenario, p *program) {
				shared := object.Spot{Dir: s.root, Name: subdir}
				p.mkdir(shared)
				other := file{at: object.Spot{Dir: p.find(shared), Name: "other"}}
				for _, name := range []string{"other", "another"} {
					p.withOldFiles(t, other.at.Dir, name)
					_, _, err := s.admin.ReadDir(t.Context(), other.at.Dir, "", 10, false)
					must(t, err)
				}
				lost := file{at: p.withOldFiles(t, s.root, "lost")("lost")}
				p.open(other.at, syscall.O_RDWR, func(d descriptor) {
					other.descriptor = d
					p.open(lost.at, syscall.O_RDWR, func(d descriptor) {
						lost.descriptor = d
						p.spoiling.Store(true)
						if lost.write("new", false); p.core.Pipeline.IsIdle() {
							t.Fatal("the write is not queued")
						}
						if must(t, p.failure); call(p, lost, other) == nil {
							t.Error("the call has succeeded")
						}
					})
				})
				reader := s.newProgram(s.mount("reader", false, s.users[1]))
				defer reader.unmount()
				if got, _ := reader.read(other.at); !strings.HasPrefix(got, "oldold") {
					t.Errorf("the other file begins with %.6q: %v", got, reader.failure)
				}
			})
		})
	}
}

// The refusal is one program's, and the copy that it has cost another's.
func TestSourceOfAWithheldCopyStaysUntilThatIsReported(t *testing.T) {
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		at := p.withOldFiles(t, s.root, "refused", "source", "copy")
		p.spoiling.Store(true)
		must(t, errorOf(p.core.SetAttr(p.ctx, p, p.find(at("refused")), client.AttrChange{SetAttr: api.SetAttr{Mode: new(uint32(0o600))}})))
		p.open(at("copy"), syscall.O_WRONLY, func(d descriptor) { d.write("new", false) })
		must(t, errors.Join(p.failure, p.core.Pipeline.Drain(p.ctx)))
		p.spoiling.Store(false)
		p.open(at("refused"), syscall.O_RDONLY, func(d descriptor) {
			if p.core.Sync(p.ctx, p, d.handle) == nil {
				t.Error("fsync hides the refusal")
			}
		})
		if p.core.Unlink(p.ctx, at("source")) == nil || p.syncAll() {
			t.Fatal("the source is removed, or the sync hides the loss")
		}
		must(t, p.core.Unlink(p.ctx, at("source")))
	})
}

// The directories were claimed before, and those claims have ended.
func TestQueuedRmdirIsSeenAtOnce(t *testing.T) {
	need.Long(t)
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		top := object.Spot{Dir: s.root, Name: subdir}
		p.install(t, top, 8)
		dir := p.find(top)
		spot := func(i int) object.Spot { return object.Spot{Dir: dir, Name: fmt.Sprint(subdir, i)} }
		p.mkdir(spot(8))
		p.mkdir(spot(9))
		p.syncAll()
		time.Sleep(time.Minute)
		p.list(dir)
		p.list(p.find(spot(9)))
		p.removeAll(spot(0))
		p.removeAll(spot(1))
		p.removeAll(spot(2))
		p.syncAll()
		time.Sleep(time.Minute)
		inner := object.Spot{Dir: p.find(spot(9)), Name: "a"}
		p.core.Release(p.createOpen(t, object.Spot{Dir: dir, Name: "a"}))
		must(t, p.core.Rmdir(p.ctx, spot(8)))
		p.core.Release(p.createOpen(t, object.Spot{Dir: dir, Name: "b"}))
		p.core.Release(p.createOpen(t, inner))
		must(t, p.core.Unlink(p.ctx, inner))
		must(t, p.core.Rmdir(p.ctx, spot(9)))
		if _, err := s.cluster.Nodes[0].Store().Stat(t.Context(), bucket, subdir+"/"+spot(9).Name+"/"); !object.IsKind(err, object.KindNotFound) {
			t.Errorf("another client's look at the removed directory returns %v", err)
		}
	})
}
