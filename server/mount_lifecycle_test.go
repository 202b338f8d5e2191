package server

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/harness"
	machine "github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle/expirer"
)

func TestLifecycleExpiryRecallsDelegations(t *testing.T) {
	t.Parallel()
	machine.FUSE(t)
	f, mountDir := newFixture(t, Options{}), t.TempDir()
	_, err := f.client.CreateBucket(t.Context(), "box", "")
	check(t, err)
	bucket, err := f.node.Bucket(t.Context(), "box")
	check(t, err)
	const rules = `<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>logs/old</Prefix></Filter>
		<Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>`
	check(t, f.node.SetXattr(t.Context(), bucket.Root, lifecycle.Attribute, []byte(rules), false, false))
	// The kernel caches nothing, so the mount's answers are those of its delegation.
	m, err := fs.Mount(t.Context(), fs.Options{Backend: fs.NewBackend(f.client), Bucket: "box", Dir: mountDir, CacheTTL: -1})
	check(t, err)
	defer func() { check(t, m.Unmount()) }()
	logs := filepath.Join(mountDir, "logs")
	check(t, errors.Join(os.Mkdir(logs, 0o755), os.WriteFile(logs+"/recent", nil, 0o644)))

	// A mount that stalls loses its delegation, and then there is nothing to recall.
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		check(t, os.WriteFile(logs+"/old", []byte("text"), 0o644))
		_, err := os.ReadDir(logs)
		check(t, err)
		before := f.node.DelegationStats().Recalls
		check(t, expirer.New(f.node, slog.New(slog.DiscardHandler)).Round(t.Context()))
		if _, err := os.Stat(logs + "/old"); !errors.Is(err, os.ErrNotExist) {
			t.Fatalf("stat of the expired file: %v, want ENOENT", err)
		}
		if entries, err := os.ReadDir(logs); err != nil || len(entries) != 1 || entries[0].Name() != "recent" {
			t.Fatalf("the directory lists %v, %v", entries, err)
		}
		if f.node.DelegationStats().Recalls == before {
			return errors.New("nothing was recalled")
		}
		return nil
	}))
}
