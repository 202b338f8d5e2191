package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// measureWeedMount fills the column of SeaweedFS's mount, if SeaweedFS is installed. It runs while
// no node does.
func (c *comparison) measureWeedMount() (err error) {
	if len(c.mountLines) == 0 {
		return nil
	}
	program, err := seaweedFS.find()
	if err != nil {
		c.notes = append(c.notes, err.Error())
		return nil
	}
	server, err := c.startPeer(seaweedFS, program)
	if err != nil {
		return fmt.Errorf("%s: %w", seaweedFS.name, err)
	}
	defer server.stop()
	p, err := c.weedMount(program, server)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.unmount()) }()
	c.notes = append(c.notes, fmt.Sprintf("%s %s, and the output of tar and rsync is not verified there.", seaweedFS.name, seaweedFS.durable))
	c.phase("weed mount: start")
	return c.measureLines("weed mount", c.mountLines, []*target{{role: weedMount, mounted: &mounted{place: p}}})
}

// weedMount mounts a directory of a SeaweedFS server. Every mount process starts with an empty cache.
func (b *bench) weedMount(program string, server *runningPeer) (*place, error) {
	dir, err := b.sub("weed-mount")
	if err != nil {
		return nil, err
	}
	ports := server.ports[len(server.ports)-2:] // the filer's, for HTTP and gRPC
	p := &place{dir: dir, backing: server.dir}
	p.mount = func() error {
		cache, err := os.MkdirTemp(b.dir, "weed-cache-")
		if err != nil {
			return err
		}
		cmd := exec.Command(program, "mount", "-filer", "127.0.0.1:"+ports[0]+"."+ports[1], "-filer.path", "/bench",
			"-dir", dir, "-umask", "0", "-cacheDir", cache, "-localSocket", filepath.Join(cache, "socket"))
		log, err := os.Create(dir + ".log")
		if err != nil {
			return err
		}
		defer log.Close()
		cmd.Dir, cmd.Stdout, cmd.Stderr = cache, log, log
		cmd.Env = append(os.Environ(), "TMPDIR="+cache)
		end, err := startChild(cmd)
		if err != nil {
			return err
		}
		p.unmount = func() error {
			_ = syscall.Unmount(dir, syscall.MNT_DETACH) // it may not be mounted
			end()
			return os.RemoveAll(cache)
		}
		err = harness.Poll(b.ctx, time.Minute, func() error {
			if !harness.Mounted(dir) {
				return fmt.Errorf("weed mount has not mounted %s", dir)
			}
			_, err := os.ReadDir(dir) // returns once the mount serves requests
			return err
		})
		if err != nil {
			return errors.Join(withLog(err, log.Name()), p.unmount())
		}
		return nil
	}
	return p, p.mount()
}
