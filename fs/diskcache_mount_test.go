package fs_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
)

// noise is what compresses badly and repeats nowhere.
func noise(size int) []byte {
	return testrand.Bytes(1, size)
}

// A later or concurrent mount reads cached content without fetching it.
func TestCacheDirOutlivesTheMount(t *testing.T) {
	cluster, cache := newCluster(t), t.TempDir()
	body := noise(5<<20 + 1234)
	n, err := cluster.GetAttr(t.Context(), cluster.PutRaw(root(t, cluster), "f", body))
	ok(t, err)
	same := func(dir string) {
		t.Helper()
		if got, err := os.ReadFile(filepath.Join(dir, "f")); err != nil || !bytes.Equal(got, body) {
			t.Fatalf("%d bytes of %d, or others: %v", len(got), len(body), err)
		}
	}
	cached := func(o *fs.Options) { o.CacheDir = cache }
	dir, first := mountOn(t, cluster, cached)
	same(dir)
	eventually(t, "all of it is kept", func() bool { return fs.CacheHas(first, n) })
	for _, b := range []fs.Backend{cluster, cluster.Another()} {
		dir, _ := mountOn(t, b, cached)
		cluster.Calls()
		same(dir)
		if calls := cluster.Calls(); calls["read"] != 0 {
			t.Errorf("the cluster was asked: %v", calls)
		}
		stats, err := os.ReadFile(filepath.Join(dir, ".stats"))
		ok(t, err)
		if !strings.Contains(string(stats), "bucketdb_mount_cache_hits_total ") || strings.Contains(string(stats), "bucketdb_mount_cache_hits_total 0\n") {
			t.Errorf(".stats says\n%s", stats)
		}
	}
}

func TestUnusableCacheDirFailsMount(t *testing.T) {
	cluster, dir := newCluster(t), t.TempDir()
	for what, set := range map[string]func(*fs.Options){
		"too small": func(o *fs.Options) { o.CacheDir, o.CacheBytes = t.TempDir(), 1 },
		"a file":    func(o *fs.Options) { o.CacheDir = "/dev/null" },
	} {
		o := fs.Options{Backend: cluster, Bucket: "box", Dir: dir}
		set(&o)
		if s, err := fs.Mount(t.Context(), o); err == nil || !strings.Contains(err.Error(), "cache directory") {
			t.Errorf("%s: %v", what, err)
			if err == nil {
				ok(t, s.Unmount())
			}
		}
	}
}
