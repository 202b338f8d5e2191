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

// measureWeedMount runs the mount lines on SeaweedFS's mount.
func (c *comparison) measureWeedMount(program string, server *runningPeer) (err error) {
	p, err := c.weedMount(program, server)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.unmount()) }()
	c.notes = append(c.notes, "The output of tar and rsync is not verified on weed mount.")
	c.phase("weed mount: start")
	return c.measureLines("weed mount", c.mountLines, []*target{{role: peerSeaweedFS, mounted: &mounted{place: p}}})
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
