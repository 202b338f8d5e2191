package fs_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// loseResponses fails the mount's op with an unknown outcome, from its nth call on.
func loseResponses(op string, nth int64) func(context.Context, string) error {
	var n atomic.Int64
	return func(ctx context.Context, o string) error {
		if o == op && ctx.Value(elsewhere{}) == nil && n.Add(1) >= nth {
			return &object.Error{Kind: object.KindUnavailable, Err: errors.New("the answer is lost")}
		}
		return nil
	}
}

// truncations are all the ways in which a flush sets the size: which request of
// its does, and what the file "0123456789" holds after it, and after another mount's
// "other" that came behind the truncation.
var truncations = map[string]struct {
	change      func(t *testing.T, f *os.File)
	flags       int
	op          string
	nth         int64
	want, after string
}{
	"truncate": {change: func(t *testing.T, f *os.File) { ok(t, f.Truncate(4)) },
		op: "setattr", want: "0123", after: "0123other"},
	"extend": {change: func(t *testing.T, f *os.File) { ok(t, f.Truncate(12)) },
		op: "setattr", want: "0123456789\x00\x00", after: "0123456789\x00\x00other"},
	"chmod too": {change: func(t *testing.T, f *os.File) { ok(t, f.Truncate(4)); ok(t, f.Chmod(0o640)) },
		op: "setattr", want: "0123", after: "0123other"},
	"O_TRUNC": {change: func(t *testing.T, f *os.File) {}, flags: os.O_TRUNC,
		op: "setattr", want: "", after: "other"},
	"rewrite": {change: func(t *testing.T, f *os.File) { line(t, f, "mine\n") }, flags: os.O_TRUNC,
		op: "write", want: "mine\n", after: "mine\nother"},
	"rewrite by append": {change: func(t *testing.T, f *os.File) { line(t, f, "mine\n") }, flags: os.O_TRUNC | os.O_APPEND,
		op: "write", want: "mine\n", after: "mine\nother"},
	"truncate, write before": {change: func(t *testing.T, f *os.File) {
		ok(t, f.Truncate(4))
		_, err := f.WriteAt([]byte("M"), 1)
		ok(t, err)
	}, op: "setattr", want: "0M23", after: "0M23other"},
	"cut and extend": {change: func(t *testing.T, f *os.File) { ok(t, f.Truncate(2)); ok(t, f.Truncate(4)) },
		// The extension was not sent yet, and does not shorten the file.
		op: "setattr", want: "01\x00\x00", after: "01other"},
	"cut and extend, answered late": {change: func(t *testing.T, f *os.File) { ok(t, f.Truncate(2)); ok(t, f.Truncate(4)) },
		op: "setattr", nth: 2, want: "01\x00\x00", after: "01\x00\x00other"},
	"extend and append": {change: func(t *testing.T, f *os.File) { ok(t, f.Truncate(2)); ok(t, f.Truncate(4)); line(t, f, "mine\n") }, flags: os.O_APPEND,
		op: "setattr", want: "01\x00\x00mine\n", after: "01othermine\n"},
}

// A truncation whose response is lost is not repeated, so later remote appends survive.
func TestIndeterminateTruncationHappensOnce(t *testing.T) {
	for name, c := range truncations {
		for _, made := range []bool{true, false} {
			t.Run(map[bool]string{true: "made: ", false: "not made: "}[made]+name, func(t *testing.T) {
				dir, cluster, s := mount(t, slowWriteback)
				cluster.WithoutDrafts() // with them: TestIndeterminatePublishHappensOnce
				f, ino := openLog(t, dir, cluster, []byte("0123456789"), c.flags)
				c.change(t, f)
				if made {
					cluster.SetAfter(loseResponses(c.op, max(c.nth, 1)))
				} else {
					cluster.SetBefore(loseResponses(c.op, max(c.nth, 1)))
				}
				if err := s.Sync(t.Context()); !object.IsKind(err, object.KindUnavailable) {
					t.Fatalf("Sync: %v", err)
				}
				cluster.SetAfter(nil)
				cluster.SetBefore(nil)
				want := c.want
				if made {
					appendElsewhere(t, cluster, ino, "other")
					want = c.after
				}
				ok(t, f.Sync())
				ok(t, f.Close())
				if got := content(t, cluster, "log"); got != want {
					t.Fatalf("%q, want %q", got, want)
				}
				if n := cluster.Tokens(); n != 0 {
					t.Errorf("%d tokens are kept for good", n)
				}
			})
		}
	}
}

func TestChangesFollowIndeterminateTruncation(t *testing.T) {
	for name, c := range map[string]struct {
		change func(f *os.File) error
		want   string
	}{
		"nothing": {func(*os.File) error { return nil }, "mine\nother"},
		"write":   {func(f *os.File) error { _, err := f.WriteAt([]byte("M"), 0); return err }, "Mine\nother"},
		"empty":   {func(f *os.File) error { return f.Truncate(0) }, ""},
		"longer":  {func(f *os.File) error { return f.Truncate(7) }, "mine\not"},
		"again":   {func(f *os.File) error { _, err := f.Write([]byte("more\n")); return err }, "mine\nmore\n"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, cluster, s := mount(t, slowWriteback)
			f, ino := openLog(t, dir, cluster, []byte("0123456789"), os.O_TRUNC)
			line(t, f, "mine\n")
			cluster.SetAfter(loseResponses("write", 1))
			if err := s.Sync(t.Context()); err == nil {
				t.Fatal("no error")
			}
			appendElsewhere(t, cluster, ino, "other")
			cluster.SetAfter(nil)
			cluster.SetBefore(loseResponses("settle", 1)) // a first look fails too
			if err := s.Sync(t.Context()); !object.IsKind(err, object.KindUnavailable) {
				t.Fatalf("Sync: %v", err)
			}
			ok(t, c.change(f))
			cluster.SetBefore(nil)
			ok(t, f.Sync())
			if got := content(t, cluster, "log"); got != c.want {
				t.Fatalf("%q, want %q", got, c.want)
			}
		})
	}
}

func TestIndeterminateWriteAllowsEmptyingFullDisk(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	f, _ := openLog(t, dir, cluster, []byte("0123456789"), os.O_TRUNC)
	line(t, f, "mine\n")
	cluster.SetBefore(loseResponses("write", 1))
	if err := s.Sync(t.Context()); err == nil {
		t.Fatal("no error")
	}
	cluster.SetBefore(failing("write", object.KindNoSpace))
	if err := f.Sync(); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("fsync: %v", err)
	}
	ok(t, f.Truncate(0))
	ok(t, f.Sync())
	if got := content(t, cluster, "log"); got != "" {
		t.Fatalf("%q", got)
	}
}

func TestLastCloseResolvesIndeterminateTruncation(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	before, _ := fs.WriteMemory(s)
	f, _ := openLog(t, dir, cluster, []byte("0123456789"), os.O_TRUNC)
	line(t, f, "mine\n")
	cluster.SetAfter(loseResponses("write", 1))
	cluster.SetBefore(loseResponses("settle", 1))
	if err := f.Close(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("close: %v", err)
	}
	cluster.SetAfter(nil)
	cluster.SetBefore(nil)
	eventually(t, "nothing is kept", func() bool { used, _ := fs.WriteMemory(s); return used == before && cluster.Tokens() == 0 })
	if got, err := os.ReadFile(filepath.Join(dir, "log")); err != nil || string(got) != "mine\n" {
		t.Fatalf("%q, %v", got, err)
	}
}

// An append that was refused after an unanswered attempt may have happened.
func TestAppendRefusedAfterLostResponseIsNotRetried(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	f, _ := openLog(t, dir, cluster, []byte("0123456789"), os.O_APPEND)
	line(t, f, "mine\n")
	cluster.SetAfter(failing("write", object.KindNoSpace))
	if err := s.Sync(t.Context()); !object.IsKind(err, object.KindNoSpace) {
		t.Fatalf("Sync: %v", err)
	}
	cluster.SetAfter(nil)
	ok(t, f.Sync())
	ok(t, s.Sync(t.Context()))
	if got := content(t, cluster, "log"); got != "0123456789mine\n" {
		t.Fatalf("%q", got)
	}
}

// An append is stored once, whether its request or its response was lost.
func TestIndeterminateAppendIsResolved(t *testing.T) {
	for name, lose := range map[string]func(nodeClient, func(context.Context, string) error){
		"request": nodeClient.SetBefore, "response": nodeClient.SetAfter,
	} {
		t.Run(name, func(t *testing.T) {
			dir, cluster, s := mount(t, slowWriteback)
			f, ino := openLog(t, dir, cluster, []byte("old\n"), os.O_APPEND)
			line(t, f, "one\n")
			lose(cluster, failing("write", object.KindUnavailable))
			fs.Flush(s, ino)
			lose(cluster, nil)
			line(t, f, "two\n")
			ok(t, f.Sync())
			if got := content(t, cluster, "log"); got != "old\none\ntwo\n" || cluster.Tokens() != 0 {
				t.Errorf("the file has %q, and %d tokens remain", got, cluster.Tokens())
			}
		})
	}
}

// A failed If-Match is a definite outcome, so the rewrite is sent again without it.
func TestRewriteRetriesWithoutFailedCondition(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	name := filepath.Join(dir, "log")
	ok(t, os.WriteFile(name, []byte("0123456789"), 0o600)) // by this mount: it knows the version
	n, err := cluster.Lookup(t.Context(), root(t, cluster), "log")
	ok(t, err)
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	ok(t, err)
	ok(t, f.Truncate(0))
	line(t, f, "mine\n")
	var first atomic.Bool
	cluster.SetBefore(func(ctx context.Context, op string) error {
		if op == "write" && ctx.Value(elsewhere{}) == nil && first.CompareAndSwap(false, true) {
			appendElsewhere(t, cluster, n.ID, "other")
		}
		return nil
	})
	ok(t, f.Close())
	if got := content(t, cluster, "log"); got != "mine\n" || !first.Load() {
		t.Fatalf("%q", got)
	}
}
