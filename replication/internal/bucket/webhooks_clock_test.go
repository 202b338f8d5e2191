package bucket_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestWebhookDoesNotWaitForAWrongClock(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var ahead atomic.Int64
		cfg, ctx := NewConfig(t), t.Context()
		cfg.Env.WallClock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		n, r := OpenNode(t, cfg), NewReceiver(t)
		box, err := n.CreateBucket(ctx, "box", "me")
		Must(t, err)
		r.Tell(t, n, "box", nil)
		ahead.Store(int64(24 * time.Hour))
		WriteAt(t, n, CreateIn(t, n, box.Root, "f", replication.NewNode{Type: object.TypeRegular, Mode: 0o644}), 0, []byte("text"))
		ahead.Store(0)
		r.Wait(t, "ObjectCreated:Put f 4")
	})
}
