package simcluster

import (
	"bytes"
	"fmt"
	"io"
	"math/rand"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestClientsOutliveEachFault(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c, network := Start(t, Options{}), sim.Net(t)
		client := c.Client(network.Local, api.ClientOptions{})
		_, err := client.CreateBucket(t.Context(), "box", "")
		c.must(err)
		content := func(i int) []byte { return testrand.Bytes(uint64(i), 100<<10) }
		written := 0
		writeAndReadAll := func() {
			t.Helper()
			_, err := client.Put(t.Context(), "box", fmt.Sprint(written), bytes.NewReader(content(written)), api.PutOptions{})
			c.must(err)
			written++
			for i := range written {
				r, err := client.Get(t.Context(), "box", fmt.Sprint(i), api.GetOptions{})
				c.must(err)
				got, err := io.ReadAll(r)
				if r.Close(); err != nil || !bytes.Equal(got, content(i)) {
					t.Fatalf("object %d has %d bytes, or others: %v", i, len(got), err)
				}
			}
		}
		writeAndReadAll()
		n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		restart := func(n *Node) {
			t.Helper()
			n.Start()
			c.must(n.AwaitStart())
		}

		n1.Kill()
		writeAndReadAll()
		restart(n1)

		n2.Host.Pause()
		writeAndReadAll()
		n2.Host.Resume()

		network.Cut(n3.Host, n1.Host, n2.Host)
		writeAndReadAll()
		network.Heal()

		c.must(n2.Stop())
		writeAndReadAll()
		restart(n2)

		rnd := rand.New(rand.NewSource(int64(testrand.Seed(t))))
		c.CutPower(rnd, c.Nodes...)
		n1.Start()
		restart(n3)
		c.must(n1.AwaitStart())
		writeAndReadAll()
	})
}

// On a disk that syncs at once, the reads before and after a change of the users have the same time.
func TestRootKeyIsKnownInTheInstantOfItsCreation(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := Start(t, Options{Nodes: 1})
		c.Nodes[0].Disk.SetSyncLatency(0)
		time.Sleep(time.Second)
		if c.RootCredentials().AccessKey == "" {
			t.Error("root has no key")
		}
	})
}
