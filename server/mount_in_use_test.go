package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs"
	machine "github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// failingLog fails a test with each line about the mounted directory.
type failingLog struct{ t *testing.T }

func (l failingLog) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "mounted directory") {
		l.t.Errorf("the mount logs %s", line)
	}
	return len(line), nil
}

func TestDirectoryThatAWriterHasMountedOutlastsItsObjects(t *testing.T) {
	t.Parallel()
	machine.FUSE(t)
	f, ctx := newFixture(t, Options{RequireAuth: true}), t.Context()
	connect := func(name string) *api.Client {
		return clientAt(t, f.addr, api.ClientOptions{Authorize: f.user(name).Authorize()})
	}
	reader, stranger, writer := connect("ana"), connect("bob"), connect("cy")
	f.grant("ana", "assets", "read")
	f.grant("cy", "assets", "write")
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
	mount := func(c *api.Client) string {
		dir, log := t.TempDir(), slog.New(slog.NewTextHandler(failingLog{t}, &slog.HandlerOptions{Level: slog.LevelWarn}))
		m, err := fs.Mount(ctx, fs.Options{Backend: fs.NewBackend(c), Bucket: "assets", Prefix: "in/box", Dir: dir, ReadOnly: true, Logger: log})
		check(t, err)
		t.Cleanup(func() { check(t, m.Unmount()) })
		return dir
	}
	_, err = os.ReadFile(filepath.Join(mount(reader), "first"))
	check(t, err)
	box, err = f.client.GetAttr(ctx, box.ID)
	if check(t, err); !box.Implicit {
		t.Error("a reader has kept the directory")
	}

	dir := mount(writer)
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
