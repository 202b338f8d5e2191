package simulate

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// place is a directory and the prefix of its keys.
type place struct {
	dir    object.InodeID
	prefix string
}

func (p *program) makePlace(in place, name string) place {
	at := object.Spot{Dir: in.dir, Name: name}
	p.mkdir(at)
	return place{p.find(at), in.prefix + name + "/"}
}

// closeFile creates a file, and returns its key.
func (p *program) closeFile(in place, number int) string {
	at := object.Spot{Dir: in.dir, Name: fmt.Sprint(number)}
	p.find(at)
	p.create(at, func(d descriptor) { d.write("closed", false) })
	return in.prefix + at.Name
}

func (p *program) hasQueued() bool {
	_, files := p.core.Pipeline.Queued(0)
	return files > 0
}

// A mount closes files, and another client reports each one in the same bucket. Meanwhile a snapshot waits
// in another partition for a mount that has died.
func TestSnapshotHasTheFilesThatAreClosedDuringItsRecall(t *testing.T) {
	for name, c := range map[string]struct{ split, nested bool }{
		"a directory that was only delegated": {},
		"a split directory":                   {split: true},
		"new directories":                     {nested: true},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunSerial(t, func(t *testing.T) {
				s := &scenario{t: t, splits: c.split, rng: rand.New(rand.NewPCG(1, 0))}
				s.startCluster()
				start := func(name string, writeback bool) *program { return s.newProgram(s.mount(name, writeback, s.users[0])) }
				live, dying, other := start("live", true), start("dying", true), start("other", false)
				defer live.unmount()
				defer dying.unmount()
				defer other.unmount()
				top := place{dir: s.root}
				work, reports := other.makePlace(top, "work"), other.makePlace(top, "reports")
				apart := work
				for i := 0; apart.dir.Partition() == work.dir.Partition(); i++ {
					apart = other.makePlace(top, fmt.Sprint("apart", i))
				}
				if c.split {
					s.split(work.dir)
				}
				queue := func(p *program, in place, from int) {
					p.list(in.dir)
					for i := from; !p.hasQueued(); i++ {
						if p.closeFile(in, i); i == from+20 {
							t.Fatalf("the mount %s queues nothing", p.name)
						}
					}
				}
				if live.list(work.dir); c.nested {
					queue(live, work, -100)
				}
				queue(dying, apart, 0)
				dying.process.Kill()

				writing, stop := context.WithCancel(t.Context())
				var keys []string
				var writer sync.WaitGroup
				write := func(in place) {
					live.list(in.dir) // which asks for the delegation again
					keys = append(keys, live.closeFile(in, len(keys)))
					other.closeFile(reports, len(keys)-1)
				}
				writer.Go(func() {
					for in := work; wait.Sleep(writing, 5*time.Millisecond) == nil; write(in) {
						if c.nested {
							in = live.makePlace(in, "d")
						}
					}
				})
				if c.nested {
					time.Sleep(100 * time.Millisecond)
				}
				_, err := other.api.CreateSnapshot(t.Context(), bucket, "cut")
				stop()
				writer.Wait()
				must(t, err)

				has := func(key string) bool {
					_, err := other.api.Head(t.Context(), bucket, api.SnapshotsDir+"/cut/"+key, api.Conditions{})
					return err == nil
				}
				if !has(reports.prefix+"0") || live.failures+other.failures > 0 {
					t.Fatalf("the snapshot has no report, or %d calls failed", live.failures+other.failures)
				}
				for i, key := range keys {
					if has(fmt.Sprint(reports.prefix, i)) && !has(key) {
						t.Errorf("the snapshot lacks file %d of %d, but has the report that followed its close", i, len(keys))
					}
				}
				live.syncAll()
				queue(live, other.makePlace(top, "afterwards"), 0)
			})
		})
	}
}

// The mount is slower to reach the new leader than the snapshot is.
func TestSnapshotHasTheFilesThatWereQueuedUnderAnEarlierLeader(t *testing.T) {
	for name, c := range map[string]struct{ restarts, restarted bool }{
		"the leader dies":   {},
		"all nodes restart": {restarts: true},
		"the claim is older than the next leader's process": {restarted: true},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunSerial(t, func(t *testing.T) {
				s, ctx := &scenario{t: t, rng: rand.New(rand.NewPCG(1, 0))}, t.Context()
				s.startCluster()
				leader := s.leaderOf(s.root.Partition())
				others := slices.DeleteFunc(slices.Clone(s.cluster.Nodes), func(n *simcluster.Node) bool { return n == leader })
				p := s.newProgram(s.mount("holder", true, s.users[0]))
				defer p.unmount()
				p.list(s.root)
				h := p.createOpen(t, object.Spot{Dir: s.root, Name: "log"})
				defer p.core.Release(h)
				size := int64(0)
				addLine := func() {
					must(t, errorOf(p.core.Write(ctx, h, content.Write{Append: true, Data: []byte("line\n")})))
					must(t, p.core.Close(ctx, p, h, owner))
					size += int64(len("line\n"))
				}
				addLines := func(lasting time.Duration) {
					for end := time.Now().Add(lasting); time.Now().Before(end); addLine() {
						must(t, wait.Sleep(ctx, 300*time.Millisecond))
					}
				}
				if addLines(time.Second); c.restarted {
					for _, n := range others {
						stopped := background(n.Stop)
						addLines(2 * time.Second)
						must(t, <-stopped)
						n.Start()
						addLines(20 * time.Second)
					}
				}
				if bytes, _ := p.core.Pipeline.Queued(0); bytes == 0 {
					t.Fatal("nothing is queued")
				}
				p.host.Pause()
				defer time.AfterFunc(6*time.Second, p.host.Resume).Stop()
				if leader = s.leaderOf(s.root.Partition()); c.restarts {
					s.cluster.CutPower(nil, s.cluster.Nodes...)
					for _, n := range s.cluster.Nodes {
						n.Start()
					}
				} else {
					leader.Kill()
				}
				simcluster.Eventually(t, "the snapshot", func() error { return errorOf(s.admin.CreateSnapshot(ctx, bucket, "cut")) })
				saved, err := s.admin.Head(ctx, bucket, api.SnapshotsDir+"/cut/log", api.Conditions{})
				if must(t, err); saved.Size != size {
					t.Errorf("the snapshot has %d of the %d bytes that were closed before it", saved.Size, size)
				}
			})
		})
	}
}
