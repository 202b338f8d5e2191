package sim

import (
	"io"
	oldrand "math/rand"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func TestFailingDiskFailsOnlyBelowItsDirectory(t *testing.T) {
	Run(t, func(t *testing.T) {
		d := NewDisk(t)
		fsys := d.Mount(Net(t).Local.NewProcess())
		use := func(dir string, want error) {
			t.Helper()
			d.MakeDir(filepath.Join(d.Dir, dir))
			f, err := fsys.OpenFile(opSetup, filepath.Join(d.Dir, dir, "file"), os.O_CREATE|os.O_RDWR, 0o600)
			must(t, err)
			_, err = f.WriteAt([]byte("a"), 0)
			wantError(t, err, want)
			_, err = f.ReadAt(make([]byte, 1), 0)
			wantError(t, err, want)
			wantError(t, f.Sync(opSetup), want)
		}
		d.SetFailing(1, filepath.Join(d.Dir, "disk"))
		use("disk", syscall.EIO)
		use("disk2", nil)
		d.SetFailing(0, "")
		use("disk", nil)
	})
}

func TestDamageIsDurableAndSparesOtherFiles(t *testing.T) {
	Run(t, func(t *testing.T) {
		host, kinds := Net(t).NewHost(), map[string]bool{}
		for seed := range uint64(20) {
			d, rnd := NewDisk(t), rand.New(rand.NewPCG(seed, 0))
			if what := d.Damage(rnd, d.Dir); what != "" {
				t.Fatalf("on an empty disk: %s", what)
			}
			names := []string{"chunks/chunks/0001/ab/id", "chunks/packs/1", "chunks/index/1", "chunks/identity"}
			fsys := d.Mount(host.NewProcess())
			for _, name := range names {
				d.MakeDir(filepath.Dir(filepath.Join(d.Dir, name)))
				must(t, vfs.WriteBytes(fsys, opSetup, filepath.Join(d.Dir, name), 0o600, []byte("content")))
			}
			host.Pause()
			what := d.Damage(rnd, d.Dir)
			host.Resume()
			kinds[strings.Fields(what)[0]] = true
			d.Crash(oldrand.New(oldrand.NewSource(int64(seed))))()
			for i, name := range names {
				var got []byte
				if f, err := d.memory.OpenFile(opSetup, filepath.Join(d.Dir, name), os.O_RDONLY, 0); err == nil {
					got, err = io.ReadAll(f)
					must(t, err)
				}
				if damaged := string(got) != "content"; damaged != strings.Contains(what, name) || damaged && i > 1 {
					t.Errorf("%s, and %s has %q", what, name, got)
				}
			}
		}
		if len(kinds) != 3 {
			t.Errorf("the kinds of damage are %v", kinds)
		}
	})
}
