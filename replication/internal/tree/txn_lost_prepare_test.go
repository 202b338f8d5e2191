package tree_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestTransactionIsRepeatedAfterALostPrepare(t *testing.T) {
	for _, applied := range []bool{false, true} {
		t.Run(fmt.Sprint("applied=", applied), func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := NewNode(t)
				here, there := DirIn(t, n, BoxRoot(t, n), "here", 1), DirIn(t, n, BoxRoot(t, n), "there", 2)
				file := NewFile(t, n, here, "f", "text").ID
				DirIn(t, n, here, "dir", 2)
				var losses atomic.Int32
				WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
					if c.Prepare == nil || losses.Add(-1) < 0 {
						return propose()
					}
					if applied {
						_, _ = propose() // its result is lost
					}
					return nil, object.Errorf(object.KindTimeout, "the leader has died")
				})
				put := func(key string) error {
					_, err := n.Put(ctx, "box", key, strings.NewReader(""), replication.PutOptions{})
					return err
				}
				for i, change := range []func() error{
					func() error { return put("dir/") },
					func() error { return put("implicit/file") },
					func() error { return n.Rmdir(ctx, here, "dir") },
					func() error { return n.LinkObject(ctx, "box", "here/f", "box", "there/link") },
					func() error { return n.Rename(ctx, here, "f", there, "f", replication.RenameFlags{}) },
					func() error { _, err := n.CreateBucket(ctx, "new", "me"); return err },
				} {
					losses.Store(1)
					if err := change(); err != nil || losses.Load() >= 0 {
						t.Errorf("change %d was not repeated: %v", i, err)
					}
				}
				losses.Store(1000)
				assert.Kind(t, put("never/"), object.KindUnavailable)
				losses.Store(0)
				time.Sleep(3 * time.Minute)
				CheckWholeAtRest(t, n)
				if got, err := n.GetAttr(ctx, file); err != nil || got.Nlink != 2 {
					t.Errorf("the file is %+v: %v", got, err)
				}
			})
		})
	}
}
