package mounts_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestQueuedCallAppliesOnlyToTheStateThatItSaw(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		h, root := NewHolder(t, n), BoxRoot(t, n)
		changes := map[string]func(file *object.Inode){
			"write": func(file *object.Inode) { WriteAt(t, n, file.ID, 0, []byte("newer")) },
			"chmod": func(file *object.Inode) {
				_, err := n.SetAttr(ctx, file.ID, replication.SetAttr{Mode: new(uint32(0o600))})
				Must(t, err)
			},
			"xattr": func(file *object.Inode) { Must(t, n.SetXattr(ctx, file.ID, "user.a", []byte("b"), false, false)) },
			"read": func(file *object.Inode) {
				_, err := n.Parts.Coord.Apply(ctx, file.ID.Partition(), &namespace.Command{Accessed: &namespace.Accessed{
					Reads: []namespace.Access{{Inode: file.ID, Was: file.Atime, At: file.Atime + 1}}}})
				Must(t, err)
			},
		}
		// Under a quota, each call is applied by itself.
		for _, quota := range []replication.Quota{{}, {Bytes: 1 << 30}} {
			_, err := n.SetQuota(ctx, "box", quota)
			Must(t, err)
			for what, change := range changes {
				for _, op := range []replication.DelegatedOp{replication.DelegatedUnlink, replication.DelegatedRename} {
					seen, err := n.GetAttr(ctx, CreateIn(t, n, root, "file", replication.NewNode{Type: object.TypeRegular, Mode: 0o644}))
					Must(t, err)
					change(seen)
					_, err = n.ApplyBatch(h.Own(), replication.DelegatedBatch{Calls: []replication.DelegatedCall{
						{Op: op, Dir: root, Name: "file", NewName: "moved", Inode: seen.ID, SeenChange: seen.Change, SeenCtime: seen.Ctime}}})
					switch {
					case what != "read":
						assert.Kind(t, err, object.KindConflict)
						Must(t, n.Unlink(ctx, root, "file"))
					case err != nil:
						t.Fatalf("an access time refused call %d: %v", op, err)
					case op == replication.DelegatedRename:
						Must(t, n.Unlink(ctx, root, "moved"))
					}
				}
			}
		}
	})
}

// The holder has queued a create and an unlink when the leadership moves. Another client wants the
// same name and writes to the same file, and is overtaken by the holder's batch.
func TestClaimOutlivesItsLeader(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := ThreeNodes(t), t.Context()
		_, err := nodes[0].CreateBucket(ctx, "box", "me")
		Must(t, err)
		AwaitThreeReplicas(t, nodes[0])
		root, file := BoxRoot(t, nodes[0]), replication.NewNode{Type: object.TypeRegular, Mode: 0o644}
		round := 0
		// On a stalled machine the grace period may end first.
		Eventually(t, "a batch that is sent within the grace period", func() error {
			round++
			h, lock, old := NewHolder(t, nodes[0]), fmt.Sprint("lock", round), fmt.Sprint("old", round)
			seen, _, err := h.Create(replication.DelegatedCreation{Dir: root, Name: old, Reserve: true}, "text")
			if err != nil {
				return err
			}
			claim, err := h.Node.ApplyBatch(h.Own(), replication.DelegatedBatch{Calls: []replication.DelegatedCall{{Op: replication.DelegatedClaim, Dir: root, Names: []string{old}}}})
			if err != nil {
				return err
			}
			leader, _ := h.Node.Parts.Coord.Access.Leader(root.Partition())
			next := nodes[slices.IndexFunc(nodes, func(n *Node) bool { return n.Config.NodeID != leader })]
			if _, err := next.TransferLeadership(ctx, root.Partition(), next.Config.NodeID, time.Minute); err != nil {
				return err
			}
			var others sync.WaitGroup
			defer others.Wait()
			var taken error
			others.Go(func() {
				_, taken = next.Put(ctx, "box", lock, strings.NewReader(""), replication.PutOptions{Cond: replication.Conditions{IfNoneMatch: []string{"*"}}})
			})
			others.Go(func() {
				_, _, _ = next.Write(ctx, seen.ID, 0, strings.NewReader("new"), replication.WriteOptions{Size: 3})
			})
			// Without the claim, both would have been applied by the time that these are.
			for i := range 10 {
				if _, err := next.CreateBucket(ctx, fmt.Sprint("pause-", round, "-", i), "me"); err != nil {
					return err
				}
			}
			applied, err := h.Node.ApplyBatch(h.Own(), replication.DelegatedBatch{Calls: []replication.DelegatedCall{
				{Op: replication.DelegatedCreate, Dir: root, Name: lock, Inode: seen.ID + 1, Node: file},
				{Op: replication.DelegatedUnlink, Dir: root, Name: old, Inode: seen.ID, SeenChange: seen.Change, SeenCtime: seen.Ctime}}})
			err = errors.Join(err, h.Node.Unclaim(h.Own(), []replication.DelegationClaim{{Dir: root, Index: claim.Index}}))
			if others.Wait(); err != nil || applied.Calls != 2 || !object.IsKind(taken, object.KindPrecondition) {
				if round >= 3 {
					t.Fatalf("%d of the holder's calls were applied (%v), and the other create returned %v", applied.Calls, err, taken)
				}
				return errors.New("the holder was overtaken")
			}
			return nil
		})
	})
}
