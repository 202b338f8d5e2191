package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The setting gone-after keeps its ten minutes, so this test cannot pass by waiting for it.
func TestWipedNodeRejoinsAfterRemove(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		first, data := nodes[0], RandomBytes(1, 200_000)
		AwaitThreeReplicas(t, first)
		AwaitPlacement(t, first, 3, nodes...)
		_, err := first.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		Must(t, PutResent(t, first, "box", "file", data))
		Must(t, nodes[2].Close())

		wiped := MemberConfig(t, "n3")
		wiped.Peer, wiped.Join = nodes[2].Config.Peer, []string{first.Config.Peer}
		ctx, advised := context.WithCancel(t.Context())
		defer advised()
		refused := wiped
		refused.Waiting = func(what string) {
			if strings.Contains(what, "'bucketdb cluster remove n3'") {
				advised()
			}
		}
		if _, err := Open(ctx, refused); !object.IsKind(err, object.KindCanceled) {
			t.Fatalf("the wiped node started with %v, want it to name the command and wait", err)
		}

		Eventually(t, "the removal", func() error { return first.Remove(t.Context(), "n3") })
		progress := func(what string, ok func(replication.Progress) bool) {
			Eventually(t, what, func() error {
				o, err := first.View(t.Context())
				if err == nil && !(o.Progress.Done() && ok(o.Progress)) {
					err = fmt.Errorf("%+v", o.Progress)
				}
				return err
			})
		}
		progress("two nodes to report missing replicas", func(p replication.Progress) bool { return p.UnderReplicated == wiped.Partitions })
		back := OpenMember(t, wiped)
		progress("three copies of everything", func(p replication.Progress) bool { return p.UnderReplicated == 0 })
		if CountChunks(t, back) < 4 || !bytes.Equal(MustGet(t, back, "file"), data) {
			t.Errorf("the node has %d of 4 chunks, or the file changed", CountChunks(t, back))
		}
	})
}
