package fs_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/internal/testkit/fstest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const piece = 4 << 20

func slowWriteback(o *fs.Options) { o.WritebackDelay, o.OverwriteDelay = time.Hour, 30*time.Minute }

func slowWithExpiredTokens(o *fs.Options) {
	slowWriteback(o)
	fs.WithExpiredTokens(o)
}

// appendElsewhere appends as another mount does.
func appendElsewhere(t testing.TB, cluster nodeClient, ino object.InodeID, s string) {
	ctx := context.WithValue(context.Background(), elsewhere{}, true)
	if _, _, err := cluster.Write(ctx, ino, 0, strings.NewReader(s), api.WriteOptions{Append: true}); err != nil {
		t.Error(err)
	}
}

// between runs do before each request op of the mount but the first.
func between(cluster nodeClient, op string, do func()) {
	var n atomic.Int64
	cluster.SetBefore(func(ctx context.Context, o string) error {
		if o == op && ctx.Value(elsewhere{}) == nil && n.Add(1) > 1 {
			do()
		}
		return nil
	})
}

// openLog opens the bucket's file "log" of content, for writing unless flags say otherwise.
func openLog(t testing.TB, dir string, cluster nodeClient, content []byte, flags int) (*os.File, object.InodeID) {
	t.Helper()
	if flags&os.O_RDWR == 0 {
		flags |= os.O_WRONLY
	}
	ino := cluster.PutRaw(root(t, cluster), "log", content)
	f, err := os.OpenFile(filepath.Join(dir, "log"), flags, 0)
	ok(t, err)
	t.Cleanup(func() { f.Close() })
	return f, ino
}

func line(t testing.TB, f *os.File, s string) {
	t.Helper()
	_, err := f.WriteString(s)
	ok(t, err)
}

// One appending write(2) arrives in one piece, wherever the file ends.
func TestAppendIsNotTorn(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	f, ino := openLog(t, dir, cluster, bytes.Repeat([]byte("."), piece-2), os.O_APPEND)
	line(t, f, "line\n")
	between(cluster, "write", func() { appendElsewhere(t, cluster, ino, "other\n") })
	ok(t, f.Sync())
	if got := content(t, cluster, "log")[piece-2:]; !strings.Contains(got, "line\n") {
		t.Fatalf("%q", got)
	}
}

// Appends that exceed one request are split between writes, not at page boundaries.
func TestLargeAppendsSplitBetweenWrites(t *testing.T) {
	for name, mode := range map[string]int{"write only": os.O_WRONLY, "read and write": os.O_RDWR} {
		t.Run(name, func(t *testing.T) {
			dir, cluster, s := mount(t, slowWriteback)
			maySplit := mode == os.O_RDWR && !fs.MapsDirect(s) // as the manual says under Kernels
			f, ino := openLog(t, dir, cluster, nil, os.O_APPEND|mode)
			between(cluster, "write", func() { appendElsewhere(t, cluster, ino, "|") })
			const size, count = 1_000_003, 9
			for i := range count {
				ok(t, writev(f, bytes.Repeat([]byte{byte('a' + i)}, size)))
			}
			ok(t, f.Sync())
			got := content(t, cluster, "log")
			if !strings.Contains(got, "|") {
				t.Error("the test had no other's append come between")
			}
			if maySplit {
				got = strings.ReplaceAll(got, "|", "")
			}
			for i := range count {
				c := string(rune('a' + i))
				if n := strings.LastIndex(got, c) + 1 - strings.Index(got, c); n != size {
					t.Errorf("write %d of %d bytes lies in %d", i, size, n)
				}
			}
		})
	}
}

// writev writes p from two buffers in one call.
func writev(f *os.File, p []byte) error {
	n, err := unix.Writev(int(f.Fd()), [][]byte{p[:7], p[7:]})
	if err == nil && n != len(p) {
		return io.ErrShortWrite
	}
	return err
}

// A reader that uses the page cache sees direct appends.
func TestReaderSeesAppends(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.CacheTTL = time.Hour })
	f, _ := openLog(t, dir, cluster, []byte("0123456789"), os.O_APPEND)
	r, err := os.Open(filepath.Join(dir, "log"))
	ok(t, err)
	defer r.Close()
	want := "0123456789"
	for i := range 50 {
		got := make([]byte, 4096)
		if n, err := r.ReadAt(got, 0); err != io.EOF || string(got[:n]) != want {
			t.Fatalf("round %d: %q, %v, want %q", i, got[:n], err, want)
		}
		s := fmt.Sprintf("line %d\n", i)
		line(t, f, s)
		want += s
	}
}

// A file that is open for appending can be mapped, and both kinds of write survive.
func TestMappingCoexistsWithAppends(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	cluster.PutRaw(root(t, cluster), "log", []byte("0123456789"))
	fstest.MapAppended(t, filepath.Join(dir, "log"))
	if got := content(t, cluster, "log"); got != "012M456789mine\n" {
		t.Fatalf("%q", got)
	}
}

// positional are changes that need to know where the bytes are that were
// appended before them, and what the file holds after "0123456789", another
// mount's "other\n", our "mine\n", and then each of them.
var positional = map[string]struct {
	change func(dir string, f *os.File) error
	want   string
}{
	"pwrite": {func(dir string, _ *os.File) error {
		g, err := os.OpenFile(filepath.Join(dir, "log"), os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = g.WriteAt([]byte("M"), 14)
		return errors.Join(err, g.Close())
	}, "0123456789otheM\nmine\n"},
	"extend": {func(_ string, f *os.File) error { return f.Truncate(23) }, "0123456789other\nmine\n\x00\x00"},
	"cut":    {func(_ string, f *os.File) error { return f.Truncate(18) }, "0123456789other\nmi"},
	"empty":  {func(_ string, f *os.File) error { return f.Truncate(0) }, ""},
}

// Unsent appends neither overwrite a remote append nor are overwritten.
func TestPositionalChangeFlushesAppendsFirst(t *testing.T) {
	for name, c := range positional {
		t.Run(name, func(t *testing.T) {
			dir, cluster, _ := mount(t, slowWriteback)
			f, ino := openLog(t, dir, cluster, []byte("0123456789"), os.O_APPEND)
			line(t, f, "mine\n")
			appendElsewhere(t, cluster, ino, "other\n")
			ok(t, c.change(dir, f))
			ok(t, f.Sync())
			if got := content(t, cluster, "log"); got != c.want {
				t.Fatalf("%q, want %q", got, c.want)
			}
		})
	}
}

// A positional change waits for an append in flight, and fails if that may be lost.
func TestPositionalChangeWaitsForAppendInFlight(t *testing.T) {
	for kind, want := range map[object.Kind]string{object.KindNoSpace: positional["pwrite"].want, object.KindUnavailable: "0123456789other\n"} {
		t.Run(kind.String(), func(t *testing.T) {
			dir, cluster, s := mount(t, slowWithExpiredTokens)
			f, ino := openLog(t, dir, cluster, []byte("0123456789"), os.O_APPEND)
			g, err := os.OpenFile(filepath.Join(dir, "log"), os.O_WRONLY, 0)
			ok(t, err)
			defer g.Close()
			line(t, f, "mine\n")
			asked, answer := make(chan struct{}), make(chan struct{})
			cluster.SetBefore(func(ctx context.Context, op string) error {
				if op != "write" || ctx.Value(elsewhere{}) != nil {
					return nil
				}
				cluster.SetBefore(nil)
				close(asked)
				<-answer
				return &object.Error{Kind: kind}
			})
			synced, changed := make(chan error, 1), make(chan error, 1)
			go func() { synced <- s.Sync(context.Background()) }()
			<-asked
			appendElsewhere(t, cluster, ino, "other\n")
			go func() { _, err := g.WriteAt([]byte("M"), 14); changed <- err }()
			eventually(t, "the write waits for what is appended before it", func() bool { return fs.Draining(s) == 1 })
			close(answer)
			// The waiting write may have given the append up before Sync reads the outcome.
			if err := <-synced; !object.IsKind(err, kind) && (kind != object.KindUnavailable || !object.IsKind(err, object.KindIncomplete)) {
				t.Fatalf("Sync: %v", err)
			}
			if err := <-changed; kind == object.KindNoSpace {
				ok(t, err)
				ok(t, g.Sync())
			} else if !errors.Is(err, syscall.EIO) {
				t.Fatalf("the write after a lost append: %v", err)
			} else if err := f.Sync(); !errors.Is(err, syscall.EIO) {
				t.Fatalf("fsync of the lost append: %v", err)
			}
			if got := content(t, cluster, "log"); got != want {
				t.Fatalf("%q, want %q", got, want)
			}
		})
	}
}

// A change fails if the appends before it cannot be sent. They are retried, or reported by fsync if
// they may be lost.
func TestPositionalChangeFailsWithTheAppend(t *testing.T) {
	for kind, errno := range map[object.Kind]syscall.Errno{object.KindNoSpace: syscall.ENOSPC, object.KindUnavailable: syscall.EIO} {
		for name, change := range map[string]func(g *os.File) error{
			"pwrite": func(g *os.File) error { _, err := g.WriteAt([]byte("M"), 14); return err },
			"extend": func(g *os.File) error { return g.Truncate(23) },
		} {
			t.Run(name+" "+kind.String(), func(t *testing.T) {
				dir, cluster, s := mount(t, slowWithExpiredTokens)
				f, _ := openLog(t, dir, cluster, []byte("0123456789"), os.O_APPEND)
				// An open may stat the file, and that sends what it has.
				g, err := os.OpenFile(filepath.Join(dir, "log"), os.O_WRONLY, 0)
				ok(t, err)
				defer g.Close()
				line(t, f, "mine\n")
				cluster.SetBefore(failingAmidChanges(t, cluster, kind))
				if err := change(g); !errors.Is(err, errno) {
					t.Fatalf("%v, want %v", err, errno)
				}
				cluster.SetBefore(nil)
				want, err := "0123456789", f.Sync()
				if kind == object.KindNoSpace {
					ok(t, err)
					want += "mine\n"
				} else if !errors.Is(err, syscall.EIO) {
					t.Fatalf("fsync: %v, and the appended bytes are lost", err)
				}
				if got := content(t, cluster, "log"); got != want {
					t.Fatalf("%q, want %q", got, want)
				}
				_ = s.Sync(t.Context())
			})
		}
	}
}

// Truncating to zero sends no data, so it works on a full disk.
func TestTruncateToZeroDropsAppends(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	f, _ := openLog(t, dir, cluster, []byte("0123456789"), os.O_APPEND)
	line(t, f, "mine\n")
	cluster.SetBefore(failing("write", object.KindNoSpace))
	ok(t, f.Truncate(0))
	ok(t, f.Sync())
	cluster.SetBefore(nil)
	line(t, f, "after\n")
	ok(t, f.Sync())
	if got := content(t, cluster, "log"); got != "after\n" {
		t.Fatalf("%q", got)
	}
}

func TestAppendAfterTruncateKeepsRemoteAppends(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	f, ino := openLog(t, dir, cluster, []byte("old"), os.O_APPEND|os.O_TRUNC)
	var once sync.Once
	cluster.SetBefore(func(ctx context.Context, op string) error {
		if op == "write" && ctx.Value(elsewhere{}) == nil {
			once.Do(func() { appendElsewhere(t, cluster, ino, "other\n") })
		}
		return nil
	})
	big := strings.Repeat("m", 1<<20-1)
	for range 5 {
		line(t, f, big)
	}
	ok(t, f.Sync())
	if got, want := content(t, cluster, "log"), "other\n"+strings.Repeat(big, 5); got != want {
		t.Fatalf("%.20q… (%d bytes), want %.20q… (%d)", got, len(got), want, len(want))
	}
}

// A truncation and an extension apply before later appends.
func TestAppendFollowsExtension(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	f, _ := openLog(t, dir, cluster, []byte("0123456789"), os.O_APPEND)
	ok(t, f.Truncate(2))
	ok(t, f.Truncate(5))
	line(t, f, "mine\n")
	ok(t, f.Sync())
	if got := content(t, cluster, "log"); got != "01\x00\x00\x00mine\n" {
		t.Fatalf("%q", got)
	}
}

// A truncation is not repeated after a later request fails, so remote writes survive.
func TestTruncationIsNotRepeated(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	f, ino := openLog(t, dir, cluster, []byte("0123456789"), 0)
	ok(t, f.Truncate(2))
	ok(t, f.Truncate(30))
	_, err := f.WriteAt([]byte("AB"), 4)
	ok(t, err)
	_, err = f.WriteAt([]byte("CD"), 8)
	ok(t, err)
	cluster.SetBefore(failing("write", object.KindNoSpace))
	if err := f.Sync(); !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	cluster.SetBefore(nil)
	ctx := context.WithValue(t.Context(), elsewhere{}, true)
	if _, _, err := cluster.Write(ctx, ino, 12, strings.NewReader("other"), api.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	ok(t, f.Sync())
	if got, want := content(t, cluster, "log"), "01\x00\x00AB\x00\x00CD\x00\x00other"+strings.Repeat("\x00", 13); got != want {
		t.Fatalf("%q", got)
	}
}

// Two mounts append while one writes past the end. Each line appears once, whole, and no writer
// starves.
func TestAppendersAndPositionalWriterMakeProgress(t *testing.T) {
	cluster := newCluster(t)
	d1, _ := mountOn(t, cluster, nil)
	d2, _ := mountOn(t, cluster, nil)
	g, _ := openLog(t, d1, cluster, nil, 0)
	const rounds = 60
	var wg sync.WaitGroup
	for i, d := range []string{d1, d1, d2} {
		f, err := os.OpenFile(filepath.Join(d, "log"), os.O_WRONLY|os.O_APPEND, 0)
		ok(t, err)
		wg.Go(func() {
			defer f.Close()
			for r := range rounds {
				if _, err := fmt.Fprintf(f, "<%d %d>\n", i, r); err != nil {
					t.Error(err)
				}
				if r%20 == 19 {
					if err := f.Sync(); err != nil {
						t.Error(err)
					}
				}
			}
		})
	}
	for k := range 6 {
		_, err := g.WriteAt([]byte("#"), int64(k+1)<<16)
		ok(t, err)
	}
	wg.Wait()
	ok(t, g.Sync())
	seen := map[string]int{}
	for _, l := range regexp.MustCompile(`<\d \d+>\n`).FindAllString(content(t, cluster, "log"), -1) {
		seen[l]++
	}
	for i := range 3 {
		for r := range rounds {
			if l := fmt.Sprintf("<%d %d>\n", i, r); seen[l] != 1 {
				t.Errorf("%q is there %d times", l, seen[l])
			}
		}
	}
}

func TestUnreportedLossReachesLaterOpen(t *testing.T) {
	dir, cluster, s := mount(t, slowWithExpiredTokens)
	f, ino := openLog(t, dir, cluster, []byte("0123456789"), os.O_APPEND)
	line(t, f, "mine\n")
	cluster.SetBefore(failingAmidChanges(t, cluster, object.KindUnavailable))
	fs.Flush(s, ino) // as a stat does, which tells nobody
	cluster.SetBefore(nil)
	// The file stays reverted after the first report.
	for i, want := range []error{syscall.EIO, syscall.EIO} {
		g, err := os.OpenFile(filepath.Join(dir, "log"), os.O_WRONLY, 0)
		ok(t, err)
		if err := g.Sync(); !errors.Is(err, want) {
			t.Errorf("open %d: fsync: %v, want %v", i, err, want)
		}
		ok(t, g.Close())
	}
	if err := f.Sync(); !errors.Is(err, syscall.EIO) {
		t.Errorf("who appended: fsync: %v", err)
	}
}

// The cluster may have forgotten the append's token, but the file's version shows that it has not happened.
func TestOldAppendIsRepeatedIfTheFileIsUnchanged(t *testing.T) {
	dir, cluster, s := mount(t, slowWithExpiredTokens)
	f, ino := openLog(t, dir, cluster, []byte("0123456789"), os.O_APPEND)
	line(t, f, "mine\n")
	cluster.SetBefore(failing("write", object.KindUnavailable))
	fs.Flush(s, ino)
	cluster.SetBefore(nil)
	ok(t, f.Sync())
	if got := content(t, cluster, "log"); got != "0123456789mine\n" {
		t.Fatalf("%q", got)
	}
}
