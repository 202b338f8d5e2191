package simulate

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A user of one bucket with a quota makes 120 directories, 60 links and 180 files as npm does, and
// removes them as rm -rf does. Simulated time keeps the counts independent of the machine.
func TestTreesCostFewRequestsAndCommits(t *testing.T) {
	need.Long(t)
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

// A user of one bucket with a quota works in a split directory, which other clients have filled too.
func TestSplitDirectoryCostsFewRequests(t *testing.T) {
	need.Long(t)
	sim.RunSerial(t, func(t *testing.T) {
		s := &scenario{t: t, quota: true, splits: true, rng: rand.New(rand.NewPCG(6, 0))}
		s.startCluster()
		s.split(s.root)
		at := func(prefix string, i int) object.Spot { return object.Spot{Dir: s.root, Name: fmt.Sprint(prefix, i)} }
		const others, files = 100, 1200
		for i := range others {
			_, _, err := s.admin.Make(t.Context(), s.root, at("other", i).Name, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644})
			must(t, err)
		}
		start := func(name string, writeback bool) *program { return s.newProgram(s.mount(name, writeback, s.users[1])) }
		expect := func(p *program, name string, most int64, work func()) {
			requests, commits := p.mount.requests.Load(), s.commits()
			work()
			synced := p.syncAll()
			requests, commits = p.mount.requests.Load()-requests, s.commits()-commits
			if t.Logf("%s: %d requests, %d commits", name, requests, commits); !synced || p.failures > 0 || requests > most {
				t.Errorf("%s: want no failure, and at most %d requests", name, most)
			}
		}
		save := func(p *program, i int, prefix string) {
			p.create(at("temporary", i), func(d descriptor) { d.write("text", false) })
			p.rename(at("temporary", i), at(prefix, i))
		}
		reread := func(p *program, want int) {
			names := p.list(s.root)
			for name := range names {
				p.lookup(object.Spot{Dir: s.root, Name: name})
			}
			if p.lookup(at("missing", 0)) != 0 || len(names) != want {
				t.Errorf("%s lists %d names, want %d", p.mount.name, len(names), want)
			}
		}

		plain := start("plain", false)
		defer plain.mount.unmount()
		expect(plain, "a first listing", 2, func() { reread(plain, others) })
		expect(plain, "saves through a temporary name", 3*20+6, func() {
			for i := range 20 {
				save(plain, i, "other")
			}
		})
		reread(plain, others)
		expect(plain, "a listing and its lookups", 0, func() { reread(plain, others) })

		queueing := start("queueing", true)
		defer queueing.mount.unmount()
		reread(queueing, others)
		expect(queueing, "queued saves", files/40, func() {
			for i := range files {
				save(queueing, i, "new")
			}
		})
		if first, last := queueing.find(at("new", 10)), queueing.find(at("new", files-1)); first.Partition() == last.Partition() {
			t.Errorf("the files %s and %s are in one partition", first, last)
		}
		expect(queueing, "queued removals", files/40, func() {
			for _, name := range slices.Sorted(maps.Keys(queueing.list(s.root))) {
				queueing.unlink(object.Spot{Dir: s.root, Name: name})
			}
		})
		save(queueing, 0, "last")
		if data, _ := plain.read(at("last", 0)); data != "text" {
			t.Errorf("another mount reads %q from a queued file", data)
		}
		reread(plain, 1)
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
		p.make(object.Spot{Dir: dir, Name: link}, api.NewNode{Type: api.Type(object.TypeSymlink), Mode: 0o777, Target: subdir})
		for _, at := range []object.Spot{{Dir: dir, Name: "0"}, {Dir: lib, Name: "0"}, {Dir: lib, Name: "1"}} {
			files = append(files, p.createOpen(t, at))
		}
	}
	for _, h := range files {
		descriptor{p, h}.write(h.File.ID.String(), false)
		p.core.Release(h)
	}
}
