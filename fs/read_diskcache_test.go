package fs

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/diskcache"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The disk cache serves a version only while valid attributes name it, even without events, as for
// a mapped file.
func TestDiskCacheServesOnlyCurrentVersion(t *testing.T) {
	now := &object.Inode{ID: 42, Version: 1, Change: 1, Size: 100}
	content, requests := strings.Repeat("a", 100), 0
	f := unmounted(t, &stub{record: func() *object.Inode { return now }, read: func(dst []byte, version uint64) (int, error) {
		requests++
		if version != now.Version {
			return 0, &object.Error{Kind: object.KindPrecondition}
		}
		return copy(dst, content), nil
	}})
	disk, err := diskcache.Open(t.TempDir(), diskcache.MinSize, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	f.reader.useDisk(disk)
	t.Cleanup(f.reader.closeDisk)
	h := f.files.newHandle(now, 0)
	reads := func(want string, wantRequests int) {
		t.Helper()
		requests = 0
		buf := make([]byte, 100)
		if n, err := f.reader.read(t.Context(), h, 0, buf); err != nil || string(buf[:n]) != strings.Repeat(want, 100) || requests != wantRequests {
			t.Fatalf("%q, %v, with %d questions; want %s, %d", buf[:n], err, requests, want, wantRequests)
		}
	}
	reads("a", 1)
	reads("a", 0)
	changed := *now
	changed.Version, changed.Change = 2, 2
	now, content = &changed, strings.Repeat("b", 100)
	reads("a", 0) // the attributes just fetched are still valid
	f.inval.handleEvent(api.Event{Kind: api.EventInode, Partition: now.ID.Partition(), Index: 2, Inode: api.ID(now.ID), Version: 2})
	reads("b", 2) // the old version is refused, the new one read
	reads("b", 0)
	f.cache.MaxTTL = 0 // disables the attribute cache
	f.cache.InvalidateAll()
	again := changed
	again.Version, again.Change = 3, 3
	now, content = &again, strings.Repeat("c", 100)
	reads("c", 2)
}
