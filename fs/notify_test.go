package fs_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/integration/inotify"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// notified is a mount with Notify, and another client that changes its bucket.
type notified struct {
	*testing.T
	dir     string
	cluster nodeClient
	server  *fs.Server
	root    object.InodeID
	marks   int
}

func mountNotified(t *testing.T, set func(*fs.Options)) *notified {
	dir, cluster, s := mount(t, func(o *fs.Options) {
		if o.Notify = true; set != nil {
			set(o)
		}
	})
	return &notified{T: t, dir: dir, cluster: cluster, server: s, root: root(t, cluster)}
}

func (m *notified) make(dir object.InodeID, name string, kind object.FileType) object.InodeID {
	m.Helper()
	n, _, err := m.cluster.Make(m.Context(), dir, name, api.NewNode{Type: api.Type(kind), Mode: 0o755, Exclusive: true})
	ok(m, err)
	return n.ID
}

func (m *notified) write(ino object.InodeID, text string) {
	m.Helper()
	_, _, err := m.cluster.Write(m.Context(), ino, 0, strings.NewReader(text), api.WriteOptions{Size: int64(len(text))})
	ok(m, err)
}

func (m *notified) chmod(ino object.InodeID) {
	m.Helper()
	_, err := m.cluster.SetAttr(m.Context(), ino, api.SetAttr{Mode: new(uint32(0o700))})
	ok(m, err)
}

func (m *notified) rename(dir object.InodeID, name string, newDir object.InodeID, newName string) {
	m.Helper()
	ok(m, m.cluster.Rename(m.Context(), dir, name, newDir, newName, api.RenameFlags{}))
}

func (m *notified) remove(dir object.InodeID, name string) {
	m.Helper()
	_, err := m.cluster.Remove(m.Context(), dir, name)
	ok(m, err)
}

// heard returns the events of all changes so far. w must watch the root.
func (m *notified) heard(w *inotify.Watcher) []string {
	m.Helper()
	m.marks++
	mark := fmt.Sprint("mark", m.marks)
	m.make(m.root, mark, object.TypeFIFO)
	return w.Until("CREATE " + mark)
}

func (m *notified) expect(w *inotify.Watcher, want ...string) {
	m.Helper()
	if got := m.heard(w); !slices.Equal(got, want) {
		m.Fatalf("events: %q, want %q", got, want)
	}
}

// late makes changes whose events arrive only afterwards.
func (m *notified) late(changes func()) {
	m.cluster.HoldEvents(true)
	defer m.cluster.HoldEvents(false)
	changes()
}

func (m *notified) missed(reason string) float64 {
	families, err := m.server.Metrics().Gather()
	ok(m, err)
	for _, f := range families {
		for _, metric := range f.GetMetric() {
			if f.GetName() == "bucketdb_mount_notify_missed_total" && metric.GetLabel()[0].GetValue() == reason {
				return metric.GetCounter().GetValue()
			}
		}
	}
	m.Fatal("no such metric")
	return 0
}

func TestNotifyReportsEachKindOfChange(t *testing.T) {
	for name, set := range map[string]func(*fs.Options){"default": nil, "without expiry": fs.WithoutExpiry,
		"without pruning": fs.Without(kernel.Prune), "without both": fs.Without(kernel.Prune | kernel.ExpireNames),
		"long TTL":    func(o *fs.Options) { o.CacheTTL = time.Hour },
		"no TTL":      func(o *fs.Options) { o.CacheTTL = -1 },
		"other owner": func(o *fs.Options) { o.Owner, o.AllowOther = new(uint32(1234)), true }} {
		t.Run(name, func(t *testing.T) {
			if name == "other owner" {
				need.Root(t)
			}
			m := mountNotified(t, set)
			w := inotify.Watch(t, m.dir)
			m.cluster.Calls()
			f := m.make(m.root, "f", object.TypeRegular)
			m.expect(w, "CREATE f")
			m.write(f, "text")
			m.expect(w, "MODIFY f", "CLOSE_WRITE f")
			m.chmod(f)
			m.expect(w, "ATTRIB f")
			m.rename(m.root, "f", m.root, "g")
			m.expect(w, "MOVED_FROM f", "MOVED_TO g")
			m.cluster.PutRaw(m.root, "g", []byte("replaced"))
			m.expect(w, "CREATE g", "MODIFY g", "CLOSE_WRITE g")
			d := m.make(m.root, "d", object.TypeDirectory)
			m.expect(w, "CREATE d/")
			w.Add(m.dir+"/d", "d/")
			m.rename(m.root, "g", d, "h")
			moved := []string{"MOVED_FROM g", "MOVED_TO d/h"}
			if d.Partition() != m.root.Partition() { // the file's ctime changes in an entry of its own
				moved = append(moved, "ATTRIB d/h")
			}
			m.expect(w, moved...)
			if text, err := os.ReadFile(m.dir + "/d/h"); string(text) != "replaced" {
				t.Fatalf("content: %q, %v", text, err)
			}
			m.remove(d, "h")
			m.expect(w, "DELETE d/h")
			m.make(m.root, "e", object.TypeDirectory)
			m.expect(w, "CREATE e/")
			ok(t, m.cluster.Rmdir(t.Context(), m.root, "e"))
			m.expect(w, "DELETE e/")

			// Only the other client has changed anything.
			calls := m.cluster.Calls()
			for _, read := range []string{"lookup", "getattr", "readdir", "open", "content", "read", "hold", "release", "accessed", "events"} {
				delete(calls, read)
			}
			if want := (map[string]int{"create": 3 + m.marks, "write": 1, "setattr": 1, "rename": 2, "unlink": 1, "rmdir": 1}); !maps.Equal(calls, want) {
				t.Errorf("requests: %v, want %v", calls, want)
			}
			if n := m.missed("error") + m.missed("gap"); n != 0 {
				t.Errorf("%v changes were missed", n)
			}
		})
	}
}

func TestNotifyReportsOwnChangesOnce(t *testing.T) {
	m := mountNotified(t, nil)
	w := inotify.Watch(t, m.dir)
	// Each event overtakes the response to its request.
	m.cluster.SetAfter(func(context.Context, string) error {
		within(time.Second, m.cluster.Heard)
		return nil
	})
	f := m.dir + "/f"
	for _, step := range []struct {
		do   func() error
		want []string
	}{
		{func() error { return os.WriteFile(f, []byte("text"), 0o644) }, []string{"CREATE f", "MODIFY f", "CLOSE_WRITE f"}},
		{func() error { return os.Chmod(f, 0o600) }, []string{"ATTRIB f"}},
		{func() error { return os.Truncate(f, 1) }, []string{"MODIFY f"}},
		{func() error { return unix.Setxattr(f, "user.a", []byte("b"), 0) }, []string{"ATTRIB f"}},
		{func() error { return os.Link(f, f+"2") }, []string{"CREATE f2"}},
		{func() error { return os.Rename(f, f+"3") }, []string{"MOVED_FROM f", "MOVED_TO f3"}},
		{func() error { return os.Mkdir(f, 0o755) }, []string{"CREATE f/"}},
		{func() error { return unix.Rmdir(f) }, []string{"DELETE f/"}},
	} {
		ok(t, step.do())
		got := w.Pending() // now, or the kernel would merge a repeat with them
		if again := m.heard(w); !slices.Equal(got, step.want) || len(again) > 0 {
			t.Fatalf("events: %q and then %q, want %q", got, again, step.want)
		}
	}
}

func TestNotifyFindsFilesThatWereNeverLookedUp(t *testing.T) {
	cluster := newCluster(t)
	m := &notified{T: t, cluster: cluster, root: root(t, cluster)}
	inbox := m.make(m.make(m.root, "a", object.TypeDirectory), "inbox", object.TypeDirectory)
	f := m.make(inbox, "f", object.TypeRegular)
	m.dir, m.server = mountOn(t, cluster, func(o *fs.Options) { o.Notify = true })
	w := inotify.Watch(t, m.dir)
	w.Add(m.dir+"/a/inbox", "inbox/")
	if fs.Prunes(m.server) { // a watch keeps neither the directory's name nor its parent
		eventually(t, "the kernel forgets the parent", func() bool { fs.EvictAll(m.server); return fs.Inodes(m.server) == 2 })
	}
	m.write(f, "text")
	m.expect(w, "MODIFY inbox/f", "CLOSE_WRITE inbox/f")
}

func TestNotifyFollowsARenamedDirectory(t *testing.T) {
	m := mountNotified(t, nil)
	w := inotify.Watch(t, m.dir)
	d := m.make(m.root, "d", object.TypeDirectory)
	m.heard(w)
	w.Add(m.dir+"/d", "watched/")
	m.late(func() {
		m.make(d, "f", object.TypeRegular)
		m.rename(m.root, "d", m.root, "e")
	})
	w.Until("CREATE watched/f")
}

// A watcher of a file hears that it is deleted, but not when it has only lost one name.
func TestNotifyTakesNoLinkFromALiveFile(t *testing.T) {
	m := mountNotified(t, func(o *fs.Options) { o.CacheTTL = time.Hour })
	w := inotify.Watch(t, m.dir)
	f, unseen := m.make(m.root, "f", object.TypeRegular), m.make(m.root, "unseen", object.TypeDirectory)
	m.heard(w)
	file := inotify.Watch(t, m.dir+"/f")
	m.rename(m.root, "f", unseen, "f")
	m.expect(w, "DELETE f")
	var st unix.Stat_t
	if ok(t, unix.Stat(m.dir+"/unseen/f", &st)); st.Nlink != 1 {
		t.Errorf("it has %d links", st.Nlink)
	}
	m.write(f, "text")
	if got := file.Until("CLOSE_WRITE "); !slices.Equal(got, []string{"MODIFY "}) {
		t.Errorf("events of the file: %q", got)
	}
}

func TestNotifyKeepsMountsAndTheirFiles(t *testing.T) {
	need.Root(t)
	m := mountNotified(t, nil)
	w := inotify.Watch(t, m.dir)
	var d object.InodeID
	m.late(func() {
		d = m.make(m.root, "d", object.TypeDirectory)
		m.make(d, "f", object.TypeRegular)
		ok(t, unix.Mount("tmpfs", m.dir+"/d", "tmpfs", 0, ""))
		t.Cleanup(func() { _ = unix.Unmount(m.dir+"/d", unix.MNT_DETACH) })
		ok(t, os.WriteFile(m.dir+"/d/f", nil, 0o644))
		m.remove(d, "f")
	})
	m.heard(w)
	if _, err := os.Stat(m.dir + "/d/f"); err != nil {
		t.Fatalf("the file on the mount below: %v", err)
	}
}

// The mount point leads to another mount of the same bucket, where a replay would be a real change.
func TestNotifyNeverCallsAnotherMount(t *testing.T) {
	need.Root(t)
	m := mountNotified(t, nil)
	other, _ := mountOn(t, m.cluster, nil)
	ok(t, unix.Mount(other, m.dir, "", unix.MS_BIND, ""))
	defer func() { ok(t, unix.Unmount(m.dir, 0)) }()
	m.late(func() {
		m.make(m.root, "f", object.TypeRegular)
		m.remove(m.root, "f")
		m.make(m.root, "f", object.TypeRegular)
		m.cluster.Calls()
	})
	eventually(t, "the three changes fail", func() bool { return m.missed("error") == 3 })
	if calls := m.cluster.Calls(); calls["unlink"]+calls["create"] > 0 {
		t.Errorf("requests: %v", calls)
	}
}

func TestNotifyReportsANameThatWasLookedUpFirst(t *testing.T) {
	m := mountNotified(t, nil)
	w := inotify.Watch(t, m.dir)
	m.late(func() {
		m.cluster.PutRaw(m.root, "open", []byte("text"))
		f, err := os.Open(m.dir + "/open")
		ok(t, err)
		t.Cleanup(func() { f.Close() })
	})
	m.expect(w, "MODIFY open", "CLOSE_WRITE open")
	if !fs.Prunes(m.server) {
		return
	}
	// The kernel has only a moment to forget an inode, so a busy machine may need several attempts.
	eventually(t, "an unused name is reported as created", func() bool {
		name := fmt.Sprint("seen", m.marks)
		m.late(func() {
			m.make(m.root, name, object.TypeRegular)
			ok(t, unix.Access(m.dir+"/"+name, unix.F_OK))
		})
		return slices.Equal(m.heard(w), []string{"CREATE " + name})
	})
}

func TestNotifyKeepsLocalLocks(t *testing.T) {
	m := mountNotified(t, func(o *fs.Options) { o.LocalLocks = true })
	w := inotify.Watch(t, m.dir)
	ino := m.make(m.root, "f", object.TypeRegular)
	m.heard(w)
	f, err := os.OpenFile(m.dir+"/f", os.O_RDWR, 0)
	ok(t, err)
	defer f.Close()
	ok(t, unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	m.write(ino, "text")
	m.expect(w, "MODIFY f", "CLOSE_WRITE f")
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	if ok(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock)); lock.Type != unix.F_WRLCK {
		t.Error("the replay has released this process's lock")
	}
}

func TestNotifyReportsLostEvents(t *testing.T) {
	need.Long(t)
	m := mountNotified(t, nil)
	w := inotify.Watch(t, m.dir)
	m.cluster.BreakEvents()
	if w.Until("ATTRIB /"); m.missed("gap") != 1 {
		t.Errorf("%v gaps are counted", m.missed("gap"))
	}
	resume := fs.PauseReplay(m.server)
	for i := 0; m.missed("overflow") == 0; i++ {
		if i > 100 {
			t.Fatal("the queue has no limit")
		}
		m.cluster.Fill(m.root, fmt.Sprint(i)+"-%d", 1000)
		eventually(t, "the events arrive", m.cluster.Heard)
	}
	resume()
	w.Until("ATTRIB /")
}

func TestNotifyReportsWritesThatItCannotName(t *testing.T) {
	cluster := newCluster(t)
	m := &notified{T: t, cluster: cluster, root: root(t, cluster)}
	cluster.Fill(m.root, "%04d", 2100) // the index takes 2,048
	last := cluster.PutRaw(m.root, "last", nil)
	m.dir, m.server = mountOn(t, cluster, func(o *fs.Options) { o.Notify, o.MemoryBytes = true, 16<<20 })
	w := inotify.Watch(t, m.dir)
	m.write(last, "text")
	if w.Until("ATTRIB /"); m.missed("unnamed") == 0 {
		t.Error("the missed write is not counted")
	}
}

func TestNotifyReportsRemovalsInARemovedTree(t *testing.T) {
	cluster := newCluster(t)
	m := &notified{T: t, cluster: cluster, root: root(t, cluster)}
	a := m.make(m.root, "a", object.TypeDirectory)
	b := m.make(a, "b", object.TypeDirectory)
	m.make(b, "f", object.TypeRegular)
	m.dir, m.server = mountOn(t, cluster, func(o *fs.Options) { o.Notify = true })
	w := inotify.Watch(t, m.dir)
	w.Add(m.dir+"/a", "a/")
	w.Add(m.dir+"/a/b", "b/")
	m.late(func() {
		m.remove(b, "f")
		ok(t, errors.Join(cluster.Rmdir(t.Context(), a, "b"), cluster.Rmdir(t.Context(), m.root, "a")))
	})
	if w.Until("ATTRIB /"); m.missed("removed") == 0 {
		t.Error("the missed removals are not counted")
	}
}

func TestUnmountEndsAReplayThatWaitsForTheCluster(t *testing.T) {
	m := mountNotified(t, func(o *fs.Options) { o.OpTimeout = fs.Forever })
	var waiting atomic.Bool
	m.cluster.SetBefore(func(ctx context.Context, op string) error {
		if op == "lookup" {
			waiting.Store(true)
			<-ctx.Done()
		}
		return nil
	})
	m.make(m.root, "f", object.TypeRegular)
	eventually(t, "the replay waits", waiting.Load)
	ok(t, m.server.Unmount())
}

func TestNotifyRefusesAReadOnlyMount(t *testing.T) {
	_, err := fs.Mount(t.Context(), fs.Options{Backend: newCluster(t), Bucket: "box", Dir: t.TempDir(), Notify: true, ReadOnly: true})
	if !object.IsKind(err, object.KindInvalid) {
		t.Fatal(err)
	}
}

// Local programs and another client change the same names. No program sees a reply that was meant
// for the replay, and the kernel's caches end up right.
func TestNotifyUnderConflictingChanges(t *testing.T) {
	need.Long(t)
	m := mountNotified(t, nil)
	w, ctx := inotify.Watch(t, m.dir), t.Context()
	names := []string{"a", "b", "c", "d"}
	pick := func() string { return names[rand.IntN(len(names))] }
	var wg sync.WaitGroup
	var done atomic.Bool
	for range 2 {
		wg.Go(func() {
			for !done.Load() {
				var err error
				switch path := m.dir + "/" + pick(); rand.IntN(6) {
				case 0:
					err = unix.Mknod(path, unix.S_IFREG|0o644, 0)
				case 1:
					err = unix.Unlink(path)
				case 2:
					err = unix.Rename(path, m.dir+"/"+pick())
				default:
					var st unix.Stat_t
					if err = unix.Lstat(path, &st); err == nil && st.Ino >= 1<<63 {
						t.Errorf("%s is a placeholder", path)
					}
				}
				if err != nil && !slices.Contains([]error{unix.ENOENT, unix.EEXIST, unix.ESTALE}, err) {
					t.Errorf("a local call: %v", err)
				}
			}
		})
	}
	for range tries(need.Size(60, 600)) {
		for range 8 {
			switch rand.IntN(3) {
			case 0:
				m.cluster.PutRaw(m.root, pick(), []byte(pick()))
			case 1:
				_, _ = m.cluster.Remove(ctx, m.root, pick()) // it may be missing
			case 2:
				_ = m.cluster.Rename(ctx, m.root, pick(), m.root, pick(), api.RenameFlags{})
			}
		}
		// A name that only the other client changes exists for certain.
		m.cluster.PutRaw(m.root, "stable", nil)
		var st unix.Stat_t
		if err := unix.Lstat(m.dir+"/stable", &st); errors.Is(err, unix.ENOENT) {
			t.Error("an existing name is missing")
		}
		m.heard(w)
	}
	done.Store(true)
	wg.Wait()
	m.heard(w)
	for _, name := range names {
		eventually(t, "the kernel agrees on "+name, func() bool {
			var st unix.Stat_t
			n, _ := m.cluster.Lookup(ctx, m.root, name)
			if err := unix.Lstat(m.dir+"/"+name, &st); n == nil || err != nil {
				return n == nil && err == unix.ENOENT
			}
			return st.Ino == uint64(n.ID) && st.Size == n.Size && st.Nlink == 1 && st.Mtim.Nano() == n.Mtime
		})
	}
}
