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

// weedMount mounts a directory of a SeaweedFS server. Every mount process starts with an empty cache.
// ports are the filer's, for HTTP and gRPC.
func (b *bench) weedMount(program, backing string, ports []string) (*place, error) {
	b.note("The output of tar and rsync is not verified on weed mount.")
	dir, err := os.MkdirTemp(b.dir, "weed-mount-")
	if err != nil {
		return nil, err
	}
	p := &place{dir: dir, backing: backing}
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
