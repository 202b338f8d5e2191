package fs_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func writeAt(t *testing.T, f *os.File, off int64, text string) {
	t.Helper()
	_, err := f.WriteAt([]byte(text), off)
	ok(t, err)
}

func TestDraftPreservesRemoteWrites(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	f, ino := openLog(t, dir, cluster, []byte("0123456789"), 0)
	writeAt(t, f, 1, "a")
	writeAt(t, f, 8, "b")
	fs.Spill(s)
	_, _, err := cluster.Write(t.Context(), ino, 4, strings.NewReader("X"), api.WriteOptions{})
	ok(t, err)
	appendElsewhere(t, cluster, ino, "Y")
	ok(t, f.Close())
	if got := content(t, cluster, "log"); got != "0a23X567b9Y" {
		t.Fatalf("%q", got)
	}
}

// A draft whose Publish response is lost is published once, and stays readable meanwhile. If the
// request is lost, the other client writes before the cut, since it would otherwise make the draft conflict.
func TestIndeterminatePublishHappensOnce(t *testing.T) {
	for made, want := range map[bool]string{true: "0M23other", false: "0M2X"} {
		dir, cluster, s := mount(t, slowWriteback)
		f, ino := openLog(t, dir, cluster, []byte("0123456789"), 0)
		ok(t, f.Truncate(4))
		writeAt(t, f, 1, "M")
		fs.Spill(s)
		lose := map[bool]func(func(context.Context, string) error){true: cluster.SetAfter, false: cluster.SetBefore}[made]
		lose(loseResponses("publish", 1))
		if err := s.Sync(t.Context()); !object.IsKind(err, object.KindUnavailable) {
			t.Fatalf("Sync: %v", err)
		}
		lose(nil)
		if made {
			appendElsewhere(t, cluster, ino, "other")
		} else {
			_, _, err := cluster.Write(t.Context(), ino, 3, strings.NewReader("X"), api.WriteOptions{})
			ok(t, err)
		}
		if got, err := os.ReadFile(filepath.Join(dir, "log")); err != nil || !bytes.HasPrefix(got, []byte("0M2")) {
			t.Errorf("meanwhile: %q, %v", got, err)
		}
		ok(t, f.Close())
		if got := content(t, cluster, "log"); got != want || cluster.Tokens() != 0 {
			t.Errorf("%q, want %q; %d tokens", got, want, cluster.Tokens())
		}
	}
}

func TestFlushBypassesDraftWithoutSpace(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	f, _ := openLog(t, dir, cluster, []byte("0123456789"), os.O_TRUNC)
	line(t, f, "one ")
	fs.Spill(s)
	var freed atomic.Bool
	cluster.SetBefore(func(ctx context.Context, op string) error {
		if freed.CompareAndSwap(false, op == "publish"); freed.Load() {
			return nil
		}
		return failing("write", object.KindQuota)(ctx, op)
	})
	line(t, f, "two")
	ok(t, f.Close())
	if got := content(t, cluster, "log"); got != "one two" {
		t.Fatalf("%q", got)
	}
}

func TestOverwriteIsFlushedAfterDelay(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.WritebackDelay, o.OverwriteDelay = time.Hour, 20*time.Millisecond })
	f, _ := openLog(t, dir, cluster, []byte("0123456789"), 0)
	writeAt(t, f, 0, "new")
	eventually(t, "it shows", func() bool { return content(t, cluster, "log") == "new3456789" })
}

// A flush of many extents stops starting requests after the first failure.
func TestFlushEndsAtItsFirstError(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	f, _ := openLog(t, dir, cluster, nil, 0)
	for i := range int64(200) {
		writeAt(t, f, 2*i, "x")
	}
	cluster.SetBefore(loseResponses("write", 1))
	cluster.Calls()
	if err, tried := f.Sync(), cluster.Calls()["write"]; err == nil || tried > 16 {
		t.Errorf("%v after %d writes", err, tried)
	}
	cluster.SetBefore(nil)
}

// A writer that waits for memory resumes when the cluster recovers, not after the flush delay.
func TestBlockedWriterResumesAfterRecovery(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { slowWriteback(o); o.MemoryBytes = 16 << 20 })
	f, _ := openLog(t, dir, cluster, []byte("old"), os.O_TRUNC)
	var tries atomic.Int32
	cluster.SetBefore(func(ctx context.Context, op string) error {
		if op == "draft" && tries.Add(1) <= 2 {
			return failing(op, object.KindOverload)(ctx, op)
		}
		return nil
	})
	_, err := f.Write(make([]byte, 12<<20))
	if got := content(t, cluster, "log"); err != nil || got != "old" {
		t.Errorf("%v; the file shows %d bytes", err, len(got))
	}
}

func TestLostDraftFailsWriterAndKeepsFile(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	f, _ := openLog(t, dir, cluster, []byte("old"), os.O_TRUNC)
	line(t, f, "one ")
	fs.Spill(s)
	cluster.SetBefore(failing("publish", object.KindStale))
	lost := f.Sync()
	if _, err := f.WriteString("two"); lost == nil || err == nil || content(t, cluster, "log") != "old" {
		t.Errorf("fsync says %v, the next write %v", lost, err)
	}
	ok(t, os.WriteFile(dir+"/log", []byte("new"), 0o600))
}

func TestFlushWaitsForReclaimedSpace(t *testing.T) {
	dir, cluster, s := mount(t, slowWriteback)
	f, _ := openLog(t, dir, cluster, []byte("old"), os.O_TRUNC)
	line(t, f, "one ")
	fs.Spill(s)
	var tries atomic.Int32
	cluster.SetBefore(func(ctx context.Context, op string) error {
		if op == "write" && tries.Add(1) <= 2 {
			return failing(op, object.KindNoSpace)(ctx, op)
		}
		return nil
	})
	line(t, f, "two")
	ok(t, f.Sync())
}

// With no space the file stays unchanged and no draft remains. A log can be rotated, but cannot
// replace another file.
func TestFullQuotaAllowsOnlyRenameToNewName(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	ok(t, os.WriteFile(dir+"/good", nil, 0o600))
	f, ino := openLog(t, dir, cluster, []byte("old"), 0)
	before, err := cluster.GetAttr(t.Context(), ino)
	ok(t, err)
	writeAt(t, f, 0, "a")
	writeAt(t, f, 2, "b")
	var drafted atomic.Bool
	cluster.SetBefore(func(ctx context.Context, op string) error {
		drafted.CompareAndSwap(false, cluster.Drafts() > 0)
		return failing("write", object.KindQuota)(ctx, op)
	})
	defer cluster.SetBefore(nil)
	if err := os.Rename(dir+"/log", dir+"/good"); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("a rename over another file: %v", err)
	}
	ok(t, os.Rename(dir+"/log", dir+"/log.1"))
	if after, err := cluster.GetAttr(t.Context(), ino); err != nil || after.Version != before.Version {
		t.Errorf("%+v, %v", after, err)
	}
	if left := cluster.Drafts(); left > 0 || !drafted.Load() {
		t.Errorf("%d drafts remain; one was seen: %v", left, drafted.Load())
	}
}
