package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs"
	machine "github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestDirectoryThatAReaderHasMountedOutlastsItsObjects(t *testing.T) {
	t.Parallel()
	machine.FUSE(t)
	f, ctx := newFixture(t, Options{RequireAuth: true}), t.Context()
	connect := func(name string) *api.Client {
		return clientAt(t, f.addr, api.ClientOptions{Authorize: f.user(name).Authorize()})
	}
	reader, stranger := connect("ana"), connect("bob")
	f.grant("ana", "assets", "read")
	put := func(key string) {
		_, err := f.client.Put(ctx, "assets", key, strings.NewReader(key), api.PutOptions{})
		check(t, err)
	}
	put("in/box/first")
	box, err := f.client.Resolve(ctx, "assets", "in/box")
	check(t, err)
	if err := stranger.KeepDir(ctx, box.ID); err == nil {
		t.Error("a user without a role has kept the directory")
	}

	dir := t.TempDir()
	m, err := fs.Mount(ctx, fs.Options{Backend: fs.NewBackend(reader), Bucket: "assets", Prefix: "in/box", Dir: dir, ReadOnly: true})
	check(t, err)
	t.Cleanup(func() { check(t, m.Unmount()) })
	check(t, f.client.Delete(ctx, "assets", "in/box/first", api.Conditions{}))
	put("in/box/second")
	if got, err := os.ReadFile(filepath.Join(dir, "second")); err != nil || string(got) != "in/box/second" {
		t.Errorf("the next object has %q: %v", got, err)
	}
}

func TestUploadBelowASymlinkNeedsAllowPairs(t *testing.T) {
	t.Parallel()
	f, ctx := newFixture(t, Options{}), t.Context()
	root, err := f.client.Resolve(ctx, "assets", "")
	check(t, err)
	_, _, err = f.client.Make(ctx, root.ID, "current", api.NewNode{Type: api.Type(object.TypeSymlink), Target: "releases/1"})
	check(t, err)
	_, err = f.client.Put(ctx, "assets", "current/robots.txt", nil, api.PutOptions{})
	if !object.IsKind(err, object.KindNotDirectory) || !strings.Contains(err.Error(), `"current" is a symbolic link`) {
		t.Errorf("the upload: %v", err)
	}
	_, err = f.client.Put(api.WithPairs(ctx), "assets", "current/robots.txt", nil, api.PutOptions{})
	check(t, err)
}
