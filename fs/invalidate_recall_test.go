package fs_test

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// With a long TTL, changes made during an event gap appear, and valid names in use survive.
func TestLostEventsRecallKernelCache(t *testing.T) {
	for name, lose := range map[string]func(nodeClient){"broken": nodeClient.BreakEvents, "silent": nodeClient.SilenceEvents} {
		t.Run(name, func(t *testing.T) {
			dir, cluster, s := mount(t, func(o *fs.Options) { o.CacheTTL = time.Hour })
			awaitEventStream(t, cluster)
			for _, name := range []string{"moved", "stays"} {
				ok(t, os.Mkdir(dir+"/"+name, 0o755))
			}
			for _, name := range []string{"file", "open", "made", "linked", "mode"} {
				ok(t, os.WriteFile(dir+"/"+name, nil, 0o644))
			}
			ok(t, os.Rename(dir+"/made", dir+"/renamed"))
			ok(t, os.Link(dir+"/linked", dir+"/link"))
			openBare(t, dir+"/open", os.O_RDONLY)
			stays := openBare(t, dir+"/stays", os.O_RDONLY)
			eventually(t, "all is heard", func() bool { return cluster.Heard() && fs.InvalidationsSent(s) })
			gone := []string{"moved", "file", "open", "renamed", "linked", "link"}
			for _, name := range append(gone, "mode") {
				_, err := os.Stat(dir + "/" + name)
				ok(t, err)
			}

			cluster.HoldEvents(true)
			top := root(t, cluster)
			for _, name := range gone {
				ok(t, cluster.Rename(t.Context(), top, name, top, name+".new", api.RenameFlags{}))
			}
			n, err := cluster.Lookup(t.Context(), top, "mode")
			ok(t, err)
			mode := uint32(0o600)
			_, err = cluster.SetAttr(t.Context(), n.ID, api.SetAttr{Mode: &mode})
			ok(t, err)
			lose(cluster)

			for _, name := range gone {
				eventually(t, name+" is gone", func() bool { _, err := os.Stat(dir + "/" + name); return errors.Is(err, os.ErrNotExist) })
			}
			eventually(t, "the mode shows", func() bool { info, err := os.Stat(dir + "/mode"); return err == nil && info.Mode() == 0o600 })
			if path, err := os.Readlink(fmt.Sprint("/proc/self/fd/", stays)); path != dir+"/stays" {
				t.Errorf("a directory that is open is called %q: %v", path, err)
			}
		})
	}
}

func TestOutdatedListingGetsShortTTL(t *testing.T) {
	dir, cluster, s := mount(t, func(o *fs.Options) { o.CacheTTL = time.Hour })
	var last object.InodeID
	for i := range 900 {
		last = cluster.PutRaw(root(t, cluster), fmt.Sprintf("%03d", i), nil)
	}
	awaitEventStream(t, cluster)
	fd, buf := openBare(t, dir, os.O_RDONLY), make([]byte, 4096)
	for n, first := 1, true; n > 0; first = false {
		var err error
		n, err = unix.Getdents(fd, buf)
		ok(t, err)
		if first {
			appendElsewhere(t, cluster, last, "new")
			eventually(t, "it is heard", func() bool { return cluster.Heard() && fs.InvalidationsSent(s) })
		}
	}
	eventually(t, "the size shows", func() bool { info, err := os.Stat(dir + "/899"); return err == nil && info.Size() == 3 })
}
