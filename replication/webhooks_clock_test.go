package replication

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestWebhookDoesNotWaitForAWrongClock(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var ahead atomic.Int64
		cfg, ctx := testConfig(t), t.Context()
		cfg.Env.WallClock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		n, r := openNode(t, cfg), newReceiver(t)
		box, err := n.CreateBucket(ctx, "box", "me")
		must(t, err)
		r.tell(t, n, "box", nil)
		ahead.Store(int64(24 * time.Hour))
		writeAt(t, n, createIn(t, n, box.Root, "f", NewNode{Type: object.TypeRegular, Mode: 0o644}), 0, []byte("text"))
		ahead.Store(0)
		r.wait(t, "ObjectCreated:Put f 4")
	})
}
