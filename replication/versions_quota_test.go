package replication

import (
	"bytes"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestVersionsAreChargedOnceForSharedBytes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const size = 100_000
		n, ctx := versionedNode(t), t.Context()
		_, err := n.SetQuota(ctx, "box", Quota{Bytes: size + 30_000})
		must(t, err)
		root, file := boxRoot(t, n), mustPut(t, n, "log", randomBytes(1, size)).Inode.ID
		wantBytes := func(want int64) {
			t.Helper()
			if got := used(t, n, "box").Bytes; got != want {
				t.Fatalf("the bucket is charged %d bytes, want %d", got, want)
			}
		}
		versions := func() []Version {
			page, err := n.Versions(ctx, "box", VersionOptions{})
			must(t, err)
			return page.Versions
		}
		remove := func(v Version) {
			_, err := n.DeleteVersion(ctx, "box", v.Key, v.ID)
			must(t, err)
		}

		for i := range 3 {
			must(t, n.Snap(ctx, file, root, "log"))
			writeAt(t, n, file, size+7*i, []byte("a line\n"))
		}
		wantBytes(size + 21)
		for range 2 { // the same bytes, in two versions
			must(t, n.Snap(ctx, file, root, "log"))
			writeAt(t, n, file, 0, make([]byte, 10_000))
			writeAt(t, n, file, 0, make([]byte, 1_000))
		}
		wantBytes(size + 21 + 20_000)
		_, _, err = n.Write(ctx, file, 50_000, bytes.NewReader(make([]byte, 20_000)), WriteOptions{Size: 20_000})
		assert.Kind(t, err, object.KindQuota)
		_, err = n.Copy(ctx, "box", "log", "box", "log", CopyOptions{Replace: true, ContentType: "text/plain"})
		must(t, err)
		wantBytes(size + 21 + 20_000)

		list := versions()
		if len(list) != 7 {
			t.Fatalf("%d versions", len(list))
		}
		remove(list[2]) // the only one with the first overwrite
		wantBytes(size + 21 + 10_000)
		for _, v := range []Version{list[0], list[1], list[3], list[4], list[5]} {
			remove(v)
		}
		wantBytes(size)
		if !bytes.Equal(mustGet(t, n, "log"), randomBytes(1, size)) {
			t.Error("the oldest version has changed")
		}

		file = statKey(t, n, "log").ID
		must(t, n.Snap(ctx, file, root, "log"))
		_, err = n.SetAttr(ctx, file, SetAttr{Size: new(int64(1))})
		must(t, err)
		wantBytes(size) // truncating frees nothing

		_, err = n.SetQuota(ctx, "box", Quota{Inodes: used(t, n, "box").Inodes})
		must(t, err)
		waitFor(t, "the quota to refuse another version", func() bool {
			writeAt(t, n, file, 1, []byte("x"))
			return object.IsKind(n.Snap(ctx, file, root, "log"), object.KindQuota)
		})
		for list = versions(); len(list) > 0; list = versions() {
			remove(list[len(list)-1])
		}
		wantBytes(0)
	})
}
