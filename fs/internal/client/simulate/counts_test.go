package simulate

import (
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A user of one bucket with a quota makes 120 directories, 60 links and 180 files as npm does, and
// removes them as rm -rf does. Simulated time keeps the counts independent of the machine.
func TestTreesCostFewRequestsAndCommits(t *testing.T) {
	onWriteback(t, func(t *testing.T, s *scenario, p *program) {
		m, top := p.mount, object.Spot{Dir: s.root, Name: subdir}
		expect := func(name string, most int64, work func()) {
			requests, commits := m.changes.Load(), s.commits()
			work()
			synced := p.syncAll()
			requests, commits = m.changes.Load()-requests, s.commits()-commits
			if t.Logf("%s: %d requests, %d commits", name, requests, commits); !synced || p.failures > 0 || requests > most || commits > 2*most {
				t.Errorf("%s: want no failure, and at most %d requests and %d commits", name, most, 2*most)
			}
		}
		expect("the installation", 25, func() { p.install(t, top, 60) })
		expect("the removal", 20, func() { p.removeAll(top) })
		if left := p.list(s.root); len(left) > 0 {
			t.Errorf("%v remains", left)
		}
	})
}

// commits returns how many entries the first node has applied.
func (s *scenario) commits() (sum int64) {
	status, err := s.cluster.Nodes[0].Store().Status(s.t.Context())
	must(s.t, err)
	for _, p := range status.Partitions {
		sum += int64(p.Applied)
	}
	return sum
}

// install makes a tree of packages. It opens all their files before it writes any.
func (p *program) install(t *testing.T, top object.Spot, packages int) {
	mkdir := func(at object.Spot) object.InodeID {
		p.mkdir(at)
		return p.find(at)
	}
	root := mkdir(top)
	var files []*content.Handle
	for i := range packages {
		dir := mkdir(object.Spot{Dir: root, Name: fmt.Sprint(subdir, i)})
		lib := mkdir(object.Spot{Dir: dir, Name: subdir})
		p.make(opCreate, object.Spot{Dir: dir, Name: link}, api.NewNode{Type: api.Type(object.TypeSymlink), Mode: 0o777, Target: subdir})
		for _, at := range []object.Spot{{Dir: dir, Name: "0"}, {Dir: lib, Name: "0"}, {Dir: lib, Name: "1"}} {
			files = append(files, p.createOpen(t, at))
		}
	}
	for _, h := range files {
		descriptor{process: p.process, handle: h, ino: h.File.ID}.write(opWrite, p.unique(), false)
		p.core.Release(h)
	}
}
