package replication

import (
	"context"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// resendDecides loses the first response to each deciding entry with a token. With silent, the decider
// does not report the outcome of the first such transaction either.
func resendDecides(t *testing.T, n *Node, silent bool) {
	intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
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
			n, ctx := newNode(t)
			other, err := n.CreateBucket(ctx, "other", "me")
			must(t, err)
			mustPut(t, n, "dir/file", []byte("text"))
			resendDecides(t, n, silent)
			must(t, n.rename.Rename(ctx, txn.Mutation{Token: txn.NewSessionToken()}, boxRoot(t, n), "dir", other.Root, "dir", RenameFlags{}))
			must(t, n.labels.Verify(ctx, func() bool { return true }))
			if from, to := used(t, n, "box"), used(t, n, "other"); from != (BucketUsage{}) || to != (BucketUsage{Bytes: 4, Inodes: 2}) {
				t.Errorf("silent=%t: the old bucket uses %+v, and the new one %+v", silent, from, to)
			}
		}
	})
}

func TestResentDirectoryRenameRecordsItsNewName(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root, dir := boxRoot(t, n), mustPut(t, n, "old/", nil).Inode
		resendDecides(t, n, false)
		send, touched := *n.coord.Hooks.Propose.Load(), false
		watch := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
			if cmd, err := namespace.DecodeCommand(entry); err == nil && cmd.SetAttr != nil && cmd.SetAttr.Renamed {
				touched = cmd.SetAttr.Inode == dir.ID && cmd.SetAttr.Hint.Name == "new"
			}
			return send(ctx, id, entry)
		}
		n.coord.Hooks.Propose.Store(&watch)
		must(t, n.rename.Rename(ctx, txn.Mutation{Token: txn.NewSessionToken()}, root, "old", root, "new", RenameFlags{}))
		if !touched {
			t.Error("the directory has got neither a new ctime nor a path hint")
		}
	})
}
