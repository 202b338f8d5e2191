package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// The buckets of the lines on many mounts. Only the first is mounted.
const crowdedBucket, unmountedBucket = "crowded", "unmounted"

// timesNoMount is the nodes' CPU time for a change, divided by that with no mount.
var timesNoMount = unit{"x no mount", true}

// manyMountLines returns the lines on what idle mounts cost the nodes, and on how they follow a
// change and a restart.
func (b *bench) manyMountLines() []line {
	of := func(name string, u unit, samples int, s stage, measure func(*target) (float64, error)) line {
		return line{row: row{fmt.Sprintf("%d mounts: %s", b.crowdSize(), name), u}, samples: samples, optional: true, stage: s, on: isBuild, measure: measure}
	}
	return []line{
		of("CPU of a PUT, another bucket", timesNoMount, 3, everywhere, b.costWithMounts(unmountedBucket)),
		of("CPU of a PUT, their bucket", timesNoMount, 3, everywhere, b.costWithMounts(crowdedBucket)),
		of("PUT in a cached directory", milliseconds, 3, everywhere, b.changeCachedDirectory),
		of("back after a restart", milliseconds, 1, disruptive, b.restartUnderMounts),
	}
}

func (b *bench) crowdSize() int {
	if b.short {
		return 2
	}
	return 50
}

// withMounts mounts crowdedBucket many times, spread over the nodes, while measure runs.
func (b *bench) withMounts(t *target, measure func(dirs []string) (float64, error)) (_ float64, err error) {
	var dirs []string
	for i := range b.crowdSize() {
		p, mountErr := b.mountBucket(t.nodes, crowdedBucket, t.nodes.Endpoints(i%len(t.nodes.Nodes)))
		if mountErr != nil {
			return 0, mountErr
		}
		defer func() { err = errors.Join(err, p.unmount()) }()
		dirs = append(dirs, p.dir)
	}
	if err := b.listInAll(dirs, "."); err != nil {
		return 0, err
	}
	return measure(dirs)
}

// inAll runs do for each mount point, concurrently.
func (b *bench) inAll(dirs []string, do func(dir string) error) error {
	var g errgroup.Group
	for _, dir := range dirs {
		g.Go(func() error { return do(dir) })
	}
	return b.within(operationTime, g.Wait)
}

func (b *bench) listInAll(dirs []string, name string) error {
	return b.inAll(dirs, func(dir string) error {
		_, err := os.ReadDir(filepath.Join(dir, name))
		return err
	})
}

// putter stores small objects in a new directory of a bucket, as the bucket's user.
type putter struct {
	*api.Client
	dir string
	put func(i int) error
}

func (b *bench) newPutter(t *target, bucket string) (p putter, err error) {
	key, err := t.nodes.bucketKey(b.ctx, t.nodes.buckets, bucket)
	if err != nil {
		return p, err
	}
	t.keys++
	p.dir = fmt.Sprint("sample-", t.keys)
	p.put = func(i int) error {
		_, err := p.Put(b.ctx, bucket, fmt.Sprint(p.dir, "/", i), strings.NewReader("small"), api.PutOptions{})
		return err
	}
	p.Client, err = api.NewClient(t.nodes.Endpoints(0), api.ClientOptions{Authorize: key.Authorize()})
	return p, err
}

// cpuPerPut returns the nodes' CPU seconds for each PUT of one client that sends them without a pause.
func (b *bench) cpuPerPut(t *target, bucket string) (float64, error) {
	p, err := b.newPutter(t, bucket)
	if err != nil {
		return 0, err
	}
	defer p.Close()
	if err := errors.Join(p.put(0), b.sleep(b.idle)); err != nil { // the mounts give up their leases
		return 0, err
	}
	before, beforeErr := cpuTime(t)
	puts := 0
	_, err = b.load(1, b.idle, func(_, _ int) error { puts++; return p.put(puts) })
	after, afterErr := cpuTime(t)
	return (after - before).Seconds() / float64(puts), errors.Join(beforeErr, err, afterErr)
}

// costWithMounts compares PUTs under the mounts with those before and after.
func (b *bench) costWithMounts(bucket string) func(*target) (float64, error) {
	return func(t *target) (float64, error) {
		before, err := b.cpuPerPut(t, bucket)
		if err != nil {
			return 0, err
		}
		mounted, err := b.withMounts(t, func([]string) (float64, error) { return b.cpuPerPut(t, bucket) })
		if err != nil {
			return 0, err
		}
		after, err := b.cpuPerPut(t, bucket)
		return 2 * mounted / (before + after), err
	}
}

// changeCachedDirectory times a PUT that recalls a directory from every mount.
func (b *bench) changeCachedDirectory(t *target) (float64, error) {
	p, err := b.newPutter(t, crowdedBucket)
	if err != nil {
		return 0, err
	}
	defer p.Close()
	return b.withMounts(t, func(dirs []string) (float64, error) {
		if err := errors.Join(p.put(0), b.listInAll(dirs, p.dir), b.listInAll(dirs, p.dir)); err != nil {
			return 0, err
		}
		start := time.Now()
		err := p.put(1)
		return time.Since(start).Seconds() * 1000, err
	})
}

// restartUnderMounts kills all nodes, and measures from their start until every mount has written a file.
func (b *bench) restartUnderMounts(t *target) (float64, error) {
	return b.withMounts(t, func(dirs []string) (float64, error) {
		for _, n := range t.nodes.Nodes {
			if err := n.Kill(); err != nil {
				return 0, err
			}
		}
		start := time.Now()
		var g errgroup.Group
		for _, n := range t.nodes.Nodes {
			g.Go(func() error { return n.Start(b.ctx) })
		}
		if err := g.Wait(); err != nil {
			return 0, err
		}
		b.note("In the restart under mounts, starting %d node(s) took %v.", len(t.nodes.Nodes), time.Since(start).Round(time.Millisecond))
		err := b.inAll(dirs, func(dir string) error {
			return os.WriteFile(filepath.Join(dir, filepath.Base(dir)), []byte("back"), 0o644)
		})
		return time.Since(start).Seconds() * 1000, err
	})
}
