package simulate

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// crowd is many mounts of one bucket, by one tenant.
type crowd struct {
	neighbors
	mounts []*program
}

func (s neighbors) startCrowd(size int) *crowd {
	c := &crowd{neighbors: s}
	for i := range size {
		c.mounts = append(c.mounts, s.newProgram(s.mount(fmt.Sprint("pod", i), false, s.users[1])))
	}
	s.t.Cleanup(func() { c.each(func(p *program) { p.unmount() }) })
	time.Sleep(time.Second)
	return c
}

// each runs do for all mounts at once.
func (c *crowd) each(do func(*program)) {
	var all sync.WaitGroup
	for _, p := range c.mounts {
		all.Go(func() { do(p) })
	}
	all.Wait()
}

// during returns the events and the network messages of an average mount in some time, in which
// changes runs.
func (c *crowd) during(d time.Duration, changes func()) (events, messages float64) {
	count := func(weight float64) {
		for _, p := range c.mounts {
			events += weight * float64(p.heard.Load())
			messages += weight * float64(p.host.Traffic().Messages)
		}
	}
	count(-1)
	end := time.After(d)
	changes()
	<-end
	count(1)
	return events / float64(len(c.mounts)), messages / float64(len(c.mounts))
}

func (c *crowd) checkCostOfChanges() {
	const puts, window = 100, 2 * time.Second
	putsIn := func(bucket string) func() {
		return func() {
			for i := range puts {
				c.put(bucket, fmt.Sprint(i))
				time.Sleep(5 * time.Millisecond)
			}
		}
	}
	_, idle := c.during(window, func() {})
	foreign, beside := c.during(window, putsIn(neighborBucket))
	own, within := c.during(window, putsIn(bucket))
	c.t.Logf("messages of a mount in %v: %.2f idle, %.2f with %d PUTs in another bucket, %.2f in its own", window, idle, beside, puts, within)
	if foreign > 0 || beside > 1.1*idle || own != puts || within > idle+puts/4 {
		c.t.Errorf("a mount has heard %v events of another bucket and %v of its own, or got too many messages", foreign, own)
	}
}

// checkRecall changes a directory that every mount is using under a delegation.
func (c *crowd) checkRecall(name string) {
	c.put(bucket, name+"/first")
	dir := c.mounts[0].find(object.Spot{Dir: c.root, Name: name})
	c.each(func(p *program) {
		p.list(dir)
		before := p.requests.Load()
		for range 10 {
			time.Sleep(110 * time.Millisecond)
			p.find(object.Spot{Dir: dir, Name: "second"})
		}
		if n := p.requests.Load() - before; n > 0 {
			c.t.Errorf("%s has sent %d requests for a cached directory", p.name, n)
		}
	})
	start := time.Now()
	file := c.put(bucket, name+"/second")
	if c.t.Logf("a change in a cached directory took %v", time.Since(start)); time.Since(start) > time.Second {
		c.t.Error("that is over a second")
	}
	c.each(func(p *program) {
		if p.find(object.Spot{Dir: dir, Name: "second"}) != file {
			c.t.Errorf("%s misses the new file: %v", p.name, p.failure)
		}
	})
}

func (c *crowd) checkRestart() {
	for _, n := range c.cluster.Nodes {
		n.Kill()
	}
	time.Sleep(5 * time.Second) // the pauses between the mounts' attempts grow to their limit
	start := time.Now()
	for _, n := range c.cluster.Nodes {
		n.Start()
	}
	c.each(func(p *program) {
		p.create(object.Spot{Dir: c.root, Name: p.name}, func(d descriptor) { d.write("back", false) })
		for !p.core.Cache.StreamCurrent.Load() && time.Since(start) < time.Minute {
			time.Sleep(100 * time.Millisecond)
		}
		if p.failure != nil || !p.core.Events.IsNarrow() {
			c.t.Errorf("%s is not back: %v", p.name, p.failure)
		}
	})
	if c.t.Logf("all mounts were back after %v", time.Since(start)); time.Since(start) > 15*time.Second {
		c.t.Error("that is over 15 s")
	}
}

func TestThousandMounts(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := startNeighbors(t, simcluster.Options{})
		_, err := s.admin.SetQuota(t.Context(), bucket, api.Quota{Bytes: 1 << 40})
		must(t, err)
		c := s.startCrowd(need.Size(40, 1000))
		c.checkCostOfChanges()
		c.checkRecall("cached")
		c.checkRestart()
	})
}

// All mounts use a node that does not lead their directory, as they may behind a load balancer.
func TestRelayedRenewalsLeaveCallsFree(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		s := startNeighbors(t, simcluster.Options{})
		file := s.put(bucket, "cached/first")
		var relay *simcluster.Node
		for _, n := range s.cluster.Nodes {
			if !slices.Contains(n.Store().LedPartitions(), file.Partition()) {
				relay, s.endpoint = n, n.API
			}
		}
		c := s.startCrowd(need.Size(600, 1000))
		var reader sync.WaitGroup
		defer reader.Wait()
		reader.Go(func() {
			for range 10 {
				time.Sleep(70 * time.Millisecond)
				start := time.Now()
				if _, err := relay.Store().GetAttr(t.Context(), file); err != nil || time.Since(start) > 20*time.Millisecond {
					t.Errorf("another client's read took %v: %v", time.Since(start), err)
				}
			}
		})
		c.checkRecall("cached")
	})
}
