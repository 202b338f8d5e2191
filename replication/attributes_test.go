package replication

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestAttributesAreBounded: user metadata and extended attributes of one object share one bound, by
// whatever way they come.
func TestAttributesAreBounded(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		half := strings.Repeat("x", object.MaxXattrTotal/2)
		much := map[string]string{"a": half, "b": half}
		root, err := n.Resolve(ctx, "box", "")
		if err != nil {
			t.Fatal(err)
		}
		o := mustPut(t, n, "o", nil)
		for what, do := range map[string]func() error{
			"put": func() error {
				_, err := n.Put(ctx, "box", "new", strings.NewReader(""), PutOptions{Meta: much})
				return err
			},
			"put of chunks": func() error {
				_, err := n.Put(ctx, "box", "new", strings.NewReader(half), PutOptions{Size: -1, Meta: much})
				return err
			},
			"directory": func() error {
				_, err := n.Put(ctx, "box", "new/", strings.NewReader(""), PutOptions{Meta: much})
				return err
			},
			"copy": func() error {
				_, err := n.Copy(ctx, "box", "o", "box", "new", CopyOptions{Replace: true, Meta: much})
				return err
			},
			"upload": func() error {
				_, err := n.CreateUpload(ctx, "box", "new", PutOptions{Meta: much})
				return err
			},
			"create": func() error {
				_, err := n.CreateWith(ctx, root.ID, "new", NewNode{Mode: 0o644}, strings.NewReader(""), WriteOptions{Attr: SetAttr{Meta: much}})
				return err
			},
			"set": func() error {
				_, err := n.SetAttr(ctx, o.Inode.ID, SetAttr{Meta: much})
				return err
			},
			"write": func() error {
				_, _, err := n.Write(ctx, o.Inode.ID, 0, strings.NewReader("x"), WriteOptions{Size: 1, Attr: SetAttr{Meta: much}})
				return err
			},
		} {
			if err := do(); !object.IsKind(err, object.KindTooLarge) || !strings.Contains(err.Error(), "user metadata") {
				t.Errorf("%s: %v", what, err)
			}
		}
		if list := keys(t, n, ListOptions{}); len(list) != 1 || len(mustGet(t, n, "o")) != 0 {
			t.Errorf("refused changes left %v", list)
		}

		// Both together.
		if _, err := n.SetAttr(ctx, o.Inode.ID, SetAttr{Meta: map[string]string{"a": half}}); err != nil {
			t.Fatal(err)
		}
		assert.Kind(t, n.SetXattr(ctx, o.Inode.ID, "user.b", []byte(half), false, false), object.KindNoSpace)
		if err := n.SetXattr(ctx, o.Inode.ID, "user.b", []byte(half[:1000]), false, false); err != nil {
			t.Fatal(err)
		}
		_, err = n.SetAttr(ctx, o.Inode.ID, SetAttr{Meta: map[string]string{"a": half, "c": half[:len(half)-1000]}})
		assert.Kind(t, err, object.KindTooLarge)
		checkAtRest(t, n)
	})
}
