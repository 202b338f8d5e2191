package tree_test

import (
	"bytes"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestVersionsAreChargedOnceForSharedBytes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const size = 100_000
		n, ctx := VersionedNode(t), t.Context()
		_, err := n.SetQuota(ctx, "box", replication.Quota{Bytes: size + 30_000})
		Must(t, err)
		root, file := BoxRoot(t, n), MustPut(t, n, "log", RandomBytes(1, size)).Inode.ID
		wantBytes := func(want int64) {
			t.Helper()
			if got := UsageOf(t, n, "box").Bytes; got != want {
				t.Fatalf("the bucket is charged %d bytes, want %d", got, want)
			}
		}
		versions := func() []replication.Version {
			page, err := n.Versions(ctx, "box", replication.VersionOptions{})
			Must(t, err)
			return page.Versions
		}
		remove := func(v replication.Version) {
			_, err := n.DeleteVersion(ctx, "box", v.Key, v.ID)
			Must(t, err)
		}

		for i := range 3 {
			Must(t, n.Snap(ctx, file, root, "log"))
			WriteAt(t, n, file, size+7*i, []byte("a line\n"))
		}
		wantBytes(size + 21)
		for range 2 { // the same bytes, in two versions
			Must(t, n.Snap(ctx, file, root, "log"))
			WriteAt(t, n, file, 0, make([]byte, 10_000))
			WriteAt(t, n, file, 0, make([]byte, 1_000))
		}
		wantBytes(size + 21 + 20_000)
		_, _, err = n.Write(ctx, file, 50_000, bytes.NewReader(make([]byte, 20_000)), replication.WriteOptions{Size: 20_000})
		assert.Kind(t, err, object.KindQuota)
		_, err = n.Copy(ctx, "box", "log", "box", "log", replication.CopyOptions{Replace: true, ContentType: "text/plain"})
		Must(t, err)
		wantBytes(size + 21 + 20_000)

		list := versions()
		if len(list) != 7 {
			t.Fatalf("%d versions", len(list))
		}
		remove(list[2]) // the only one with the first overwrite
		wantBytes(size + 21 + 10_000)
		for _, v := range []replication.Version{list[0], list[1], list[3], list[4], list[5]} {
			remove(v)
		}
		wantBytes(size)
		if !bytes.Equal(MustGet(t, n, "log"), RandomBytes(1, size)) {
			t.Error("the oldest version has changed")
		}

		file = StatKey(t, n, "log").ID
		Must(t, n.Snap(ctx, file, root, "log"))
		_, err = n.SetAttr(ctx, file, replication.SetAttr{Size: new(int64(1))})
		Must(t, err)
		wantBytes(size) // truncating frees nothing

		_, err = n.SetQuota(ctx, "box", replication.Quota{Inodes: UsageOf(t, n, "box").Inodes})
		Must(t, err)
		WaitFor(t, "the quota to refuse another version", func() bool {
			WriteAt(t, n, file, 1, []byte("x"))
			return object.IsKind(n.Snap(ctx, file, root, "log"), object.KindQuota)
		})
		for list = versions(); len(list) > 0; list = versions() {
			remove(list[len(list)-1])
		}
		wantBytes(0)
	})
}
