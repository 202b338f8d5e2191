package tree_test

import (
	"context"
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestAttributesAreBounded: user metadata and extended attributes of one object share one bound, by
// whatever way they come.
func TestAttributesAreBounded(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		half := strings.Repeat("x", object.MaxXattrTotal/2)
		much := map[string]string{"a": half, "b": half}
		root, err := n.Resolve(ctx, "box", "")
		if err != nil {
			t.Fatal(err)
		}
		o := MustPut(t, n, "o", nil)
		for what, do := range map[string]func() error{
			"put": func() error {
				_, err := n.Put(ctx, "box", "new", strings.NewReader(""), replication.PutOptions{Meta: much})
				return err
			},
			"put of chunks": func() error {
				_, err := n.Put(ctx, "box", "new", strings.NewReader(half), replication.PutOptions{Size: -1, Meta: much})
				return err
			},
			"directory": func() error {
				_, err := n.Put(ctx, "box", "new/", strings.NewReader(""), replication.PutOptions{Meta: much})
				return err
			},
			"copy": func() error {
				_, err := n.Copy(ctx, "box", "o", "box", "new", replication.CopyOptions{Replace: true, Meta: much})
				return err
			},
			"upload": func() error {
				_, err := n.CreateUpload(ctx, "box", "new", replication.PutOptions{Meta: much})
				return err
			},
			"create": func() error {
				_, err := n.CreateWith(ctx, root.ID, "new", replication.NewNode{Mode: 0o644}, strings.NewReader(""), replication.WriteOptions{Attr: replication.SetAttr{Meta: much}})
				return err
			},
			"set": func() error {
				_, err := n.SetAttr(ctx, o.Inode.ID, replication.SetAttr{Meta: much})
				return err
			},
			"write": func() error {
				_, _, err := n.Write(ctx, o.Inode.ID, 0, strings.NewReader("x"), replication.WriteOptions{Size: 1, Attr: replication.SetAttr{Meta: much}})
				return err
			},
		} {
			if err := do(); !object.IsKind(err, object.KindTooLarge) || !strings.Contains(err.Error(), "user metadata") {
				t.Errorf("%s: %v", what, err)
			}
		}
		if list := ListKeys(t, n, replication.ListOptions{}); len(list) != 1 || len(MustGet(t, n, "o")) != 0 {
			t.Errorf("refused changes left %v", list)
		}

		// Both together.
		if _, err := n.SetAttr(ctx, o.Inode.ID, replication.SetAttr{Meta: map[string]string{"a": half}}); err != nil {
			t.Fatal(err)
		}
		assert.Kind(t, n.SetXattr(ctx, o.Inode.ID, "user.b", []byte(half), false, false), object.KindNoSpace)
		if err := n.SetXattr(ctx, o.Inode.ID, "user.b", []byte(half[:1000]), false, false); err != nil {
			t.Fatal(err)
		}
		_, err = n.SetAttr(ctx, o.Inode.ID, replication.SetAttr{Meta: map[string]string{"a": half, "c": half[:len(half)-1000]}})
		assert.Kind(t, err, object.KindTooLarge)
		CheckAtRest(t, n)
	})
}

func TestChangedContentIsDescribedAnew(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root := BoxRoot(t, n)
		wantETag := func(key string, content []byte) {
			t.Helper()
			if got := StatKey(t, n, key).ETag(); got != MD5Hex(content) {
				t.Errorf("%s has the ETag %s, want the MD5 of its %d bytes", key, got, len(content))
			}
		}

		first := PutWith(t, n, "k", "one", replication.PutOptions{Meta: map[string]string{"mtime": "1000.5", "mode": "33188", "md5chksum": "x", "author": "ana"}})
		touched, err := n.SetAttr(ctx, first.ID, replication.SetAttr{Mtime: new(int64(2000e9)), Mode: new(uint32(0o600))})
		Must(t, err)
		if touched.LastModified() != first.LastModified() || touched.Meta["mtime"] != "2000" || touched.Meta["mode"] != "33152" {
			t.Errorf("after touch and chmod: %+v", touched)
		}
		edited, _, err := n.Write(ctx, first.ID, 1, strings.NewReader("x"), replication.WriteOptions{Size: 1, Attr: replication.SetAttr{Mtime: new(int64(5))}})
		Must(t, err)
		if !maps.Equal(edited.Meta, map[string]string{"mode": "33152", "author": "ana"}) || edited.LastModified() <= first.LastModified() ||
			!regexp.MustCompile(`^[0-9a-f]{32}-1$`).MatchString(edited.ETag()) {
			t.Errorf("after an edit: %+v", edited)
		}
		_, _, err = n.Write(ctx, first.ID, 0, strings.NewReader("x"), replication.WriteOptions{Size: 1, Cond: replication.Conditions{IfUnmodifiedSince: time.Unix(3000, 0)}})
		assert.Kind(t, err, object.KindPrecondition)

		// Within a partition, to another, and from one that is not the inode's.
		last, from := edited.LastModified(), "k"
		for _, to := range []string{"k2", "a/k", "b/k", "c/k", "c/k2"} {
			Must(t, n.RenameObject(ctx, "box", from, "box", to, replication.RenameFlags{}))
			now := StatKey(t, n, to)
			if now.LastModified() <= last || now.Mtime != 5 || now.ETag() != edited.ETag() {
				t.Errorf("after a rename to %s: %+v", to, now)
			}
			last, from = now.LastModified(), to
		}

		for _, move := range [][2]string{{"c/", "x/y/"}, {"x/", "z/"}} {
			Must(t, n.RenameObject(ctx, "box", move[0], "box", move[1], replication.RenameFlags{}))
			page, err := n.List(ctx, "box", replication.ListOptions{Prefix: move[1]})
			Must(t, err)
			listed := page.Objects[len(page.Objects)-1]
			r, err := n.OpenObject(ctx, "box", listed.Key)
			Must(t, err)
			r.Close()
			now := listed.Inode.LastModified()
			if now <= last || now != StatKey(t, n, listed.Key).LastModified() || now != r.Inode().LastModified() {
				t.Errorf("after %s was renamed, %s has the time %d; it had %d", move[0], listed.Key, now, last)
			}
			last = now
		}

		file, content := CreateIn(t, n, root, "file", replication.NewNode{Type: object.TypeRegular, Mode: 0o644}), RandomBytes(1, 40_000)
		wantETag("file", nil)
		WriteAt(t, n, file, 0, content[:10])
		WriteAt(t, n, file, 10, content[10:20])
		wantETag("file", content[:20])
		WriteAt(t, n, file, 0, content)
		wantETag("file", content)
		WriteAt(t, n, file, 0, content[:10])
		if got := StatKey(t, n, "file").ETag(); !strings.HasSuffix(got, "-1") {
			t.Errorf("a write of the beginning gives the ETag %s", got)
		}
		_, _, err = n.CopyRange(ctx, file, 0, CreateIn(t, n, root, "copy", replication.NewNode{Type: object.TypeRegular}), 0, 1<<20)
		Must(t, err)
		wantETag("copy", content)
		draft, err := n.Draft(ctx, file)
		Must(t, err)
		WriteAt(t, n, draft.ID, 0, content[:100])
		WriteAt(t, n, draft.ID, 100, content[100:300])
		_, err = n.Publish(ctx, file, draft.ID, 300, replication.SetAttr{Size: new(int64)})
		Must(t, err)
		wantETag("file", content[:300])
	})
}

func TestRenameAdvancesLastModifiedAfterItsCallerLeft(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		before := PutWith(t, n, "k", "one", replication.PutOptions{})
		ctx, cancel := context.WithCancel(ctx)
		cancel()
		n.Parts.Rename.Touch(ctx, before.ID, 0, "")
		if after := StatKey(t, n, "k"); after.LastModified() <= before.LastModified() {
			t.Errorf("Last-Modified is still %d", after.LastModified())
		}
	})
}

func TestCopyRangeReusesAnETagUnlessImported(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		tag := MD5Hex([]byte("other bytes")) // shows whether the content was read
		for key, c := range map[string]struct {
			mtime time.Time
			want  string
		}{"put": {want: tag}, "imported": {time.Unix(1000, 0), MD5Hex([]byte("one"))}} {
			src := PutWith(t, n, key, "one", replication.PutOptions{ETag: tag, Mtime: c.mtime})
			dst, _, err := n.CopyRange(ctx, src.ID, 0, CreateIn(t, n, BoxRoot(t, n), key+".copy", replication.NewNode{Type: object.TypeRegular}), 0, 3)
			Must(t, err)
			if dst.ETag() != c.want {
				t.Errorf("%s: the copy has the ETag %s, want %s", key, dst.ETag(), c.want)
			}
		}
	})
}
