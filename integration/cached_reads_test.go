package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/common/expfmt"
	prommodel "github.com/prometheus/common/model"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// sentToMounts returns the bytes of a node's responses that can carry file content.
func sentToMounts(t *testing.T, n *harness.Node) (sum int) {
	t.Helper()
	page, err := client(t, n, api.ClientOptions{}).Metrics(t.Context())
	check(t, err)
	defer page.Close()
	parser := expfmt.NewTextParser(prommodel.UTF8Validation)
	families, err := parser.TextToMetricFamilies(page)
	check(t, err)
	for _, m := range families["bucketdb_http_sent_bytes_total"].GetMetric() {
		for _, label := range m.GetLabel() {
			if strings.HasPrefix(label.GetValue(), "/fs/") {
				sum += int(m.GetCounter().GetValue())
			}
		}
	}
	return sum
}

func TestWarmupSparesReadsTheirContent(t *testing.T) {
	t.Parallel()
	const small = 60 << 10 // it would arrive with its open
	n := startNode(t)
	cli(t, n, "mb", "data")
	c, total := client(t, n, api.ClientOptions{}), 0
	files := map[string][]byte{}
	for i, size := range []int{0, small, small, small, 300 << 10, 9<<20 + 123} {
		name := fmt.Sprintf("set/%d/%d", i%2, i)
		files[name], total = testrand.Bytes(uint64(i), size), total+size
		_, err := c.Put(t.Context(), "data", name, bytes.NewReader(files[name]), api.PutOptions{})
		check(t, err)
	}
	flags := []string{"--cache-dir", t.TempDir(), "--cache-size", "64M", "--cache-ttl", "10m"}
	m := mount(t, n, "data", flags...)
	type result struct {
		Files, Bytes int
		Fetched      int `json:"fetched_bytes"`
	}
	for _, fetched := range []int{total, 0} {
		var got result
		check(t, json.Unmarshal([]byte(cli(t, n, "warmup", "--json", m.Dir+"/set", m.Dir+"/set/0/4")), &got))
		if want := (result{len(files), total, fetched}); got != want {
			t.Errorf("warmup reports %+v, want %+v", got, want)
		}
	}
	// A node counts the bytes of a response after it has sent them.
	eventually(t, "the node has counted the warmup", func() bool { return sentToMounts(t, n) >= total })
	before := sentToMounts(t, n)
	for _, m := range []*harness.Mount{m, mount(t, n, "data", flags...), mount(t, n, "data", append(flags, "--no-delegations")...)} {
		for name, want := range files {
			if got, err := os.ReadFile(filepath.Join(m.Dir, name)); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s: %d bytes of %d, or others: %v", name, len(got), len(want), err)
			}
		}
	}
	if sent := sentToMounts(t, n) - before; sent >= small {
		t.Errorf("the node sent %d bytes, which is more than attributes", sent)
	}

	_, err := c.Put(t.Context(), "data", "set/1/1", strings.NewReader("changed"), api.PutOptions{})
	check(t, err)
	eventually(t, "the new content replaces the cached one", func() bool {
		got, _ := os.ReadFile(m.Dir + "/set/1/1")
		return string(got) == "changed"
	})

	check(t, os.WriteFile(m.Dir+"/large", nil, 0o644))
	check(t, os.Truncate(m.Dir+"/large", 49<<20))
	uncached := mount(t, n, "data")
	for says, paths := range map[string][]string{
		"they need 49.2 MiB, and the cache directory keeps 48.0 MiB": {m.Dir + "/large"},
		"has no cache directory":  {uncached.Dir},
		"not on a BucketDB mount": {t.TempDir()},
		"no such file":            {m.Dir + "/missing"},
	} {
		if code, out := exitCode(t, n, append([]string{"warmup"}, paths...)...); code != 1 || !strings.Contains(out, says) {
			t.Errorf("warmup %v: exit code %d, want %q in: %s", paths, code, says, out)
		}
	}

	var top struct {
		Mount struct {
			Memory int `json:"memory_bytes"`
		}
	}
	check(t, json.Unmarshal([]byte(cli(t, n, "top", m.Dir, "--json", "--count", "1", "--interval", "10ms")), &top))
	if top.Mount.Memory == 0 {
		t.Error("top shows no memory of the mount")
	}
}

func TestCachedBlocksOutliveOtherChanges(t *testing.T) {
	t.Parallel()
	const size, block = 70 << 20, 1 << 20 // more than one window of fingerprints
	n := startNode(t)
	cli(t, n, "mb", "data")
	cli(t, n, "cluster", "jobs", "pause", "chunk-cleaner") // it would rewrite the chunk that the test cuts in half
	flags := []string{"--cache-dir", t.TempDir(), "--cache-size", "256M"}
	own, other, local := mount(t, n, "data", flags...), mount(t, n, "data"), t.TempDir()
	check(t, os.WriteFile(local+"/f", testrand.Bytes(1, size), 0o644))
	sh(t, local, `cp f "$1"`, other.Dir)
	cli(t, n, "warmup", own.Dir)
	eventually(t, "the node has counted the warmup", func() bool { return sentToMounts(t, n) >= size })
	for i, c := range []struct {
		change string
		blocks int
	}{
		{"touch f", 0},
		{"echo more >>f", 1},
		{"echo new | dd of=f bs=1 seek=$((64 * 1024 * 1024 - 2)) conv=notrunc status=none", 2},
		{"fallocate -p -o 5000000 -l 10 f", 1},
		{"truncate -s 66M f && truncate -s 67M f", 1},
		{"chmod 600 f && touch -d yesterday f", 0},
	} {
		sh(t, []string{own.Dir, other.Dir}[i%2], c.change)
		sh(t, local, c.change)
		before := sentToMounts(t, n)
		sh(t, local, `cmp f "$1"/f`, own.Dir)
		if sent := sentToMounts(t, n) - before; sent > c.blocks*block+block/4 {
			t.Errorf("after %q, the node has sent %d bytes", c.change, sent)
		}
		cli(t, n, "warmup", own.Dir) // so that the last block is stored by now
		check(t, own.Unmount())
		own = mount(t, n, "data", flags...)
	}
}

func TestScatteredFaultsFetchLittle(t *testing.T) {
	t.Parallel()
	const faults, apart, most = 16, 4 << 20, 256 << 10
	n := startNode(t)
	cli(t, n, "mb", "data")
	data := testrand.Bytes(1, (faults+1)*apart)
	check(t, errorOf(client(t, n, api.ClientOptions{}).Put(t.Context(), "data", "f", bytes.NewReader(data), api.PutOptions{})))
	mapping, err := unix.Mmap(int(openUntilEnd(t, mount(t, n, "data").Dir+"/f", 0).Fd()), 0, len(data), unix.PROT_READ, unix.MAP_SHARED)
	check(t, err)
	defer func() { check(t, unix.Munmap(mapping)) }()
	before := sentToMounts(t, n)
	for at := faults * apart; at > 0; at -= apart {
		if mapping[at] != data[at] {
			t.Errorf("byte %d differs", at)
		}
	}
	if sent := sentToMounts(t, n) - before; sent > faults*most+most {
		t.Errorf("%d page faults have fetched %d bytes", faults, sent)
	}
}
