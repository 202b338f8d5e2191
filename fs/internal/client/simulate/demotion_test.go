package simulate

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A bucket that becomes read-only waits for late queues in all buckets. A mount that has its delegations has none.
func TestBusyMountDelaysNoMirrorOfAnotherBucket(t *testing.T) {
	for name, c := range map[string]struct{ splits, versions bool }{
		"whole directories":    {},
		"split directories":    {splits: true},
		"a quota and versions": {versions: true},
	} {
		t.Run(name, func(t *testing.T) {
			sim.RunSerial(t, func(t *testing.T) {
				s, ctx := &scenario{t: t, splits: c.splits, quota: c.versions, rng: rand.New(rand.NewPCG(1, 0))}, t.Context()
				s.startCluster()
				if c.versions {
					must(t, errorOf(s.admin.SetVersioning(ctx, bucket, true)))
				}
				settings := s.prepareMirror("source")
				other, top := s.newProgram(s.mount("other", false, s.users[0])), place{dir: s.root}
				here := other.makePlace(top, "here")
				there := here
				for i := 0; there.dir.Partition() == here.dir.Partition(); i++ {
					there = other.makePlace(top, fmt.Sprint("there", i))
				}
				other.unmount()
				if c.splits {
					s.split(here.dir)
					s.split(there.dir)
				}
				time.Sleep(time.Minute) // a new cluster balances its leaderships, and a demotion outwaits new leaders

				p := s.newProgram(s.mount("busy", true, s.users[1]))
				defer p.unmount()
				working, stop := context.WithCancel(ctx)
				var worker sync.WaitGroup
				var queued atomic.Int64
				worker.Go(func() {
					for round := 0; ; round++ {
						for _, change := range p.everyChange(here.dir, there.dir, fmt.Sprint(round)) {
							if change(); !p.core.Pipeline.IsIdle() {
								queued.Add(1)
							}
							if wait.Sleep(working, 300*time.Millisecond) != nil { // so that each has a request to itself
								return
							}
						}
					}
				})
				simcluster.Eventually(t, "the mount's calls", func() error {
					if n := queued.Load(); n < 24 {
						return fmt.Errorf("only %d were queued", n)
					}
					return nil
				})
				start := time.Now()
				_, err := s.admin.SetMirror(ctx, "source", settings)
				took := time.Since(start)
				stop()
				worker.Wait()
				if err != nil || took > time.Second {
					t.Errorf("adding the mirror took %v of simulated time: %v", took, err)
				}
				p.syncAll()
				must(t, p.failure)
			})
		})
	}
}

// prepareMirror creates a bucket and an empty target for it. The cluster is its own remote.
func (s *scenario) prepareMirror(source string) api.MirrorSettings {
	t, ctx, root := s.t, s.t.Context(), s.users[0]
	settings := api.MirrorSettings{Remote: "self", RemoteBucket: source + "-target", EverySeconds: 60}
	for _, name := range []string{source, settings.RemoteBucket} {
		must(t, errorOf(s.admin.CreateBucket(ctx, name, "")))
	}
	must(t, s.admin.SetRemote(ctx, settings.Remote,
		api.NewRemote{Endpoints: []string{"http://" + s.cluster.Nodes[0].API}, AccessKey: root.AccessKey, SecretKey: root.SecretKey}))
	return settings
}

// everyChange returns one call of each kind, within and between two directories. Together they leave nothing.
func (p *program) everyChange(here, there object.InodeID, suffix string) []func() {
	at := func(dir object.InodeID, name string) object.Spot { return object.Spot{Dir: dir, Name: name + suffix} }
	file, link, moved, dir, renamed := at(here, "file"), at(there, "link"), at(there, "moved"), at(here, subdir), at(there, subdir)
	write := func(d descriptor) { d.write("text", false) }
	chmod := func(at object.Spot) {
		p.count(errorOf(p.core.SetAttr(p.ctx, p, p.lookup(at), client.AttrChange{SetAttr: api.SetAttr{Mode: new(uint32(0o700))}})))
	}
	p.list(here)
	p.list(there)
	return []func(){
		func() { p.create(file, write) },
		func() { p.enter(p.core.Link(p.ctx, p.lookup(file), link)) },
		func() { p.rename(file, moved) },
		func() { p.open(moved, syscall.O_WRONLY, write) },
		func() { chmod(moved) },
		func() { p.unlink(link) },
		func() { p.unlink(moved) },
		func() { p.mkdir(dir) },
		func() { p.create(at(p.lookup(dir), "inner"), write) },
		func() { chmod(dir) },
		func() { p.rename(dir, renamed) },
		func() { p.removeAll(renamed) },
	}
}
