package replication

import (
	"bytes"
	"context"
	"crypto/md5"
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func md5Hex(b []byte) string { return fmt.Sprintf("%x", md5.Sum(b)) }

func statKey(t *testing.T, n *Node, key string) *object.Inode {
	t.Helper()
	o, err := n.Stat(t.Context(), "box", key)
	must(t, err)
	return o.Inode
}

func putWith(t *testing.T, n *Node, key, body string, o PutOptions) *object.Inode {
	t.Helper()
	o.Size = int64(len(body))
	obj, err := n.Put(t.Context(), "box", key, strings.NewReader(body), o)
	must(t, err)
	return obj.Inode
}

func boxRoot(t *testing.T, n *Node) object.InodeID {
	t.Helper()
	b, err := n.Bucket(t.Context(), "box")
	must(t, err)
	return b.Root
}

func createIn(t *testing.T, n *Node, dir object.InodeID, name string, node NewNode) object.InodeID {
	t.Helper()
	i, _, err := n.Create(t.Context(), dir, name, node, true)
	must(t, err)
	return i.ID
}

func TestProtocol8StartsWithTheFloor(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := testConfig(t), t.Context()
		old, err := speaking(t, cfg, transport.MinVersion, 7)
		must(t, err)
		_, err = old.CreateBucket(ctx, "box", "me")
		must(t, err)
		meta := map[string]string{"mtime": "1000", "uid": "7"}
		writeAt(t, old, putWith(t, old, "old", "a", PutOptions{Meta: meta}).ID, 0, []byte("b"))
		before := statKey(t, old, "old")
		if before.ETagValue != "" || before.Modified != 0 || before.UID != 0 || !maps.Equal(before.Meta, meta) {
			t.Errorf("protocol 7 stored %+v", before)
		}
		must(t, old.Close())

		n := openNode(t, cfg)
		waitFor(t, "the node's versions to be on record", func() bool { return n.cluster.State().AllSpeak(8) })
		if n.cluster.Uses(formats.UnifiedRules) {
			t.Error("the floor rose without a write")
		}
		after, err := n.SetAttr(ctx, before.ID, SetAttr{Mtime: new(int64(5))})
		must(t, err)
		if after.ETag() != before.ETag() || after.LastModified() != before.Mtime || !maps.Equal(after.Meta, meta) {
			t.Errorf("an object whose content is unchanged went from %+v to %+v", before, after)
		}
		if i := putWith(t, n, "new", "a", PutOptions{Meta: meta}); i.UID != 7 {
			t.Errorf("protocol 8 stored %+v", i)
		}
		if l, err := datadir.ReadIdentity(cfg.FS, cfg.MetadataPath); err != nil || l.Version != formats.DirectoryOf(formats.AutomaticProtocol) {
			t.Errorf("the directory format is %+v: %v", l, err)
		}
	})
}

func TestChangedContentIsDescribedAnew(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root := boxRoot(t, n)
		wantETag := func(key string, content []byte) {
			t.Helper()
			if got := statKey(t, n, key).ETag(); got != md5Hex(content) {
				t.Errorf("%s has the ETag %s, want the MD5 of its %d bytes", key, got, len(content))
			}
		}

		first := putWith(t, n, "k", "one", PutOptions{Meta: map[string]string{"mtime": "1000.5", "mode": "33188", "md5chksum": "x", "author": "ana"}})
		touched, err := n.SetAttr(ctx, first.ID, SetAttr{Mtime: new(int64(2000e9)), Mode: new(uint32(0o600))})
		must(t, err)
		if touched.LastModified() != first.LastModified() || touched.Meta["mtime"] != "2000" || touched.Meta["mode"] != "33152" {
			t.Errorf("after touch and chmod: %+v", touched)
		}
		edited, _, err := n.Write(ctx, first.ID, 1, strings.NewReader("x"), WriteOptions{Size: 1, Attr: SetAttr{Mtime: new(int64(5))}})
		must(t, err)
		if !maps.Equal(edited.Meta, map[string]string{"mode": "33152", "author": "ana"}) || edited.LastModified() <= first.LastModified() ||
			!regexp.MustCompile(`^[0-9a-f]{32}-1$`).MatchString(edited.ETag()) {
			t.Errorf("after an edit: %+v", edited)
		}
		_, _, err = n.Write(ctx, first.ID, 0, strings.NewReader("x"), WriteOptions{Size: 1, Cond: Conditions{IfUnmodifiedSince: time.Unix(3000, 0)}})
		assert.Kind(t, err, object.KindPrecondition)

		// Within a partition, to another, and from one that is not the inode's.
		last, from := edited.LastModified(), "k"
		for _, to := range []string{"k2", "a/k", "b/k", "c/k", "c/k2"} {
			must(t, n.RenameObject(ctx, "box", from, "box", to, RenameFlags{}))
			now := statKey(t, n, to)
			if now.LastModified() <= last || now.Mtime != 5 || now.ETag() != edited.ETag() {
				t.Errorf("after a rename to %s: %+v", to, now)
			}
			last, from = now.LastModified(), to
		}

		for _, move := range [][2]string{{"c/", "x/y/"}, {"x/", "z/"}} {
			must(t, n.RenameObject(ctx, "box", move[0], "box", move[1], RenameFlags{}))
			page, err := n.List(ctx, "box", ListOptions{Prefix: move[1]})
			must(t, err)
			listed := page.Objects[len(page.Objects)-1]
			r, err := n.OpenObject(ctx, "box", listed.Key)
			must(t, err)
			r.Close()
			now := listed.Inode.LastModified()
			if now <= last || now != statKey(t, n, listed.Key).LastModified() || now != r.Inode().LastModified() {
				t.Errorf("after %s was renamed, %s has the time %d; it had %d", move[0], listed.Key, now, last)
			}
			last = now
		}

		file, content := createIn(t, n, root, "file", NewNode{Type: object.TypeRegular, Mode: 0o644}), randomBytes(1, 40_000)
		wantETag("file", nil)
		writeAt(t, n, file, 0, content[:10])
		writeAt(t, n, file, 10, content[10:20])
		wantETag("file", content[:20])
		writeAt(t, n, file, 0, content)
		wantETag("file", content)
		writeAt(t, n, file, 0, content[:10])
		if got := statKey(t, n, "file").ETag(); !strings.HasSuffix(got, "-1") {
			t.Errorf("a write of the beginning gives the ETag %s", got)
		}
		_, _, err = n.CopyRange(ctx, file, 0, createIn(t, n, root, "copy", NewNode{Type: object.TypeRegular}), 0, 1<<20)
		must(t, err)
		wantETag("copy", content)
		draft, err := n.Draft(ctx, file)
		must(t, err)
		writeAt(t, n, draft.ID, 0, content[:100])
		writeAt(t, n, draft.ID, 100, content[100:300])
		_, err = n.Publish(ctx, file, draft.ID, 300, SetAttr{Size: new(int64)})
		must(t, err)
		wantETag("file", content[:300])
	})
}

func TestObjectsInheritOwnership(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		drop := createIn(t, n, boxRoot(t, n), "drop", NewNode{Type: object.TypeDirectory, Mode: 0o2770, UID: 11, GID: 12})
		acl := object.ACL{{Tag: object.ACLUserObj, Perm: 7}, {Tag: object.ACLUser, Perm: 7, ID: 13}, {Tag: object.ACLGroupObj, Perm: 5},
			{Tag: object.ACLMask, Perm: 7}, {Tag: object.ACLOther}}
		must(t, n.SetXattr(ctx, drop, object.XattrDefaultACL, acl.Encode(), false, false))
		want := func(path, attributes string) {
			t.Helper()
			i, err := n.Resolve(ctx, "box", path)
			must(t, err)
			if got := fmt.Sprintf("%o %d:%d acl=%v", i.Mode, i.UID, i.GID, i.Xattrs[object.XattrACL] != nil); got != attributes {
				t.Errorf("%s is %s, want %s", path, got, attributes)
			}
		}

		putWith(t, n, "drop/day/a", "a", PutOptions{})
		want("drop/day", "2770 11:12 acl=true")
		want("drop/day/a", "660 11:12 acl=true")

		putWith(t, n, "plain", "a", PutOptions{})
		_, err := n.Copy(ctx, "box", "plain", "box", "drop/copy", CopyOptions{})
		must(t, err)
		want("drop/copy", "660 11:12 acl=true")

		up, err := n.CreateUpload(ctx, "box", "drop/parts", PutOptions{Meta: map[string]string{"gid": "99", "mtime": "1000"}})
		must(t, err)
		part, err := n.PutPart(ctx, "box", "drop/parts", up.ID, 1, bytes.NewReader([]byte("a")), 1)
		must(t, err)
		whole, err := n.CompleteUpload(ctx, "box", "drop/parts", up.ID, []Part{part}, Conditions{})
		must(t, err)
		if want("drop/parts", "660 11:99 acl=true"); whole.Inode.Mtime != 1000e9 {
			t.Errorf("an upload has the mtime %d", whole.Inode.Mtime)
		}

		for mode, attributes := range map[string]string{"106755": "755", "36333": "755", "0640": "640", "fast": "644", "41471": "644"} {
			putWith(t, n, "mode"+mode, "a", PutOptions{Meta: map[string]string{"mode": mode, "uid": "5"}})
			want("mode"+mode, attributes+" 5:0 acl=false")
		}
		putWith(t, n, "drop/day/", "", PutOptions{Meta: map[string]string{"mode": "16872", "uid": "5"}})
		want("drop/day", "2750 5:12 acl=true")

		// What replaces a file keeps its permissions, wherever its inode lives. Another owner clears setuid.
		_, err = n.SetAttr(ctx, statKey(t, n, "drop/day/a").ID, SetAttr{Mode: new(uint32(0o4750))})
		must(t, err)
		must(t, n.RenameObject(ctx, "box", "drop/day/a", "box", "moved", RenameFlags{}))
		putWith(t, n, "moved", "b", PutOptions{Meta: map[string]string{"uid": "0"}})
		want("moved", "750 0:12 acl=true")
	})
}

func TestRenameAdvancesLastModifiedAfterItsCallerLeft(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		before := putWith(t, n, "k", "one", PutOptions{})
		ctx, cancel := context.WithCancel(ctx)
		cancel()
		n.rename.Touch(ctx, before.ID, 0, "")
		if after := statKey(t, n, "k"); after.LastModified() <= before.LastModified() {
			t.Errorf("Last-Modified is still %d", after.LastModified())
		}
	})
}

func TestCopyRangeReusesAnETagUnlessImported(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		tag := md5Hex([]byte("other bytes")) // shows whether the content was read
		for key, c := range map[string]struct {
			mtime time.Time
			want  string
		}{"put": {want: tag}, "imported": {time.Unix(1000, 0), md5Hex([]byte("one"))}} {
			src := putWith(t, n, key, "one", PutOptions{ETag: tag, Mtime: c.mtime})
			dst, _, err := n.CopyRange(ctx, src.ID, 0, createIn(t, n, boxRoot(t, n), key+".copy", NewNode{Type: object.TypeRegular}), 0, 3)
			must(t, err)
			if dst.ETag() != c.want {
				t.Errorf("%s: the copy has the ETag %s, want %s", key, dst.ETag(), c.want)
			}
		}
	})
}
