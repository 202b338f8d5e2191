package simcluster

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
)

func TestChunksMoveToAnAddedDiskAndAreCounted(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c, ctx := Start(t, Options{Nodes: 1}), t.Context()
		n := c.Nodes[0]
		awaitStored := func(want int) {
			t.Helper()
			Eventually(t, "the counts", func() error {
				chunks, err := n.Chunks()
				c.must(err)
				records, err := n.Records()
				c.must(err)
				if chunks != want || records["extents"] != want || records["control: nodes"] != 1 {
					return fmt.Errorf("%d chunks and the records %v", chunks, records)
				}
				return nil
			})
		}
		_, err := n.Store().CreateBucket(ctx, "box", "")
		c.must(err)
		_, err = n.Store().Put(ctx, "box", "file", bytes.NewReader(testrand.Bytes(1, 128<<10)), replication.PutOptions{Size: 128 << 10})
		c.must(err)
		awaitStored(2)

		first := n.DataDirs()[0]
		c.must(n.AddDisk(ctx))
		c.must(n.DrainDisk(ctx, 0))
		n.Kill()
		c.must(n.AddDisk(ctx))
		n.Start()
		c.must(n.AwaitStart())
		if dirs := n.DataDirs(); len(dirs) != 2 || dirs[0] == first || n.Store().FailedDisks() != 0 {
			t.Errorf("the disks are %v, and %d have failed", dirs, n.Store().FailedDisks())
		}
		c.must(n.DrainDisk(ctx, 0))
		awaitStored(2)
	})
}

func TestNodeServesS3BeforeAndAfterItsUpgrade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var protocol uint64
		c := Start(t, Options{Nodes: 1, S3: true, Prefix: "b", Protocol: formats.PreviousProtocol, Env: func(e *inject.Env) { protocol = e.Protocol }})
		n := c.Nodes[0]
		client := &http.Client{Transport: &http.Transport{DialContext: sim.Net(t).Local.Env().Dial, DisableKeepAlives: true}}
		check := func(want uint64) {
			t.Helper()
			resp, err := client.Get("http://" + n.S3)
			c.must(err)
			if resp.Body.Close(); resp.Header.Get("X-Amz-Request-Id") == "" || protocol != want || n.Name != "b1" {
				t.Errorf("%s started with protocol %d, and responds with %v", n.Name, protocol, resp.Header)
			}
		}
		check(formats.PreviousProtocol)
		c.must(n.Stop())
		n.Protocol = 0
		n.Start()
		c.must(n.AwaitStart())
		check(0)
	})
}
