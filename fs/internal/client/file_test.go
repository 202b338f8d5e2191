package client

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/diskcache"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The disk cache serves a version only while valid attributes name it, even without events, as for
// a mapped file.
func TestDiskCacheServesOnlyCurrentVersion(t *testing.T) {
	now := &object.Inode{ID: 42, Version: 1, Change: 1, Size: 100}
	stored, requests := strings.Repeat("a", 100), 0
	disk, err := diskcache.Open(t.TempDir(), diskcache.MinSize, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	c := newClient(t, &stub{record: func() *object.Inode { return now }, read: func(dst []byte, version uint64) (int, error) {
		requests++
		if version != now.Version {
			return 0, &object.Error{Kind: object.KindPrecondition}
		}
		return copy(dst, stored), nil
	}}, func(o *Options) { o.Disk = disk })
	h := c.reader.Open(now, nil, false)
	reads := func(want string, wantRequests int) {
		t.Helper()
		requests = 0
		buf := make([]byte, 100)
		if n, err := c.Read(t.Context(), h, Reading{}, buf); err != nil || string(buf[:n]) != strings.Repeat(want, 100) || requests != wantRequests {
			t.Fatalf("%q, %v, with %d questions; want %s, %d", buf[:n], err, requests, want, wantRequests)
		}
	}
	reads("a", 1)
	reads("a", 0)
	changed := *now
	changed.Version, changed.Change = 2, 2
	now, stored = &changed, strings.Repeat("b", 100)
	reads("a", 0) // the attributes just fetched are still valid
	c.Events.Handle(api.Event{Kind: api.EventInode, Partition: now.ID.Partition(), Index: 2, Inode: api.ID(now.ID), Version: 2})
	reads("b", 2) // the old version is refused, the new one read
	reads("b", 0)
	c.Cache.MaxTTL = 0 // disables the attribute cache
	c.Cache.InvalidateAll()
	again := changed
	again.Version, again.Change = 3, 3
	now, stored = &again, strings.Repeat("c", 100)
	reads("c", 2)
}

// Content that arrives with an open serves one read. Repeated or late reads go to the cluster.
func TestContentFromOpenIsUsedOnce(t *testing.T) {
	var requests int
	c := newClient(t, &stub{read: func(dst []byte, _ uint64) (int, error) {
		requests++
		return copy(dst, strings.Repeat("b", len(dst))), nil
	}})
	read := func(h *Handle) string {
		buf := make([]byte, 100)
		n, err := c.Read(t.Context(), h, Reading{}, buf)
		if err != nil {
			t.Fatal(err)
		}
		return string(buf[:n])
	}
	file := &object.Inode{ID: 42, Version: 1, Change: 1, Size: 100}
	given, others := []byte(strings.Repeat("a", 100)), strings.Repeat("b", 100)

	c.Cache.MaxTTL = time.Hour
	h := c.reader.Open(file, given, false)
	if got := read(h); got != string(given) || requests > 0 {
		t.Fatalf("%q came, after %d requests", got, requests)
	}
	if used, _ := c.reader.Budget.Stats(); used != 0 {
		t.Fatalf("%d bytes are kept after they were read", used)
	}
	if got := read(h); got != others || requests != 1 {
		t.Fatalf("%q came the second time, after %d requests", got, requests)
	}

	h = c.reader.Open(&object.Inode{ID: 42, Version: 2, Size: 100}, given, false) // older than the open file
	if got := read(h); got != others {
		t.Fatalf("%q came of another version", got)
	}

	c.Cache.MaxTTL = time.Nanosecond
	h = c.reader.Open(file, given, false)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		if used, _ := c.reader.Budget.Stats(); used == 0 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("the content is kept for ever")
		}
	}
	if got := read(h); got != others {
		t.Fatalf("%q came after its time", got)
	}
}
