package replication

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The setting gone-after keeps its ten minutes, so this test cannot pass by waiting for it.
func TestWipedNodeRejoinsAfterRemove(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := threeNodes(t)
		first, data := nodes[0], randomBytes(1, 200_000)
		settled(t, first)
		placed(t, first, 3, nodes...)
		_, err := first.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		must(t, putAgain(t, first, "box", "file", data))
		must(t, nodes[2].Close())

		wiped := memberConfig(t, "n3")
		wiped.Peer, wiped.Join = nodes[2].cfg.Peer, []string{first.cfg.Peer}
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

		eventually(t, "the removal", func() error { return first.Remove(t.Context(), "n3") })
		progress := func(what string, ok func(Progress) bool) {
			eventually(t, what, func() error {
				o, err := first.View(t.Context())
				if err == nil && !(o.Progress.Done() && ok(o.Progress)) {
					err = fmt.Errorf("%+v", o.Progress)
				}
				return err
			})
		}
		progress("two nodes to report missing replicas", func(p Progress) bool { return p.UnderReplicated == wiped.Partitions })
		back := openMember(t, wiped)
		progress("three copies of everything", func(p Progress) bool { return p.UnderReplicated == 0 })
		if countChunks(t, back) < 4 || !bytes.Equal(mustGet(t, back, "file"), data) {
			t.Errorf("the node has %d of 4 chunks, or the file changed", countChunks(t, back))
		}
	})
}
