package tree_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fenceAbove sets the fence of another attempt of a retry. That begins with the bytes of high.
func fenceAbove(t *testing.T, n *Node, retry context.Context, id object.PartitionID, high []byte) {
	t.Helper()
	token := n.Parts.MutationOf(retry).LogToken()
	token.Fence = append(high, make([]byte, len(object.FenceID{})-len(high))...)
	_, err := n.Parts.Coord.Apply(t.Context(), id, &namespace.Command{Token: token, Fence: &namespace.Fence{}})
	Must(t, err)
}

// Each retry whose connection was reset has left its fence, and the highest of them stays.
func TestRetryOvercomesTheFencesOfEarlierRetries(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root, err := n.Resolve(ctx, "box", "")
		Must(t, err)
		_, retry := Attempts(ctx)
		fenceAbove(t, n, retry, root.ID.Partition(), []byte{0xff, 0xff})
		_, _, err = n.Create(retry, root.ID, "dir", replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}, true)
		Must(t, err)
	})
}

// The other retry may never finish, so this one must not report that it has lost.
func TestMkdirThatAnotherRetryHasFencedGoesOn(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root, err := n.Resolve(ctx, "box", "")
		Must(t, err)
		_, retry := Attempts(ctx)
		var fenced atomic.Bool
		WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.Token != nil && c.Fence == nil && !fenced.Swap(true) {
				fenceAbove(t, n, retry, root.ID.Partition(), []byte{0xff, 0xff, 0xff})
			}
			return propose()
		})
		if _, _, err = n.Create(retry, root.ID, "dir", replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}, true); err != nil || !fenced.Load() {
			t.Errorf("mkdir returned %v; it was fenced: %t", err, fenced.Load())
		}
	})
}

// The retry fails before it has an entry to propose, while the entry of the first attempt is in flight.
func TestRefusedRetryFencesTheFirstAttempt(t *testing.T) {
	appendTo := func(ctx context.Context, n *Node) error {
		_, err := patch(replication.UnderKey(ctx, "box", "k"), n, "k", "+")
		return err
	}
	copyIf := func(ctx context.Context, n *Node) error {
		_, err := n.Copy(ctx, "box", "k", "box", "copy", replication.CopyOptions{SourceCond: replication.Conditions{IfMatch: []string{"tag"}}})
		return err
	}
	for name, c := range map[string]struct {
		change   func(context.Context, *Node) error
		replaced bool
		want     object.Kind
	}{
		"patch of a missing key":   {appendTo, false, object.KindNotFound},
		"copy of a missing key":    {copyIf, false, object.KindNotFound},
		"copy of a changed source": {copyIf, true, object.KindPrecondition},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := NewNode(t)
				_, err := n.Put(ctx, "box", "k", strings.NewReader("old"), replication.PutOptions{Size: 3, ETag: "tag"})
				Must(t, err)
				first, retry := Attempts(ctx)
				BeforeEntry(n, func(c *namespace.Command) bool { return c.Token != nil }, func() {
					Must(t, n.RenameObject(ctx, "box", "k", "box", "away", replication.RenameFlags{}))
					if c.replaced {
						MustPut(t, n, "k", []byte("new"))
					}
					assert.Kind(t, c.change(retry, n), c.want)
					Must(t, n.RenameObject(ctx, "box", "away", "box", "k", replication.RenameFlags{}))
				})
				firstErr := c.change(first, n)
				_, err = n.Stat(ctx, "box", "copy")
				if got := string(MustGet(t, n, "k")); firstErr == nil || err == nil || got != "old" {
					t.Errorf("the first attempt was applied after its retry had failed: %q, %v", got, errors.Join(firstErr, err))
				}
			})
		})
	}
}

func TestRetriedPartFindsItsResultWhenItsBodyCannotBeStored(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		up, err := n.CreateUpload(ctx, "box", "k", replication.PutOptions{})
		Must(t, err)
		first, retry := Attempts(ctx)
		part, err := n.PutPart(first, "box", "k", up.ID, 1, strings.NewReader("part"), 4)
		Must(t, err)
		full := ErrReader{Err: object.Errorf(object.KindNoSpace, "the disk is full")}
		if again, err := n.PutPart(retry, "box", "k", up.ID, 1, full, 4); err != nil || again.ETag != part.ETag {
			t.Errorf("the retry returned %+v, %v", again, err)
		}
	})
}

// The mount reports a refused step as lost, so the first attempt must not store it afterwards.
func TestStepThatAQuotaRefusesFencesTheFirstAttempt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		q := NewLogIn(t, n, DirApartFrom(t, n, "dir"))
		setQuota := func(bytes int64) {
			_, err := n.SetQuota(ctx, "box", replication.Quota{Bytes: bytes})
			Must(t, err)
		}
		log := replication.QueuedLog{Steps: []replication.QueuedStep{q.File("f", "text")}}
		first := quota.WithClient(q.Context(log.Steps[0], false), quota.Client{Queues: true})
		retry := quota.WithClient(q.Context(log.Steps[0], true), quota.Client{Queues: true})
		BeforeEntry(n, func(c *namespace.Command) bool { return c.Batch != nil }, func() {
			setQuota(1)
			_, err := n.ApplyLog(retry, log)
			assert.Kind(t, err, object.KindQuota)
			setQuota(0)
		})
		_, firstErr := n.ApplyLog(first, log)
		if _, err := n.Stat(ctx, "box", "dir/f"); firstErr == nil || err == nil {
			t.Errorf("the first attempt was applied after its retry had failed: %v", errors.Join(firstErr, err))
		}
	})
}
