package integration

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
)

// TestCacheDirectory: what a killed mount had read is there for the next one, which asks for nothing but what changed.
func TestCacheDirectory(t *testing.T) {
	need.FUSE(t)
	n := startNode(t)
	cli(t, n, "mb", "box")
	body := make([]byte, 9<<20+12345)
	_, _ = testrand.Reader(7).Read(body)
	src, cache, dir := filepath.Join(t.TempDir(), "f"), t.TempDir(), filepath.Join(t.TempDir(), "mnt")
	put := func() {
		t.Helper()
		check(t, os.WriteFile(src, body, 0o600))
		cli(t, n, "cp", src, "bd://box/f")
	}
	start := func() *harness.Mount {
		t.Helper()
		m, err := harness.StartMount(t.Context(), n.Binary, n.URL(), "box", dir, "--cache-dir", cache, "--cache-size", "100M")
		check(t, err)
		return m
	}
	same := func() error {
		got, err := os.ReadFile(filepath.Join(dir, "f"))
		if err == nil && !bytes.Equal(got, body) {
			err = fmt.Errorf("%d bytes of %d, or others", len(got), len(body))
		}
		return err
	}
	put()
	killed := start()
	check(t, same())
	check(t, killed.Kill())
	_ = killed.Detach() // it says that the process was killed
	m := start()
	t.Cleanup(func() { check(t, m.Detach()) })
	check(t, same())
	// What the killed one read last may not have been kept yet.
	if hits := stat(t, dir, "bucketdb_mount_cache_hit_bytes_total"); hits < float64(len(body)/2) {
		t.Errorf("%.0f of %d bytes came from the cache directory", hits, len(body))
	}
	copy(body[5<<20:], "changed")
	put()
	check(t, harness.Poll(t.Context(), time.Minute, same)) // the name is believed for a second
}

var metric = regexp.MustCompile(`(?m)^([a-z_]+) (\S+)$`)

// stat is a value in a mount's .stats.
func stat(t *testing.T, dir, name string) float64 {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, ".stats"))
	check(t, err)
	for _, m := range metric.FindAllStringSubmatch(string(text), -1) {
		if m[1] == name {
			v, err := strconv.ParseFloat(m[2], 64)
			check(t, err)
			return v
		}
	}
	t.Fatalf(".stats has no %s:\n%s", name, text)
	return 0
}
