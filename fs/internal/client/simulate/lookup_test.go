package simulate

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// git links each object into a directory, and the response to a link lacks that directory's attributes.
func TestLookupRestoresTheAttributesOfADelegatedDirectory(t *testing.T) {
	sim.RunSerial(t, func(t *testing.T) {
		s := &scenario{t: t, quota: true, rng: rand.New(rand.NewPCG(2, 0))}
		s.startCluster()
		m := s.mount("tenant", false, s.users[1])
		defer m.unmount()
		p, at := s.newProgram(m), object.Spot{Dir: s.root, Name: subdir}
		p.list(s.root)
		p.mkdir(at)
		dir := p.find(at)
		temporary := object.Spot{Dir: dir, Name: "temporary"}
		p.create(temporary, func(descriptor) {})
		p.enter(p.core.Link(p.ctx, p.find(temporary), object.Spot{Dir: dir, Name: "object"}))
		if p.failures > 0 || p.core.Cache.DirAttr(dir) != nil {
			t.Fatal("a call has failed, or the link has left the directory's attributes cached")
		}

		before := p.requests.Load()
		for range 5 {
			p.find(at)
			time.Sleep(2 * time.Second) // nothing but a delegation lasts this long
		}
		if sent := p.requests.Load() - before; sent != 1 {
			t.Errorf("five lookups took %d requests, want 1", sent)
		}

		_, err := s.admin.Remove(p.ctx, dir, "object")
		must(t, err)
		want, err := s.admin.GetAttr(p.ctx, dir)
		must(t, err)
		got, err := p.core.Lookup(p.ctx, at)
		if must(t, err); got.Inode.Mtime != want.Mtime {
			t.Errorf("after another client's change, the directory has the time %d, want %d", got.Inode.Mtime, want.Mtime)
		}
	})
}
