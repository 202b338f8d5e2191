package simulate

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const neighborBucket = "other"

// neighbors is a scenario with a second bucket, which the tenant may read.
type neighbors struct {
	*scenario
	other object.InodeID
}

func startNeighbors(t *testing.T, o simcluster.Options) neighbors {
	s := &scenario{t: t, rng: rand.New(rand.NewPCG(1, 1))}
	if o.Server.RequireAuth = true; o.Log == nil {
		o.Log = &s.log
	}
	s.cluster = simcluster.Start(t, o)
	s.addBucketAndUser()
	b, err := s.admin.MakeBucket(t.Context(), api.NewBucket{Name: neighborBucket})
	must(t, err)
	must(t, s.admin.Grant(t.Context(), "tenant", api.Grant{Bucket: neighborBucket, Role: "read"}))
	time.Sleep(2 * time.Second)
	n := neighbors{s, object.InodeID(b.Root)}
	n.awaitLabels()
	return n
}

func (s neighbors) awaitLabels() {
	simcluster.Eventually(s.t, "trusted labels", func() error {
		for _, n := range s.cluster.Nodes {
			if marks := n.Store().LabelMarks(); marks.Any() {
				return fmt.Errorf("%s has %+v", n.Name, marks)
			}
		}
		return nil
	})
}

func (s neighbors) put(bucket, key string) object.InodeID {
	o, err := s.admin.Put(s.t.Context(), bucket, key, strings.NewReader(key), api.PutOptions{})
	must(s.t, err)
	return object.InodeID(o.Inode)
}

func (s neighbors) moveOut(dir object.InodeID, name string) {
	must(s.t, s.admin.Rename(s.t.Context(), dir, name, s.other, fmt.Sprint(dir, name), api.RenameFlags{}))
}

// follower mounts the bucket until the test ends, and waits for the stream.
func (s neighbors) follower(user int) *program {
	m := s.mount("follower", true, s.users[user])
	s.t.Cleanup(m.unmount)
	time.Sleep(time.Second)
	return s.newProgram(m)
}

// wantReport changes an inode, and checks that mounts invalidate it within a second.
func (s neighbors) wantReport(when string, ino object.InodeID, mounts ...*program) {
	s.t.Helper()
	time.Sleep(3 * time.Second)
	for _, p := range mounts {
		p.reported.Store(0)
	}
	_, err := s.admin.SetAttr(s.t.Context(), ino, api.SetAttr{Mtime: new(time.Now().UnixNano())})
	must(s.t, err)
	time.Sleep(time.Second)
	for i, p := range mounts {
		if p.reported.Load() != uint64(ino) {
			s.t.Fatalf("%s: mount %d has not heard of a change", when, i)
		}
	}
}

// Five nodes, so that some events come through feeds. Root and a tenant hold the inodes.
func TestMountFollowsWhatLeavesItsBucket(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		s, ctx := startNeighbors(t, simcluster.Options{Nodes: 5}), t.Context()
		bystander := s.follower(1)
		moveFile := func(_ string, dir, _ object.InodeID) { s.moveOut(dir, "file") }
		moveDir := func(name string, _, _ object.InodeID) { s.moveOut(s.root, name) }
		relink := func(name string, dir, file object.InodeID) {
			_, err := s.admin.Link(ctx, file, s.other, name)
			must(t, err)
			_, err = s.admin.Remove(ctx, dir, "file")
			must(t, err)
		}
		for _, c := range []struct {
			name    string
			leave   func(name string, dir, file object.InodeID)
			unheard bool   // the mounts have no stream meanwhile
			use     string // how they use the file
		}{
			{"rename", moveFile, false, ""}, {"link and unlink", relink, false, ""}, {"tree", moveDir, false, ""},
			{"open file in a gap", moveFile, true, "open"}, {"open across a gap", moveFile, true, "opening"},
			{"stat after a gap", moveFile, true, "stat"}, {"lookup after a gap", moveDir, true, "lookup"},
		} {
			file, mounts := s.put(bucket, c.name+"/file"), []*program{s.follower(0), s.follower(1)}
			var at object.Spot
			var later []func()
			for _, p := range mounts {
				at = object.Spot{Dir: p.find(object.Spot{Dir: s.root, Name: c.name}), Name: "file"}
				p.list(at.Dir)
				later = append(later, p.beginUse(t, at, c.use))
				if !p.core.Events.IsNarrow() {
					t.Fatalf("%s: a new mount has the whole stream", c.name)
				}
				if p.deaf.Store(c.unheard); c.unheard {
					for _, n := range s.cluster.Nodes {
						sim.Net(t).Drop(p.host, n.Host)
					}
				}
			}
			c.leave(c.name, at.Dir, file)
			s.awaitLabels()
			time.Sleep(time.Second)
			for i, p := range mounts {
				p.deaf.Store(false)
				time.Sleep(4 * time.Second)
				later[i]()
			}
			s.wantReport(c.name, file, mounts...)
		}
		if n := bystander.streams.Load(); n != 1 || !bystander.core.Events.IsNarrow() {
			t.Errorf("a mount that held none of them has opened %d streams", n)
		}
	})
}

// beginUse looks a file up and begins a use of it. It returns the rest of that.
func (p *program) beginUse(t *testing.T, at object.Spot, use string) (finish func()) {
	file := p.find(at)
	switch use {
	case "lookup":
		return func() { p.find(at) }
	case "stat":
		return func() { _, _, err := p.core.GetAttr(p.ctx, file); must(t, err) }
	case "open", "opening":
		o, err := p.core.BeginOpen(p.ctx, file, syscall.O_RDONLY)
		must(t, err)
		open := func() { _, err := p.core.Open(p.ctx, o, nil); must(t, err) }
		if use == "opening" {
			return open
		}
		open()
	}
	return func() {}
}

func TestMountReturnsToTheStreamOfItsBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := startNeighbors(t, simcluster.Options{})
		file, mounts := s.put(bucket, "file"), []*program{s.follower(0), s.follower(1)}
		for _, p := range mounts {
			p.beginUse(t, object.Spot{Dir: s.root, Name: "file"}, "open")
		}
		s.cluster.Nodes[0].Kill()
		s.moveOut(s.root, "file")
		time.Sleep(70 * time.Second)
		s.wantReport("outside", file, mounts...)
		must(t, s.admin.Rename(t.Context(), s.other, fmt.Sprint(s.root, "file"), s.root, "back", api.RenameFlags{}))
		time.Sleep(time.Minute)
		s.wantReport("back", file, mounts...)
		if !mounts[0].core.Events.IsNarrow() || !mounts[1].core.Events.IsNarrow() {
			t.Error("a mount keeps the whole stream")
		}
	})
}

func TestOwnWorkKeepsTheStreamOfTheBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := startNeighbors(t, simcluster.Options{Nodes: 1})
		for i := range 4 {
			p, top := s.newProgram(s.mount("worker", i < 2, s.users[i%2])), object.Spot{Dir: s.root, Name: subdir}
			time.Sleep(time.Second)
			p.mkdir(top)
			dir := p.find(top)
			for k := range 8 {
				at, to := object.Spot{Dir: dir, Name: fmt.Sprint(k)}, object.Spot{Dir: dir, Name: fmt.Sprint("to", k)}
				p.mkdir(object.Spot{Dir: dir, Name: fmt.Sprint(subdir, k)})
				p.create(at, func(d descriptor) { d.write("data", k%4 == 0) })
				p.rename(at, to)
				p.read(to)
				p.beginUse(t, to, "stat")()
			}
			p.removeAll(top)
			p.syncAll()
			if time.Sleep(time.Second); p.failure != nil || p.streams.Load() != 1 || !p.core.Events.IsNarrow() {
				t.Errorf("mount %d has opened %d streams: %v", i, p.streams.Load(), p.failure)
			}
			p.unmount()
		}
	})
}

func TestRecreatedBucketHasItsOwnStream(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := startNeighbors(t, simcluster.Options{Nodes: 1})
		old := s.follower(0)
		must(t, s.admin.DeleteBucket(t.Context(), bucket))
		if time.Sleep(time.Second); old.reported.Load() != uint64(s.root) {
			t.Error("the mount has not heard that its root is gone")
		}
		b, err := s.admin.MakeBucket(t.Context(), api.NewBucket{Name: bucket})
		must(t, err)
		fresh := s.follower(0)
		before := old.heard.Load()
		if s.wantReport("the new bucket", object.InodeID(b.Root), fresh); old.heard.Load() != before {
			t.Error("the old mount has heard of the new bucket")
		}
	})
}
