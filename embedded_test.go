//go:build linux

package bucketdb_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb"
	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// address is a free one on loopback.
func address(t testing.TB) string {
	t.Helper()
	addr, err := harness.FreeAddress()
	check(t, err)
	return addr
}

// everywhere waits until everything is at its place, seen from each of the nodes.
func everywhere(t testing.TB, nodes []*bucketdb.BucketDB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for i, db := range nodes {
		for tick := time.NewTicker(250 * time.Millisecond); ; {
			o, err := db.Node().View(ctx)
			if err == nil && o.Progress.Done() && len(o.Nodes) == len(nodes) {
				break
			}
			select {
			case <-ctx.Done():
				t.Fatalf("node %d sees %+v: %v", i+1, o.Progress, err)
			case <-tick.C:
			}
		}
	}
}

// TestThreeEmbedded: three programs embed a node each, and are a cluster: what is put at
// one is read at the others, and when one is closed the others go on, until it is back.
func TestThreeEmbedded(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	var configs []*bucketdb.Config
	var nodes []*bucketdb.BucketDB
	open := func(cfg *bucketdb.Config) *bucketdb.BucketDB {
		t.Helper()
		db, err := bucketdb.Open(ctx, cfg)
		check(t, err)
		t.Cleanup(func() { _ = db.Close() })
		return db
	}
	for i := range 3 {
		cfg := config(t, t.TempDir())
		cfg.Cluster = bucketdb.ClusterConfig{NodeID: fmt.Sprintf("n%d", i+1), HTTPAddr: address(t), Bootstrap: i == 0}
		if i > 0 {
			cfg.Cluster.Join = []string{configs[0].Cluster.HTTPAddr}
		}
		configs, nodes = append(configs, cfg), append(nodes, open(cfg))
	}
	everywhere(t, nodes)
	check(t, nodes[1].CreateBucket("box", "admin"))
	want := map[string][]byte{}
	put := func(at int, key string, size int) {
		t.Helper()
		want[key] = noise(uint64(len(want)), size)
		if _, err := nodes[at].PutObjectContext(ctx, "box", key, want[key], nil); err != nil {
			t.Fatalf("%s at node %d: %v", key, at+1, err)
		}
	}
	read := func(at int) {
		t.Helper()
		found := 0
		for o, err := range nodes[at].AllObjects(ctx, "box", "") {
			check(t, err)
			r, err := nodes[at].OpenObject(ctx, "box", o.Key, nil)
			check(t, err)
			got, err := io.ReadAll(r)
			if err != nil || !bytes.Equal(got, want[o.Key]) {
				t.Fatalf("%s at node %d has %d bytes of %d, or others: %v", o.Key, at+1, len(got), len(want[o.Key]), err)
			}
			check(t, r.Close())
			found++
		}
		if found != len(want) {
			t.Fatalf("node %d lists %d objects of %d", at+1, found, len(want))
		}
	}
	for i := range 12 {
		put(i%3, fmt.Sprintf("d%d/all", i), 1+i*50_000) // inline, and up to three chunks
	}
	for at := range nodes {
		read(at)
	}
	for gone := range nodes {
		check(t, nodes[gone].Close())
		for i := range 6 {
			put((gone+1+i%2)%3, fmt.Sprintf("d%d/without %d", i, gone+1), 1+i*60_000)
		}
		read((gone + 1) % 3)
		read((gone + 2) % 3)
		nodes[gone] = open(configs[gone])
		read(gone)
	}
}
