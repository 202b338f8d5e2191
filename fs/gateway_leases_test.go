package fs_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lease opens a file and takes a lease, as a file server does. Go ignores the SIGIO of a break.
func lease(t *testing.T, path string, flags, kind int) (f *os.File, isBroken func() bool) {
	t.Helper()
	f, err := os.OpenFile(path, flags, 0)
	ok(t, err)
	t.Cleanup(func() { f.Close() })
	eventually(t, "the lease is granted", func() bool {
		_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, kind)
		return err == nil
	})
	return f, func() bool {
		held, err := unix.FcntlInt(f.Fd(), unix.F_GETLEASE, 0)
		ok(t, err)
		return held != kind
	}
}

func TestExportBreaksTheLeasesOfChangedFiles(t *testing.T) {
	need.Root(t)
	for mode, set := range map[string]func(*fs.Options){
		"plain":     export,
		"read-only": func(o *fs.Options) { o.Export, o.ReadOnly = true, true },
		"notify":    func(o *fs.Options) { o.Export, o.Notify = true, true },
	} {
		t.Run(mode, func(t *testing.T) {
			cluster := newCluster(t)
			other, top, ctx := cluster.Another(), root(t, cluster), t.Context()
			changes := map[string]func(name string, ino object.InodeID) error{
				"written": func(_ string, ino object.InodeID) error {
					_, _, err := other.Write(ctx, ino, 0, strings.NewReader("new"), api.WriteOptions{Size: 3})
					return err
				},
				"chmodded": func(_ string, ino object.InodeID) error {
					_, err := other.SetAttr(ctx, ino, api.SetAttr{Mode: new(uint32(0o600))})
					return err
				},
				"removed": func(name string, _ object.InodeID) error { return other.Unlink(ctx, top, name) },
				"renamed": func(name string, _ object.InodeID) error {
					return other.Rename(ctx, top, name, top, "elsewhere", api.RenameFlags{})
				},
				"replaced": func(name string, _ object.InodeID) error { cluster.PutRaw(top, name, []byte("new")); return nil },
			}
			// Root does not own the files, so the kernel asks for their ACLs.
			create := func(name string) object.InodeID {
				node := api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644, UID: 7}
				n, err := other.CreateWith(ctx, top, name, node, strings.NewReader("old"), api.WriteOptions{Size: 3})
				ok(t, err)
				return n.ID
			}
			inodes := map[string]object.InodeID{"idle": create("idle")}
			for name := range changes {
				inodes[name] = create(name)
			}
			dir, _ := mountOn(t, cluster, set)
			_, idleIsBroken := lease(t, dir+"/idle", os.O_RDONLY, unix.F_RDLCK)
			for name, change := range changes {
				_, isBroken := lease(t, dir+"/"+name, os.O_RDONLY, unix.F_RDLCK)
				ok(t, change(name, inodes[name]))
				eventually(t, "the lease on the "+name+" file is broken", isBroken)
			}
			if idleIsBroken() {
				t.Error("the lease on an unchanged file is broken")
			}
			cluster.BreakEvents()
			eventually(t, "a gap breaks every lease", idleIsBroken)
			wantContent(t, dir+"/written", "new")
		})
	}
}

func TestExportKeepsTheLeaseOfItsOwnWriter(t *testing.T) {
	need.Root(t)
	dir, cluster, _ := mount(t, export)
	awaitEventStream(t, cluster)
	ok(t, errors.Join(os.WriteFile(dir+"/own", nil, 0o644), os.WriteFile(dir+"/mark", nil, 0o644)))
	eventually(t, "the mount has heard of the files", cluster.Heard)
	own, ownIsBroken := lease(t, dir+"/own", os.O_RDWR, unix.F_WRLCK)
	_, markIsBroken := lease(t, dir+"/mark", os.O_RDONLY, unix.F_RDLCK)
	for range 20 {
		_, err := own.WriteString("x")
		ok(t, errors.Join(err, own.Sync()))
	}
	cluster.PutRaw(root(t, cluster), "mark", nil)
	if eventually(t, "a later change breaks its lease", markIsBroken); ownIsBroken() {
		t.Error("the mount's own writes have broken the writer's lease")
	}
	cluster.PutRaw(root(t, cluster), "own", nil)
	eventually(t, "another client breaks the write lease", ownIsBroken)
}

func TestReadOnlyExportRefusesChanges(t *testing.T) {
	need.Root(t)
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.Export, o.ReadOnly = true, true })
	cluster.PutRaw(root(t, cluster), "file", []byte("old"))
	refused := func() {
		t.Helper()
		for _, err := range []error{os.WriteFile(dir+"/file", nil, 0o644), os.WriteFile(dir+"/new", nil, 0o644), os.Remove(dir + "/file"), os.Chmod(dir+"/file", 0)} {
			if !errors.Is(err, unix.EROFS) {
				t.Errorf("a change: %v", err)
			}
		}
	}
	refused()
	if err := unix.Access(dir, unix.W_OK); err != unix.EROFS {
		t.Errorf("access: %v", err)
	}
	ok(t, unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND, "")) // as a container's runtime does with a volume
	refused()
}
