package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/proxy"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const (
	// siteRoundTrip is added between two sites.
	siteRoundTrip = 50 * time.Millisecond
	// steadyPuts is the PUTs per second of the steady writes.
	steadyPuts = 100
)

// sites is a target's deployment, and a second one behind slow links.
type sites struct {
	*bench
	near, far   *deployment
	here, there *api.Client // as root, without the links
	links       []string
	buckets     int
}

// mirrorLines measure mirrors from buckets like the tenants' into buckets with a quota.
func (b *bench) mirrorLines() []line {
	var s *sites
	mirror := func(name string, u unit, samples int, measure func(*sites) (float64, error)) line {
		return line{row: row{"mirror: " + name, u}, samples: samples, optional: true, stage: disruptive, on: isBuild,
			measure: func(*target) (float64, error) { return measure(s) },
			prepare: func(t *target) (err error) {
				if s == nil || s.near != t.nodes {
					s, err = b.secondSite(t)
				}
				return err
			}}
	}
	writes := func(mirrored bool, figure func(s *sites, bucket string) (float64, error)) func(*sites) (float64, error) {
		return func(s *sites) (float64, error) {
			return s.inBucket(nil, mirrored, s.interval(), func(bucket string) (float64, error) { return figure(s, bucket) })
		}
	}
	return []line{
		mirror("first copy of the tree", milliseconds, 2, (*sites).firstCopy),
		mirror("bucketdb sync of the tree over the same links", milliseconds, 2, (*sites).syncOverLinks),
		mirror("sent for 4 KiB in the large file", kibibytes, 1, (*sites).sentForWrite),
		mirror(fmt.Sprintf("sent for renaming a directory of %d files", b.objects), kibibytes, 1, (*sites).sentForRename),
		mirror("sent in an idle round", kibibytes, 1, func(s *sites) (float64, error) { return s.sent(nil, nil) }),
		mirror("steady PUTs: highest lag", intervals, 1, writes(true, (*sites).highestLag)),
		mirror("steady PUTs: the source's CPU", percentOfCore, 2, writes(true, (*sites).steadyCPU)),
		mirror("steady PUTs: the same without a mirror", percentOfCore, 2, writes(false, (*sites).steadyCPU)),
		mirror("one client's PUTs", perSecond, 2, writes(true, (*sites).serialPuts)),
		mirror("one client's PUTs without a mirror", perSecond, 2, writes(false, (*sites).serialPuts)),
	}
}

// secondSite starts a deployment like a target's, which ends with it.
func (b *bench) secondSite(t *target) (*sites, error) {
	far, err := b.deploy(t.nodes.binary, t.nodes.buckets, len(t.nodes.Nodes))
	if err != nil {
		return nil, err
	}
	s := &sites{bench: b, near: t.nodes, far: far}
	atStop := func(end func()) {
		stop := t.stop
		t.stop = func() error { end(); return stop() }
	}
	stop := t.stop
	t.stop = func() error { return errors.Join(stop(), far.Close()) }
	for _, n := range far.Nodes {
		link, err := proxy.NewDelay(n.API, siteRoundTrip)
		if err != nil {
			return nil, err
		}
		atStop(link.Close)
		s.links = append(s.links, "http://"+link.Addr())
	}
	for client, d := range map[**api.Client]*deployment{&s.here: s.near, &s.there: far} {
		if *client, err = d.Client(0, api.ClientOptions{}); err != nil {
			return nil, err
		}
		atStop((*client).Close)
	}
	if err := s.there.AddUser(b.ctx, "source"); err != nil {
		return nil, err
	}
	key, err := s.there.AddKey(b.ctx, "source", "")
	return s, cmp.Or(err, s.there.Grant(b.ctx, "source", api.Grant{Bucket: api.AllBuckets, Role: "mirror"}),
		s.here.SetRemote(b.ctx, "far", api.NewRemote{Endpoints: s.links, AccessKey: key.AccessKey, SecretKey: key.SecretKey}))
}

func (s *sites) interval() time.Duration { return min(5*time.Second, max(time.Second, 20*s.window)) }

// newBucket creates a bucket at both sites.
func (s *sites) newBucket() (string, error) {
	s.buckets++
	name := fmt.Sprint("mirrored", s.buckets)
	_, near := s.near.bucketKey(s.ctx, s.near.buckets, name)
	_, far := s.far.bucketKey(s.ctx, s.far.buckets, name)
	return name, errors.Join(near, far)
}

// inBucket fills a new bucket, mirrors it if asked to, and measures. It then ends the mirror.
func (s *sites) inBucket(fill func(bucket string) error, mirrored bool, every time.Duration, measure func(bucket string) (float64, error)) (float64, error) {
	bucket, err := s.newBucket()
	if err == nil && fill != nil {
		err = fill(bucket)
	}
	if err == nil && mirrored {
		err = s.mirror(bucket, every)
	}
	if err != nil {
		return 0, err
	}
	value, err := measure(bucket)
	if mirrored {
		_, caughtUp := s.awaitPoint(bucket, func(m api.Mirror) bool { return !m.Transferring })
		err = cmp.Or(err, caughtUp, s.here.RemoveMirror(s.ctx, bucket))
	}
	return value, err
}

// mirror returns when the first copy is complete.
func (s *sites) mirror(bucket string, every time.Duration) error {
	_, err := s.here.SetMirror(s.ctx, bucket, api.MirrorSettings{Remote: "far", RemoteBucket: bucket, EverySeconds: every.Seconds()})
	if err == nil {
		_, err = s.awaitPoint(bucket, func(m api.Mirror) bool { return m.Snapshot != "" })
	}
	return err
}

func (s *sites) awaitPoint(bucket string, reached func(api.Mirror) bool) (m api.Mirror, err error) {
	err = harness.Poll(s.ctx, time.Hour, func() (err error) {
		if m, err = s.here.Mirror(s.ctx, bucket); err == nil && !reached(m) && !m.Failing {
			err = cmp.Or(s.sleep(20*time.Millisecond), errors.New("the round has not ended"))
		}
		return err
	})
	if err == nil && m.Failing {
		err = errors.New(m.LastError)
	}
	return m, err
}

func (s *sites) syncTree(d *deployment, endpoints []string, bucket string) error {
	flags, err := d.credentialFlags(s.ctx, d.buckets, bucket)
	if err != nil {
		return err
	}
	args := []string{"sync", "--endpoint", strings.Join(endpoints, ","), filepath.Join(s.in.dir, "tree"), "bd://" + bucket}
	cmd := exec.CommandContext(s.ctx, d.binary, append(args, flags...)...)
	cmd.Env = []string{"HOME=" + s.dir}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

func (s *sites) firstCopy() (float64, error) {
	var start time.Time
	return s.inBucket(func(bucket string) error {
		defer func() { start = time.Now() }()
		return s.syncTree(s.near, s.near.Endpoints(0), bucket)
	}, true, time.Hour, func(string) (float64, error) { return 1e3 * time.Since(start).Seconds(), nil })
}

func (s *sites) syncOverLinks() (float64, error) {
	return s.inBucket(nil, false, 0, func(bucket string) (float64, error) {
		start := time.Now()
		err := s.syncTree(s.far, s.links, bucket)
		return 1e3 * time.Since(start).Seconds(), err
	})
}

// sent returns the KiB of the messages in the round after a change, or with nil after none.
func (s *sites) sent(fill, change func(bucket string) error) (float64, error) {
	return s.inBucket(fill, true, time.Second, func(bucket string) (float64, error) {
		before, err := s.here.Mirror(s.ctx, bucket)
		if err == nil && change != nil {
			err = change(bucket)
		}
		if err != nil {
			return 0, err
		}
		m, err := s.awaitPoint(bucket, func(m api.Mirror) bool {
			return m.Snapshot != before.Snapshot || change == nil && m.LastSuccess.After(before.LastSuccess)
		})
		return float64(m.SentBytes) / 1024, err
	})
}

func (s *sites) sentForWrite() (float64, error) {
	return s.sent(func(bucket string) error {
		_, err := s.here.Put(s.ctx, bucket, "large", bytes.NewReader(s.in.content), api.PutOptions{})
		return err
	}, func(bucket string) error {
		file, err := s.here.Resolve(s.ctx, bucket, "large")
		if err == nil {
			_, _, err = s.here.Write(s.ctx, file.ID, int64(len(s.in.content))/2, bytes.NewReader(s.in.content[:smallSize]), api.WriteOptions{Size: smallSize})
		}
		return err
	})
}

func (s *sites) sentForRename() (float64, error) {
	return s.sent(func(bucket string) error {
		var g errgroup.Group
		g.SetLimit(4 * readers)
		for i := range s.objects {
			g.Go(func() error { return s.put(bucket, fmt.Sprint("old/", i), 100) })
		}
		return g.Wait()
	}, func(bucket string) error {
		root, err := s.here.Resolve(s.ctx, bucket, "")
		if err != nil {
			return err
		}
		return s.here.Rename(s.ctx, root.ID, "old", root.ID, "new", api.RenameFlags{})
	})
}

// put stores bytes that no other recent object has, so that they do not compress.
func (s *sites) put(bucket, key string, size int) error {
	at := time.Now().UnixNano() % int64(len(s.in.content)-size)
	_, err := s.here.Put(s.ctx, bucket, key, bytes.NewReader(s.in.content[at:][:size]), api.PutOptions{})
	return err
}

// writeSteadily writes new objects for three intervals.
func (s *sites) writeSteadily(bucket string) error {
	var g errgroup.Group
	tick := time.NewTicker(time.Second / steadyPuts)
	defer tick.Stop()
	for i := range int(3 * s.interval().Seconds() * steadyPuts) {
		<-tick.C
		g.Go(func() error { return s.put(bucket, fmt.Sprint(i%readers, "/", i), smallSize) })
	}
	return g.Wait()
}

func (s *sites) highestLag(bucket string) (highest float64, _ error) {
	written := make(chan error, 1)
	go func() { written <- s.writeSteadily(bucket) }()
	for {
		m, err := s.here.Mirror(s.ctx, bucket)
		if highest = max(highest, m.LagSeconds/m.EverySeconds); err != nil {
			return 0, errors.Join(err, <-written)
		}
		select {
		case err := <-written:
			return highest, err
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func (s *sites) steadyCPU(bucket string) (float64, error) {
	source, start := &target{nodes: s.near}, time.Now()
	before, err := cpuTime(source)
	err = errors.Join(err, s.writeSteadily(bucket))
	after, cpuErr := cpuTime(source)
	return 100 * (after - before).Seconds() / time.Since(start).Seconds(), errors.Join(err, cpuErr)
}

func (s *sites) serialPuts(bucket string) (float64, error) {
	return s.load(1, 3*s.interval(), func(_, i int) error { return s.put(bucket, fmt.Sprint(i%readers, "/", i), smallSize) })
}
