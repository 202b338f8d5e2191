package server

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
)

// join starts a second node with its own server, in the cluster of a node that listens on peer.
func (f *fixture) join(peer string) *fixture {
	t, process, disk := f.t, f.host.NewProcess(), sim.NewDisk(f.t)
	config := replication.Config{NodeID: "n2", API: "127.0.0.1:2", Peer: "127.0.0.1:7002", Join: []string{peer},
		Partitions: 4, ChunkSize: testChunk, Env: process.Env(), FS: disk.Mount(process), MetadataPath: disk.Dir,
		StoragePaths: []string{filepath.Join(disk.Dir, "chunks")}}
	config.Env.MemTable = 2 << 20
	second := *f
	var err error
	second.node, err = replication.Open(t.Context(), config)
	check(t, err)
	t.Cleanup(func() { check(t, second.node.Close()) })
	second.s, err = New(second.node, f.s.opts)
	check(t, err)
	second.addr = serveOn(t, second.s, config.Env)
	return &second
}

func TestNodeYieldsToAUserOfAnotherNode(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const peer = "127.0.0.1:7001"
		first := newFixture(t, Options{RequireAuth: true}, func(c *replication.Config) {
			c.NodeID, c.API, c.Peer = "n1", "127.0.0.1:1", peer
		})
		busy, quiet := first.neighbor("busy"), first.neighbor("quiet")
		second := first.join(peer)
		sharedAfter := func(d time.Duration, atSecond string) bool {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
				first.want(200, "GET", "/buckets", "", as(busy))
				second.want(200, "GET", "/buckets", "", atSecond)
			}
			return first.s.admission.Scheduler().Shared()
		}
		if sharedAfter(10*time.Second, as(busy)) {
			t.Error("a user of two nodes yields to itself")
		}
		if !sharedAfter(time.Second, as(quiet)) {
			t.Error("the first node does not yield to the user of the second")
		}
		if sharedAfter(10*time.Second, as(busy)) {
			t.Error("the first node yields to a user who has left")
		}
	})
}
