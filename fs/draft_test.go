package fs_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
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

// A draft has what was written, and nothing else: what others write beside that stays.
func TestDraftLeavesWhatOthersWrote(t *testing.T) {
	dir, fake, s := mount(t, slowWriteback)
	f, ino := openLog(t, dir, fake, []byte("0123456789"), 0)
	writeAt(t, f, 1, "a")
	writeAt(t, f, 8, "b")
	fs.Spill(s)
	_, _, err := fake.Write(t.Context(), ino, 4, strings.NewReader("X"), api.WriteOptions{})
	ok(t, err)
	appendElsewhere(t, fake, ino, "Y")
	ok(t, f.Close())
	if got := content(t, fake, "log"); got != "0a23X567b9Y" {
		t.Fatalf("%q", got)
	}
}

// A draft whose answer is lost is published once, and can be read meanwhile.
func TestPublicationOfUnknownOutcome(t *testing.T) {
	for made, want := range map[bool]string{true: "0M23other", false: "0M23"} {
		dir, fake, s := mount(t, slowWriteback)
		f, ino := openLog(t, dir, fake, []byte("0123456789"), 0)
		ok(t, f.Truncate(4))
		writeAt(t, f, 1, "M")
		fs.Spill(s)
		lose := map[bool]func(func(context.Context, string) error){true: fake.SetAfter, false: fake.SetBefore}[made]
		lose(losing("publish", 1))
		if err := s.Sync(t.Context()); !object.IsKind(err, object.KindUnavailable) {
			t.Fatalf("Sync: %v", err)
		}
		lose(nil)
		appendElsewhere(t, fake, ino, "other")
		if got, err := os.ReadFile(filepath.Join(dir, "log")); err != nil || !bytes.HasPrefix(got, []byte("0M23")) {
			t.Errorf("meanwhile: %q, %v", got, err)
		}
		ok(t, f.Close())
		if got := content(t, fake, "log"); got != want || fake.Tokens() != 0 {
			t.Errorf("%q, want %q; %d tokens", got, want, fake.Tokens())
		}
	}
}

// Where two versions do not fit, the new one still does.
func TestNoRoomForADraft(t *testing.T) {
	dir, fake, s := mount(t, slowWriteback)
	f, _ := openLog(t, dir, fake, []byte("0123456789"), os.O_TRUNC)
	line(t, f, "one ")
	fs.Spill(s)
	var freed atomic.Bool
	fake.SetBefore(func(ctx context.Context, op string) error {
		if freed.CompareAndSwap(false, op == "publish"); freed.Load() {
			return nil
		}
		return failing("write", object.KindQuota)(ctx, op)
	})
	line(t, f, "two")
	ok(t, f.Close())
	if got := content(t, fake, "log"); got != "one two" {
		t.Fatalf("%q", got)
	}
}

// What is never closed shows all the same: a log that is begun anew.
func TestOverwriteShowsInTheEnd(t *testing.T) {
	dir, fake, _ := mount(t, func(o *fs.Options) { o.WritebackDelay, o.OverwriteDelay = time.Hour, 20*time.Millisecond })
	f, _ := openLog(t, dir, fake, []byte("0123456789"), 0)
	writeAt(t, f, 0, "new")
	eventually(t, "it shows", func() bool { return content(t, fake, "log") == "new3456789" })
}

// A flush of many pieces against a cluster that fails waits for a few of them, not for one after the other.
func TestFlushEndsAtItsFirstError(t *testing.T) {
	dir, fake, _ := mount(t, slowWriteback)
	f, _ := openLog(t, dir, fake, nil, 0)
	for i := range int64(200) {
		writeAt(t, f, 2*i, "x")
	}
	fake.SetBefore(losing("write", 1))
	fake.Calls()
	if err, tried := f.Sync(), fake.Calls()["write"]; err == nil || tried > 16 {
		t.Errorf("%v after %d writes", err, tried)
	}
	fake.SetBefore(nil)
}
