package simulate

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// git links each object into a directory, and the response to a link lacks that directory's attributes.
func TestLookupRestoresTheAttributesOfADelegatedDirectory(t *testing.T) {
	onTenantMount(t, false, func(t *testing.T, s *scenario, p *program) {
		at := object.Spot{Dir: s.root, Name: subdir}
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
			time.Sleep(2 * time.Second) // on the simulated clock; only a delegation lasts this long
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
