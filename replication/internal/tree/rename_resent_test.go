package tree_test

import (
	"context"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// resendDecides loses the first response to each deciding entry with a token. With silent, the decider
// does not report the outcome of the first such transaction either.
func resendDecides(t *testing.T, n *Node, silent bool) {
	Intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
		switch {
		case cmd.RefuseTx != nil && silent:
			silent = false
			return nil, object.Errorf(object.KindUnavailable, "the decider does not respond")
		case cmd.Decide != nil && cmd.Token != nil:
			if _, err := send(); err != nil {
				return nil, err
			}
		}
		return send()
	})
}

func TestResentMoveBetweenBucketsMovesItsUsage(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, silent := range []bool{false, true} {
			n, ctx := NewNode(t)
			other, err := n.CreateBucket(ctx, "other", "me")
			Must(t, err)
			MustPut(t, n, "dir/file", []byte("text"))
			resendDecides(t, n, silent)
			Must(t, n.Parts.Rename.Rename(ctx, txn.Mutation{Token: txn.NewSessionToken()}, BoxRoot(t, n), "dir", other.Root, "dir", replication.RenameFlags{}))
			Must(t, n.Parts.Labels.Verify(ctx, func() bool { return true }))
			if from, to := UsageOf(t, n, "box"), UsageOf(t, n, "other"); from != (replication.BucketUsage{}) || to != (replication.BucketUsage{Bytes: 4, Inodes: 2}) {
				t.Errorf("silent=%t: the old bucket uses %+v, and the new one %+v", silent, from, to)
			}
		}
	})
}

func TestResentDirectoryRenameRecordsItsNewName(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root, dir := BoxRoot(t, n), MustPut(t, n, "old/", nil).Inode
		resendDecides(t, n, false)
		send, touched := *n.Parts.Coord.Hooks.Propose.Load(), false
		watch := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
			if cmd, err := namespace.DecodeCommand(entry); err == nil && cmd.SetAttr != nil && cmd.SetAttr.Renamed {
				touched = cmd.SetAttr.Inode == dir.ID && cmd.SetAttr.Hint.Name == "new"
			}
			return send(ctx, id, entry)
		}
		n.Parts.Coord.Hooks.Propose.Store(&watch)
		Must(t, n.Parts.Rename.Rename(ctx, txn.Mutation{Token: txn.NewSessionToken()}, root, "old", root, "new", replication.RenameFlags{}))
		if !touched {
			t.Error("the directory has got neither a new ctime nor a path hint")
		}
	})
}
