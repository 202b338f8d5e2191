package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// Scripts of both forms of the benchmark; see script for their arguments.
const (
	copyTree   = `cp -a "$2" "$1/tree"`
	removeTree = `rm -rf "$1/tree"`
	writeLarge = `dd if="$3" of="$1/big" bs=1M conv=fsync status=none`
	readLarge  = `dd if="$1/big" of=/dev/null bs=1M status=none`
)

// job is one script to time.
type job struct {
	name, script string
	cold         bool
	goal         string
}

func jobs() []job {
	return []job{
		{name: "cp -a of the Go tree", script: copyTree, goal: "15s"},
		{name: "rsync, nothing to do", script: `rsync -a "$2/" "$1/tree/"`, cold: true, goal: "0.4s"},
		{name: "find, cold", script: `find "$1/tree" -printf '%s' >/dev/null`, cold: true, goal: "0.5s"},
		{name: "find, warm", script: `find "$1/tree" -printf '%s' >/dev/null`},
		{name: "tar, cold", script: `tar -cf - -C "$1" tree | cat >/dev/null`, cold: true, goal: "5s"},
		{name: "rm -rf", script: removeTree, goal: "6s"},
		{name: "sequential write + fsync", script: writeLarge, goal: "500 MiB/s"},
		{name: "sequential read, cold", script: readLarge, cold: true, goal: "0.95 of loopback"},
	}
}

// mounts measures the mount, of one node and of three, beside the disk's own filesystem and go-fuse's loopback.
func (b *bench) mounts() (err error) {
	subtree, mib := "net", 256
	if b.full {
		subtree, mib = ".", 1024
	}
	in, err := b.newInput(subtree, mib<<20)
	if err != nil {
		return err
	}
	defer in.large.Close()
	bare, err := b.sub("bare")
	if err != nil {
		return err
	}
	loopback, err := b.loopback("loopback")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, loopback.unmount()) }()
	alone, err := b.deploy("mounted", b.binary, 1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, alone.Close()) }()
	c, err := b.deploy("mounted-three", b.binary, clusterNodes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	one, err := b.mountNewBucket("", alone, "bench", alone.Endpoints(0))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, one.unmount()) }()
	three, err := b.mountNewBucket(", three nodes", c, "bench", c.Endpoints(0))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, three.unmount()) }()
	ours := []*place{one, three}
	others := []*place{loopback, {name: "the disk's filesystem", dir: bare}}
	all := slices.Concat(ours, others)
	if b.before != "" {
		old, err := b.deploy("mounted-before", b.before, 1)
		if err != nil {
			return err
		}
		defer old.Close()
		before, err := b.mountNewBucket("the build before, one node", old, "bench", old.Endpoints(0))
		if err != nil {
			return err
		}
		defer func() { _ = before.unmount() }()                             // remounting replaces the function
		others, all = append(others, before), slices.Insert(all, 1, before) // next to ours: the machine's pace changes by the minute
	}
	for _, j := range jobs() {
		if !b.full && strings.Contains(j.script, "/tree") {
			j.name, j.goal = j.name+" (src/net only)", "" // goals are of the whole tree
		}
		took := map[*place]time.Duration{}
		for _, p := range all {
			if took[p], err = b.time(j, p, in); err != nil {
				return fmt.Errorf("%s on %s: %w", j.name, p.name, err)
			}
		}
		for _, o := range ours {
			for _, p := range others {
				b.times(j.name+o.name, took[o], took[p], p.name, j.goal)
			}
		}
	}
	if err := b.visible(three, c.Nodes[1].URL()); err != nil {
		return err
	}
	if err := b.anywhere(ours, others, int64(mib)<<20/smallSize); err != nil {
		return err
	}
	return b.lapse(three, c.Nodes[1].URL())
}

// lapse measures after how long the lock of a mount that was killed is had on another one.
func (b *bench) lapse(p *place, node string) error {
	dir, err := b.sub("killed")
	if err != nil {
		return err
	}
	m, err := harness.StartMount(b.ctx, b.binary, node, "bench", filepath.Join(dir, "mnt"))
	if err != nil {
		return err
	}
	defer m.Detach()
	lock := func(dir string) (*os.File, error) {
		f, err := os.OpenFile(dir+"/lock", os.O_RDONLY|os.O_CREATE, 0o600)
		if err != nil {
			return nil, err
		}
		fd := int(f.Fd())
		if err := b.within(operationTime, func() error { return unix.Flock(fd, unix.LOCK_EX) }); err != nil {
			return nil, errors.Join(fmt.Errorf("lock %s: %w", f.Name(), err), f.Close())
		}
		return f, nil
	}
	held, err := lock(m.Dir)
	if err != nil {
		return err
	}
	defer held.Close()
	if err := m.Kill(); err != nil {
		return err
	}
	killed := time.Now()
	next, err := lock(p.dir)
	if err != nil {
		return err
	}
	b.row("the lock of a killed mount is free"+p.name, time.Since(killed).Round(time.Millisecond).String(), "", "", "", "a lease (30s)")
	return next.Close()
}

// visible measures after how long stat on a mount, which has just looked, shows what was put at another node.
func (b *bench) visible(p *place, node string) error {
	var worst time.Duration
	for size := 1; size <= 100; size++ {
		if _, err := ask(browser(), "PUT", node+"/objects/bench/seen", noise(size)); err != nil {
			return err
		}
		for put := time.Now(); worst < time.Minute; worst = max(worst, time.Since(put)) {
			if info, err := os.Stat(p.dir + "/seen"); err == nil && info.Size() == int64(size) {
				worst = max(worst, time.Since(put))
				break
			}
		}
	}
	b.row("a PUT shows on a mount, worst of 100"+p.name, worst.Round(time.Millisecond).String(), "", "", "", "1s")
	return nil
}

// anywhere measures reads and durable writes of 4 KiB all over the large file that the jobs left.
func (b *bench) anywhere(ours, others []*place, pages int64) error {
	for _, m := range []struct {
		name, goal string
		clients    int
		cold       bool
		do         pageOp
	}{
		{"4 KiB reads anywhere, cold", "", 1, true, readPage},
		{"4 KiB reads anywhere, cold, 8 threads", "15000/s", 8, true, readPage},
		{"4 KiB writes anywhere, each with fsync", "1000/s", 1, false, writePage},
	} {
		rates := map[*place]float64{}
		for _, p := range slices.Concat(ours, others) {
			if m.cold {
				if err := p.forget(); err != nil {
					return err
				}
			}
			var err error
			if rates[p], err = b.pageRate(p, pages, smallSize, m.clients, 3*time.Second, m.do); err != nil {
				return fmt.Errorf("%s on %s: %w", m.name, p.name, err)
			}
		}
		for _, o := range ours {
			for _, p := range others {
				b.rate(m.name+o.name, rates[o], rates[p], "/s", p.name, m.goal)
			}
		}
	}
	return nil
}

// pageOp reads or writes the page at an offset, with a buffer that holds noise at first.
type pageOp func(f *os.File, buf []byte, at int64) error

// pageRate applies do to scattered pages of the large file, and returns the pages per second. It
// ends early when every page has been visited: a second visit would hit a cache.
func (b *bench) pageRate(p *place, pages, size int64, clients int, d time.Duration, do pageOp) (float64, error) {
	const stride = 7919 // a prime, so that no page repeats and consecutive ones are far apart
	f, err := os.OpenFile(filepath.Join(p.dir, "big"), os.O_RDWR, 0)
	if err != nil {
		return 0, err
	}
	bufs := slices.Collect(slices.Chunk(noise(clients*int(size)), int(size)))
	rate, err := b.load(clients, d, func(w, i int) error {
		n := int64(i*clients + w)
		if n >= pages {
			return errExhausted
		}
		return do(f, bufs[w], n*stride%pages*size)
	})
	return rate, errors.Join(err, b.within(operationTime, f.Close))
}

func readPage(f *os.File, buf []byte, at int64) error {
	_, err := f.ReadAt(buf, at)
	return err
}

func writePage(f *os.File, buf []byte, at int64) error {
	_, err := f.WriteAt(buf, at)
	return errors.Join(err, f.Sync())
}

// time runs a job in a place. Dirty pages of what came before are written first.
func (b *bench) time(j job, p *place, in *input) (time.Duration, error) {
	if err := b.syncDisk(); err != nil {
		return 0, err
	}
	if j.cold {
		if err := p.forget(); err != nil {
			return 0, err
		}
	}
	_, took, err := b.script(j.script, p.dir, in)
	return took, err
}
