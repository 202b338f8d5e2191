package integration

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/chunktest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
)

// chunkBytes is what the chunks of a cluster take.
func chunkBytes(t testing.TB, c *harness.Cluster) (sum int64) {
	t.Helper()
	for _, n := range c.Nodes {
		bytes, err := chunktest.Bytes(n.Storage())
		check(t, err)
		sum += bytes
	}
	return sum
}

// TestShardsOnProcesses: a bucket of two data and two parity shards on four processes,
// written by the command line and through a mount, at twice the data's size; one
// process is killed and both go on; then its data becomes copies.
func TestShardsOnProcesses(t *testing.T) {
	need.Long(t)
	c := newCluster(t, harness.ClusterOptions{Nodes: 3})
	first := c.Nodes[0]
	if out, err := tryCLI(t, first, "mb", "box", "--scheme", "rs:2+2"); err == nil || !strings.Contains(out, "the cluster has 3") {
		t.Fatalf("%v %s", err, out)
	}
	last, err := c.Add(t.Context())
	check(t, err)
	check(t, last.Start(t.Context()))
	eventually(t, "the fourth node to take data", func() bool {
		out, err := tryCLI(t, last, "mb", "box", "--scheme", "rs:2+2")
		if err != nil && !strings.Contains(out, "the cluster has 3") {
			t.Fatalf("%v %s", err, out)
		}
		return err == nil
	})
	wantWords(t, cli(t, first, "storage", "box"), "rs:2+2")
	dir, megabytes := t.TempDir(), need.Size(24, 200)
	sh(t, dir, `head -c "$1"M /dev/urandom > a; head -c "$1"M /dev/urandom > b`, strconv.Itoa(megabytes))
	cli(t, first, "cp", dir+"/a", "bd://box/dir/a")
	m := mount(t, first, "box")
	sh(t, dir, `mkdir "$1/made"; cp b "$1/made/b"`, m.Dir)
	logical := float64(2 * megabytes << 20)
	over := func() float64 { return float64(chunkBytes(t, c)) / logical }
	eventually(t, "all shards", func() bool { return over() >= 2 })
	if o := over(); o > 2*1.02 {
		t.Fatalf("the data takes %.3f times its size", o)
	}

	check(t, c.Nodes[2].Kill())
	sh(t, dir, `cmp a "$1/dir/a"; cmp b "$1/made/b"; cp a "$1/made/c"; rm "$1/made/c"`, m.Dir)
	cli(t, last, "cp", "bd://box/made/b", dir+"/back")
	sh(t, dir, `cmp b back`)
	check(t, c.Nodes[2].Start(t.Context()))

	cli(t, last, "storage", "box", "replicated:3")
	eventually(t, "the shards to become copies", func() bool {
		var b api.Bucket
		out, err := tryCLI(t, last, "storage", "--json", "box")
		return err == nil && json.Unmarshal([]byte(out), &b) == nil && b.Rewriting == nil && b.Storage.Copies == 3
	})
	sh(t, dir, `cmp a "$1/dir/a"; cmp b "$1/made/b"`, m.Dir)
	cli(t, c.Nodes[2], "cp", "bd://box/dir/a", dir+"/again")
	sh(t, dir, `cmp a again`)
}

// eventually waits for what a cluster of processes does in the background.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(3 * time.Minute); !ok(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("gave up waiting for %s", what)
		}
	}
}

// TestCompressionOfABucket: every holder compresses as the bucket says, whatever its own flag, also when it gets the chunk by a repair.
func TestCompressionOfABucket(t *testing.T) {
	need.Long(t)
	c := newCluster(t, harness.ClusterOptions{Nodes: 3})
	first, dir := c.Nodes[0], t.TempDir()
	sh(t, dir, `seq -f "line %g is like all the others" 30000 > text`)
	cli(t, first, "mb", "box")
	if out, err := tryCLI(t, first, "bucket", "compression", "box", "gzip"); err == nil || !strings.Contains(out, "use zstd") {
		t.Fatalf("%v %s", err, out)
	}
	m := mount(t, first, "box")
	want := map[chunk.Compression]int{}
	kept := func() bool {
		return !slices.ContainsFunc(c.Nodes, func(n *harness.Node) bool { return !maps.Equal(compressionsAt(t, n), want) })
	}
	for _, s := range []struct {
		name string
		kind chunk.Compression
	}{{"none", chunk.None}, {"default", chunk.S2}, {"zstd", chunk.Zstd}} {
		cli(t, first, "bucket", "compression", "box", s.name)
		wantWords(t, cli(t, c.Nodes[1], "bucket", "compression", "box"), s.name)
		cli(t, first, "cp", dir+"/text", "bd://box/"+s.name)
		sh(t, dir, `mkdir -p "$1/a/b"; cp text "$1/a/b/$2"; cmp text "$1/$2"`, m.Dir, s.name)
		want[s.kind] += 2
		eventually(t, "chunks that are kept as "+s.name, kept)
	}
	check(t, c.Nodes[2].Kill())
	cli(t, c.Nodes[1], "cp", dir+"/text", "bd://box/a/b/missed")
	want[chunk.Zstd]++
	check(t, c.Nodes[2].Start(t.Context()))
	eventually(t, "the copy that was missed", kept)
}

// compressionsAt counts a node's chunks by the compression that their headers name (storage/chunk/format.go).
func compressionsAt(t testing.TB, n *harness.Node) map[chunk.Compression]int {
	count := map[chunk.Compression]int{}
	list, err := chunktest.List(n.Storage())
	check(t, err)
	for _, c := range list {
		if b, err := c.Read(); err == nil {
			count[chunk.Compression(b[10])]++
		}
	}
	return count
}
