package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// place is a directory to run the same jobs in.
type place struct {
	name string
	dir  string
	cold func() error // forget caches of this place, beside the kernel's
	took map[string]time.Duration
}

// forget empties all caches, so that what comes next is cold.
func (p *place) forget() error {
	if p.cold != nil {
		if err := p.cold(); err != nil {
			return err
		}
	}
	if err := os.WriteFile("/proc/sys/vm/drop_caches", []byte("3"), 0); err != nil {
		return fmt.Errorf("cold needs root: %w", err)
	}
	return nil
}

// job is one thing to time. Its script gets the place as $1, the source tree as
// $2 and a large file that cannot be compressed as $3.
type job struct {
	name, script string
	cold         bool
	goal         string
}

func jobs() []job {
	return []job{
		{name: "cp -a of the Go tree", script: `cp -a "$2" "$1/tree"`, goal: "15s"},
		{name: "rsync, nothing to do", script: `rsync -a "$2/" "$1/tree/"`, cold: true, goal: "0.4s"},
		{name: "find, cold", script: `find "$1/tree" -printf '%s' >/dev/null`, cold: true, goal: "0.5s"},
		{name: "find, warm", script: `find "$1/tree" -printf '%s' >/dev/null`},
		{name: "tar, cold", script: `tar -cf - -C "$1" tree | cat >/dev/null`, cold: true, goal: "5s"},
		{name: "rm -rf", script: `rm -rf "$1/tree"`, goal: "6s"},
		{name: "sequential write + fsync", script: `dd if="$3" of="$1/big" bs=1M conv=fsync status=none`, goal: "500 MiB/s"},
		{name: "sequential read, cold", script: `dd if="$1/big" of=/dev/null bs=1M status=none`, cold: true, goal: "0.95 of loopback"},
	}
}

// mounts measures the mount, of one node and of three, beside the disk's own filesystem and go-fuse's loopback.
func (b *bench) mounts() (err error) {
	src, err := b.tree()
	if err != nil {
		return err
	}
	bare, err := b.sub("bare")
	if err != nil {
		return err
	}
	looped, err := b.sub("loopback")
	if err != nil {
		return err
	}
	stop, err := startLoopback(b.ctx, looped)
	if err != nil {
		return err
	}
	defer stop()
	n, err := b.start("mounted")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Kill()) }()
	c, err := b.three("mounted-three")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	one, detach, err := b.ourMount("", b.binary, n.URL())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, detach()) }()
	three, detachThree, err := b.ourMount(", three nodes", b.binary, strings.Join(c.Endpoints(0), ","))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, detachThree()) }()
	ours := []*place{one, three}
	others := []*place{{name: "loopback", dir: filepath.Join(looped, "mnt")}, {name: "the disk's filesystem", dir: bare}}
	all := slices.Concat(ours, others)
	if b.before != "" {
		old := *b
		old.binary = b.before
		n, err := old.start("mounted-before")
		if err != nil {
			return err
		}
		defer n.Kill()
		before, detach, err := b.ourMount("the build before, one node", b.before, n.URL())
		if err != nil {
			return err
		}
		defer detach()
		others, all = append(others, before), slices.Insert(all, 1, before) // next to ours: the machine's pace changes by the minute
	}
	mib := 256
	if b.full {
		mib = 1024
	}
	large, err := inMemory(noise(mib << 20)) // where emptying the caches leaves it
	if err != nil {
		return err
	}
	defer large.Close()
	for _, j := range jobs() {
		if !b.full && strings.Contains(j.script, "/tree") {
			j.name, j.goal = j.name+" (src/net only)", "" // goals are of the whole tree
		}
		for _, p := range all {
			if err := b.time(j, p, src, fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), large.Fd())); err != nil {
				return fmt.Errorf("%s on %s: %w", j.name, p.name, err)
			}
		}
		for _, o := range ours {
			for _, p := range others {
				b.times(j.name+o.name, o.took[j.name], p.took[j.name], p.name, j.goal)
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
		if err == nil {
			err = unix.Flock(int(f.Fd()), unix.LOCK_EX)
		}
		return f, err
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

// inMemory is a file that has no disk.
func inMemory(content []byte) (*os.File, error) {
	fd, err := unix.MemfdCreate("large", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "large")
	_, err = f.Write(content)
	return f, err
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
	const stride = 7919 // a prime: each page once, and none beside the last one
	for _, m := range []struct {
		name, goal string
		clients    int
		cold       bool
		do         func(f *os.File, buf []byte, at int64) error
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
			f, err := os.OpenFile(filepath.Join(p.dir, "big"), os.O_RDWR, 0)
			if err != nil {
				return err
			}
			bufs := make([][]byte, m.clients)
			for w := range bufs {
				bufs[w] = noise(smallSize)
			}
			rates[p], err = b.load(m.clients, 3*time.Second, func(w, i int) error {
				return m.do(f, bufs[w], int64(i*m.clients+w)*stride%pages*smallSize)
			})
			if err := errors.Join(err, f.Close()); err != nil {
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

func readPage(f *os.File, buf []byte, at int64) error {
	_, err := f.ReadAt(buf, at)
	return err
}

func writePage(f *os.File, buf []byte, at int64) error {
	_, err := f.WriteAt(buf, at)
	return errors.Join(err, f.Sync())
}

// ourMount is a new bucket, mounted. Its cold is a new mount process.
func (b *bench) ourMount(name, binary, endpoints string) (*place, func() error, error) {
	first, _, _ := strings.Cut(endpoints, ",")
	if _, err := ask(browser(), "POST", first+"/buckets", []byte(`{"name":"bench"}`)); err != nil {
		return nil, nil, err
	}
	dir := filepath.Join(b.dir, "ours"+strings.ReplaceAll(name, " ", "-"))
	mount := func() (*harness.Mount, error) {
		return harness.StartMount(b.ctx, binary, endpoints, "bench", dir)
	}
	m, err := mount()
	if err != nil {
		return nil, nil, err
	}
	p := &place{name: name, dir: dir}
	p.cold = func() error {
		if err := m.Unmount(); err != nil {
			return err
		}
		again, err := mount()
		if err == nil {
			m = again
		}
		return err
	}
	return p, func() error { return m.Detach() }, nil
}

// tree is the Go source tree, all of it or a part, on the disk to measure.
func (b *bench) tree() (string, error) {
	out, err := exec.CommandContext(b.ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return "", err
	}
	part := "net"
	if b.full {
		part = "."
	}
	dir := filepath.Join(b.dir, "src")
	return dir, exec.CommandContext(b.ctx, "cp", "-a", filepath.Join(strings.TrimSpace(string(out)), "src", part), dir).Run()
}

// time runs a job in a place. Dirty pages of what came before are written first.
func (b *bench) time(j job, p *place, src, large string) error {
	if err := exec.CommandContext(b.ctx, "sync").Run(); err != nil {
		return err
	}
	if j.cold {
		if err := p.forget(); err != nil {
			return err
		}
	}
	cmd := exec.CommandContext(b.ctx, "bash", "-euo", "pipefail", "-c", j.script, "bench", p.dir, src, large)
	cmd.Stderr = os.Stderr
	start := time.Now()
	err := cmd.Run()
	if p.took == nil {
		p.took = map[string]time.Duration{}
	}
	p.took[j.name] = time.Since(start)
	return err
}
