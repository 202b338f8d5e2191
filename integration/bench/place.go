package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// place is a directory in which workloads run.
type place struct {
	dir       string
	backing   string // the directory that stores its data
	cached    bool   // its next mount has a --cache-dir, in backing
	writeback bool   // its next mount has --writeback
	// mount and unmount start and end the process that serves dir; nil for a plain directory.
	mount, unmount func() error
	peakMemory     int64 // the most that one of its ended mount processes had used
}

// remount replaces the mount process, which empties its caches and the kernel's caches of dir.
func (p *place) remount() error {
	if p.mount == nil {
		return nil
	}
	if err := p.unmount(); err != nil {
		return err
	}
	return p.mount()
}

// evict remounts the place and drops the clean pages of its backing files only.
func (p *place) evict() error {
	if err := p.remount(); err != nil {
		return err
	}
	return filepath.WalkDir(p.backing, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var f *os.File
			if f, err = os.Open(path); err == nil {
				err = errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // a node has deleted it meanwhile
			return nil
		}
		return err
	})
}

// mountBucket mounts a bucket with the deployment's own build.
func (b *bench) mountBucket(d *deployment, bucket string, endpoints []string) (*place, error) {
	dir, err := os.MkdirTemp(b.dir, "mnt-")
	if err != nil {
		return nil, err
	}
	flags, err := d.credentialFlags(b.ctx, d.buckets, bucket)
	if err != nil {
		return nil, err
	}
	if d.binary == b.binary {
		flags = append(flags, strings.Fields(b.mountFlags)...)
	}
	p := &place{dir: dir, backing: d.dir}
	p.mount = func() error {
		flags := flags
		if p.cached {
			flags = append(slices.Clip(flags), "--cache-dir", filepath.Join(p.backing, "cache-"+bucket))
		}
		if p.writeback {
			flags = append(slices.Clip(flags), "--writeback")
		}
		m, err := harness.StartMount(b.ctx, d.binary, strings.Join(endpoints, ","), bucket, dir, flags...)
		if err == nil {
			p.unmount = func() error {
				used, err := m.PeakMemory()
				p.peakMemory = max(p.peakMemory, used)
				return errors.Join(err, m.Detach())
			}
		}
		return err
	}
	return p, p.mount()
}

// loopback mounts a new directory through go-fuse's loopback, which shows the cost of FUSE alone.
func (b *bench) loopback(kind role) (*place, error) {
	dir, err := os.MkdirTemp(b.dir, "loopback-")
	if err != nil {
		return nil, err
	}
	p := &place{dir: filepath.Join(dir, "mnt"), backing: filepath.Join(dir, "data")}
	p.mount = func() error {
		stop, err := startLoopback(b.ctx, kind, dir)
		if err == nil {
			p.unmount = func() error { stop(); return nil }
		}
		return err
	}
	return p, p.mount()
}

// plainDirectory is a new directory of the disk's own filesystem.
func (b *bench) plainDirectory() (*place, error) {
	dir, err := os.MkdirTemp(b.dir, "disk-")
	return &place{dir: dir, backing: dir}, err
}

// input is the data that workloads copy into a place.
type input struct {
	dir     string   // holds "tree", a part of the Go source tree, on the disk to measure
	content []byte   // incompressible
	large   *os.File // content in a memory file, which dropping the page cache leaves alone
}

// newInput copies a directory of GOROOT/src and generates a large file. The caller closes large.
func (b *bench) newInput(subtree string, size int) (*input, error) {
	goroot, err := exec.CommandContext(b.ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return nil, err
	}
	in := &input{content: noise(size)}
	if in.dir, err = os.MkdirTemp(b.dir, "input-"); err != nil {
		return nil, err
	}
	source := filepath.Join(strings.TrimSpace(string(goroot)), "src", subtree)
	if err := os.CopyFS(filepath.Join(in.dir, "tree"), os.DirFS(source)); err != nil {
		return nil, err
	}
	fd, err := unix.MemfdCreate("large", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	in.large = os.NewFile(uintptr(fd), "large")
	if _, err := in.large.Write(in.content); err != nil {
		return nil, errors.Join(err, in.large.Close())
	}
	return in, nil
}

// script runs bash with a directory as $1, the source tree as $2 and the large file as $3, and
// returns its output and duration.
func (b *bench) script(text, dir string, in *input) ([]byte, time.Duration, error) {
	limit := 5 * time.Minute
	if b.full {
		limit = time.Hour
	}
	ctx, cancel := context.WithCancel(b.ctx)
	defer cancel()
	large := fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), in.large.Fd())
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", text, "bench", dir, filepath.Join(in.dir, "tree"), large)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // the whole pipeline
	start := time.Now()
	if err := b.within(limit, cmd.Run); err != nil {
		return nil, 0, fmt.Errorf("%s: %w", text, err)
	}
	return out.Bytes(), time.Since(start), nil
}

// syncDisk writes the dirty pages of the filesystem under test.
func (b *bench) syncDisk() error {
	f, err := os.Open(b.dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return b.within(operationTime, func() error { return unix.Syncfs(int(f.Fd())) })
}
