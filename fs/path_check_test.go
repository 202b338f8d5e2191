package fs_test

import (
	"errors"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// otherClient changes a new cluster by path.
type otherClient struct {
	t       *testing.T
	cluster nodeClient
	mount   *fs.Server
}

func (o otherClient) inode(p string) object.InodeID {
	ino := root(o.t, o.cluster)
	for name := range strings.SplitSeq(p, "/") {
		if name != "." {
			n, err := o.cluster.Lookup(o.t.Context(), ino, name)
			ok(o.t, err)
			ino = n.ID
		}
	}
	return ino
}

func (o otherClient) put(p, content string) {
	o.cluster.PutRaw(o.inode(path.Dir(p)), path.Base(p), []byte(content))
}

func (o otherClient) make(p string, t object.FileType, target string) {
	_, _, err := o.cluster.Make(o.t.Context(), o.inode(path.Dir(p)), path.Base(p), api.NewNode{Type: api.Type(t), Mode: 0o755, Target: api.Name(target)})
	ok(o.t, err)
}

func (o otherClient) move(from, to string) {
	ok(o.t, o.cluster.Rename(o.t.Context(), o.inode(path.Dir(from)), path.Base(from), o.inode(path.Dir(to)), path.Base(to), api.RenameFlags{}))
}

func (o otherClient) read(p string) string { return string(o.cluster.Content(o.inode(p))) }

// expire ends the TTL of one name in the mount's kernel.
func (o otherClient) expire(dir, name string) { fs.ExpireName(o.mount, o.inode(dir), name) }

// rotate moves the directory "top" aside, and makes another with "sub/f" and "sub/only".
func (o otherClient) rotate() {
	o.move("top", "top.old")
	o.make("top", object.TypeDirectory, "")
	o.make("top/sub", object.TypeDirectory, "")
	o.put("top/sub/f", "new")
	o.put("top/sub/only", "new")
}

// cachedTree returns a mount whose kernel has cached "top/sub/f", and "link" to "top". It gets no
// more events.
func cachedTree(t *testing.T, set func(*fs.Options)) (dir string, other otherClient) {
	dir, cluster, s := mount(t, set)
	awaitEventStream(t, cluster)
	ok(t, errors.Join(os.MkdirAll(dir+"/top/sub", 0o755), os.WriteFile(dir+"/top/sub/f", []byte("old"), 0o644),
		os.Symlink("top", dir+"/link"), os.WriteFile(dir+"/lock", nil, 0o644)))
	eventually(t, "all is heard", func() bool { return cluster.Heard() && fs.InvalidationsSent(s) })
	cluster.HoldEvents(true)
	wantContent(t, dir+"/link/sub/f", "old")
	return dir, otherClient{t, cluster, s}
}

func wantContent(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s has %q, %v; want %q", path, got, err, want)
	}
}

func TestOpenFollowsRemoteNames(t *testing.T) {
	for name, run := range map[string]func(t *testing.T, dir string, other otherClient){
		"a write leaves the file that was moved aside": func(t *testing.T, dir string, other otherClient) {
			other.move("top/sub/f", "top/sub/f.old")
			wantContent(t, dir+"/top/sub/f.old", "old") // the kernel has both names now
			ok(t, os.WriteFile(dir+"/top/sub/f", []byte("new"), 0o644))
			if got := other.read("top/sub/f.old") + other.read("top/sub/f"); got != "oldnew" {
				t.Errorf("the files have %q", got)
			}
		},
		"a file in a replaced directory": func(t *testing.T, dir string, other otherClient) {
			other.rotate()
			wantContent(t, dir+"/top/sub/f", "new")
			wantContent(t, dir+"/top.old/sub/f", "old")
		},
		"a file that only the new directory has": func(t *testing.T, dir string, other otherClient) {
			other.rotate()
			wantContent(t, dir+"/top/sub/only", "new")
		},
		"a file that has moved to the new directory": func(t *testing.T, dir string, other otherClient) {
			other.move("top/sub", "top/sub.old")
			other.make("top/sub", object.TypeDirectory, "")
			other.move("top/sub.old/f", "top/sub/f")
			other.expire("top/sub.old", "f")
			wantContent(t, dir+"/top/sub/f", "old")
		},
		"a create in a replaced directory": func(t *testing.T, dir string, other otherClient) {
			other.rotate()
			ok(t, os.WriteFile(dir+"/top/sub/made", []byte("made"), 0o644))
			if got := other.read("top/sub/made"); got != "made" {
				t.Errorf("the file has %q", got)
			}
		},
		"a create in a moved directory": func(t *testing.T, dir string, other otherClient) {
			other.move("top", "top.old")
			if err := os.WriteFile(dir+"/top/sub/made", nil, 0o644); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("got %v, want ENOENT", err)
			}
		},
		"a listing of a replaced directory": func(t *testing.T, dir string, other otherClient) {
			other.rotate()
			if entries, err := os.ReadDir(dir + "/top/sub"); err != nil || len(entries) != 2 {
				t.Errorf("it lists %v, %v", entries, err)
			}
		},
		"a replaced symbolic link": func(t *testing.T, dir string, other otherClient) {
			other.make("next", object.TypeDirectory, "")
			other.make("next/sub", object.TypeDirectory, "")
			other.put("next/sub/f", "new")
			other.move("link", "link.old")
			other.make("link", object.TypeSymlink, "next")
			wantContent(t, dir+"/link/sub/f", "new")
		},
		"a file in a directory that this mount has just made": func(t *testing.T, dir string, other otherClient) {
			ok(t, os.Mkdir(dir+"/job", 0o755))
			other.put("job/result", "done")
			wantContent(t, dir+"/job/result", "done")
		},
		"descriptors keep their directory and file": func(t *testing.T, dir string, other otherClient) {
			sub := openBare(t, dir+"/top/sub", unix.O_RDONLY)
			other.rotate()
			for _, name := range []string{"f", "f", "made", "."} {
				flags := map[string]int{"made": unix.O_CREAT | unix.O_EXCL}[name]
				fd, err := unix.Openat(sub, name, flags|unix.O_CLOEXEC, 0o644)
				ok(t, err)
				ok(t, unix.Close(fd))
			}
			ok(t, unix.Mkdirat(sub, "only", 0o755)) // the kernel would not repeat its lookup
			other.inode("top.old/sub/made")
			other.inode("top.old/sub/only")
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir, other := cachedTree(t, nil)
			run(t, dir, other)
		})
	}
}

var kernels = map[string]func(*fs.Options){"this kernel": func(*fs.Options) {}, "a kernel without expiry": fs.WithoutExpiry}

func TestCallsAfterALockFollowRemoteNames(t *testing.T) {
	for kernel, set := range kernels {
		t.Run(kernel, func(t *testing.T) {
			dir, other := cachedTree(t, set)
			lock := openBare(t, dir+"/lock", unix.O_RDWR)
			other.rotate()
			ok(t, unix.Flock(lock, unix.LOCK_EX))
			ok(t, os.Rename(dir+"/top/sub/f", dir+"/top/sub/g"))
			if got := other.read("top.old/sub/f") + other.read("top/sub/g"); got != "oldnew" {
				t.Errorf("the files have %q", got)
			}
		})
	}
}

func TestInvalidationKeepsMountsBelow(t *testing.T) {
	need.Root(t)
	for kernel, set := range kernels {
		for cause, ttl := range map[string]time.Duration{"a lock": time.Second, "lost events": time.Hour} {
			t.Run(cause+" on "+kernel, func(t *testing.T) {
				dir, cluster, s := mount(t, func(o *fs.Options) { set(o); o.CacheTTL = ttl })
				if kernel == "this kernel" && fs.KernelExpires(s) != fs.CanExpire(s) {
					t.Error("the mount has not found go-fuse's device")
				}
				awaitEventStream(t, cluster)
				source := t.TempDir() + "/conf"
				ok(t, errors.Join(os.WriteFile(source, []byte("real"), 0o644), os.Mkdir(dir+"/app", 0o755),
					os.WriteFile(dir+"/app/conf", []byte("placeholder"), 0o644), os.WriteFile(dir+"/witness", nil, 0o644)))
				ok(t, unix.Mount(source, dir+"/app/conf", "", unix.MS_BIND, ""))
				t.Cleanup(func() { _ = unix.Unmount(dir+"/app/conf", unix.MNT_DETACH) })
				lock := openBare(t, dir+"/app/../witness", unix.O_RDWR)

				cluster.HoldEvents(true)
				otherClient{t, cluster, s}.move("witness", "moved")
				if cause == "a lock" {
					ok(t, unix.Flock(lock, unix.LOCK_EX))
				} else {
					cluster.BreakEvents()
				}
				eventually(t, "the names are invalidated", func() bool {
					_, err := os.Stat(dir + "/witness")
					return errors.Is(err, os.ErrNotExist) && fs.InvalidationsSent(s)
				})
				wantContent(t, dir+"/app/conf", "real")
			})
		}
	}
}
