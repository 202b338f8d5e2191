package protect_test

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestMirrorCarriesASuccession(t *testing.T) {
	// Each case says how many of the three changes each point has.
	for name, points := range map[string][]int{"in one point": {3}, "after the hold": {1, 2}, "step by step": {1, 1, 1}} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				source, target := newPair(t, single)
				n, ctx := source.node(), t.Context()
				source.lock(replication.Retention{})
				file := source.put("key", []byte("held"))
				held := n.VersionOf(ctx, bucket, file)
				root, err := n.Resolve(ctx, bucket, "")
				Must(t, err)
				source.addMirror()
				source.sendsHistoryTo(target)

				changes := []func() error{
					func() error { return n.Relock(ctx, file.ID, nil, new(true)) },
					func() error { return n.SnapLocked(ctx, file.ID, root.ID, "key") },
					func() error {
						_, _, err := n.Write(ctx, file.ID, 0, strings.NewReader("accepted"), replication.WriteOptions{Size: 8})
						return err
					},
				}
				for _, count := range points {
					target.link.whileClosed(func() {
						for _, change := range changes[:count] {
							Must(t, change())
						}
					})
					changes = changes[count:]
					source.sendsHistoryTo(target)
				}

				target.wantContents("key", "held", "accepted")
				target.promote()
				_, err = target.node().DeleteVersion(ctx, bucket, "key", held)
				assert.Kind(t, err, object.KindPermission)
			})
		})
	}
}
