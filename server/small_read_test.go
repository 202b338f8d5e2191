package server

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The content matches the inode's version, and is omitted for a cached version or a large file.
func TestGetAttrIncludesSmallContent(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		ctx, c := t.Context(), f.client
		root, err := c.Resolve(ctx, "assets", "")
		if err != nil {
			t.Fatal(err)
		}
		const most = 64 << 10
		for name, body := range map[string]string{"empty": "", "inline": "{}\n\x00", "chunk": strings.Repeat("0123456789", 5000), "large": strings.Repeat("x", most+1)} {
			file, err := c.CreateWith(ctx, root.ID, name, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o600}, strings.NewReader(body), api.WriteOptions{})
			if err != nil {
				t.Fatal(err)
			}
			comes := len(body) > 0 && len(body) <= most
			n, content, err := c.Open(ctx, file.ID, most, 0)
			if err != nil || n.ID != file.ID || n.Version != file.Version || n.Size != int64(len(body)) || n.Mode != 0o600 {
				t.Fatalf("%s: %+v, %v", name, n, err)
			}
			if (content != nil) != comes || comes && string(content) != body {
				t.Errorf("%s: %d bytes came along, of %d", name, len(content), len(body))
			}
			if n, content, err = c.Open(ctx, file.ID, most, file.Version); err != nil || content != nil || n.Version != file.Version {
				t.Errorf("%s, known: %+v with %d bytes, %v", name, n, len(content), err)
			}
		}
		if n, content, err := c.Open(ctx, root.ID, most, 0); err != nil || !n.IsDir() || content != nil {
			t.Errorf("a directory: %+v with %d bytes, %v", n, len(content), err)
		}
		f.want(400, "GET", "/fs/inodes/"+root.ID.String()+"?content=none", "")
	})
}

func TestEntryChangeReturnsParent(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		ctx, c := t.Context(), f.client
		root, err := c.Resolve(ctx, "assets", "")
		if err != nil {
			t.Fatal(err)
		}
		dir, parent, err := c.Make(ctx, root.ID, "d", api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755})
		if err != nil || parent == nil || parent.ID != root.ID || parent.Nlink != root.Nlink+1 {
			t.Fatalf("%+v, %v", parent, err)
		}
		before := dir.Change
		for _, step := range []struct {
			what string
			do   func() (*object.Inode, error)
		}{
			{"create", func() (*object.Inode, error) {
				_, parent, err := c.Make(ctx, dir.ID, "f", api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o600})
				return parent, err
			}},
			{"unlink", func() (*object.Inode, error) { return c.Remove(ctx, dir.ID, "f") }},
		} {
			parent, err := step.do()
			now, aerr := c.GetAttr(ctx, dir.ID)
			if err != nil || aerr != nil || parent == nil || parent.Change <= before || parent.Change != now.Change || parent.Mtime != now.Mtime {
				t.Fatalf("%s: %+v, want %+v, %v, %v", step.what, parent, now, err, aerr)
			}
			before = parent.Change
		}
		if _, _, err := c.Make(ctx, root.ID, "d", api.NewNode{Type: api.Type(object.TypeRegular)}); !object.IsKind(err, object.KindExists) {
			t.Errorf("make twice: %v", err)
		}
	})
}
