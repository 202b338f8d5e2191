package simulate

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// onWriteback runs a program of a user of one bucket on a mount with --writeback.
func onWriteback(t *testing.T, run func(t *testing.T, s *scenario, p *program)) {
	sim.RunSerial(t, func(t *testing.T) {
		s := &scenario{t: t, quota: true, rng: rand.New(rand.NewPCG(2, 0))}
		s.startCluster()
		m := s.mount("tenant", true, s.users[1])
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
