package replication

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestQueuedCallAppliesOnlyToTheStateThatItSaw(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		h, root := newHolder(t, n), boxRoot(t, n)
		changes := map[string]func(file *object.Inode){
			"write": func(file *object.Inode) { writeAt(t, n, file.ID, 0, []byte("newer")) },
			"chmod": func(file *object.Inode) {
				_, err := n.SetAttr(ctx, file.ID, SetAttr{Mode: new(uint32(0o600))})
				must(t, err)
			},
			"xattr": func(file *object.Inode) { must(t, n.SetXattr(ctx, file.ID, "user.a", []byte("b"), false, false)) },
			"read": func(file *object.Inode) {
				_, err := n.coord.Apply(ctx, file.ID.Partition(), &namespace.Command{Accessed: &namespace.Accessed{
					Reads: []namespace.Access{{Inode: file.ID, Was: file.Atime, At: file.Atime + 1}}}})
				must(t, err)
			},
		}
		// Under a quota, each call is applied by itself.
		for _, quota := range []Quota{{}, {Bytes: 1 << 30}} {
			_, err := n.SetQuota(ctx, "box", quota)
			must(t, err)
			for what, change := range changes {
				for _, op := range []DelegatedOp{DelegatedUnlink, DelegatedRename} {
					seen, err := n.GetAttr(ctx, createIn(t, n, root, "file", NewNode{Type: object.TypeRegular, Mode: 0o644}))
					must(t, err)
					change(seen)
					_, err = n.ApplyBatch(h.own(), DelegatedBatch{Calls: []DelegatedCall{
						{Op: op, Dir: root, Name: "file", NewName: "moved", Inode: seen.ID, SeenChange: seen.Change, SeenCtime: seen.Ctime}}})
					switch {
					case what != "read":
						assert.Kind(t, err, object.KindConflict)
						must(t, n.Unlink(ctx, root, "file"))
					case err != nil:
						t.Fatalf("an access time refused call %d: %v", op, err)
					case op == DelegatedRename:
						must(t, n.Unlink(ctx, root, "moved"))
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
		nodes, ctx := threeNodes(t), t.Context()
		_, err := nodes[0].CreateBucket(ctx, "box", "me")
		must(t, err)
		settled(t, nodes[0])
		root, file := boxRoot(t, nodes[0]), NewNode{Type: object.TypeRegular, Mode: 0o644}
		round := 0
		// On a stalled machine the grace period may end first.
		eventually(t, "a batch that is sent within the grace period", func() error {
			round++
			h, lock, old := newHolder(t, nodes[0]), fmt.Sprint("lock", round), fmt.Sprint("old", round)
			seen, _, err := h.create(DelegatedCreation{Dir: root, Name: old, Reserve: true}, "text")
			if err != nil {
				return err
			}
			claim, err := h.n.ApplyBatch(h.own(), DelegatedBatch{Calls: []DelegatedCall{{Op: DelegatedClaim, Dir: root, Names: []string{old}}}})
			if err != nil {
				return err
			}
			leader, _ := h.n.coord.Access.Leader(root.Partition())
			next := nodes[slices.IndexFunc(nodes, func(n *Node) bool { return n.cfg.NodeID != leader })]
			if _, err := next.TransferLeadership(ctx, root.Partition(), next.cfg.NodeID, time.Minute); err != nil {
				return err
			}
			var others sync.WaitGroup
			defer others.Wait()
			var taken error
			others.Go(func() {
				_, taken = next.Put(ctx, "box", lock, strings.NewReader(""), PutOptions{Cond: Conditions{IfNoneMatch: []string{"*"}}})
			})
			others.Go(func() { _, _, _ = next.Write(ctx, seen.ID, 0, strings.NewReader("new"), WriteOptions{Size: 3}) })
			// Without the claim, both would have been applied by the time that these are.
			for i := range 10 {
				if _, err := next.CreateBucket(ctx, fmt.Sprint("pause-", round, "-", i), "me"); err != nil {
					return err
				}
			}
			applied, err := h.n.ApplyBatch(h.own(), DelegatedBatch{Calls: []DelegatedCall{
				{Op: DelegatedCreate, Dir: root, Name: lock, Inode: seen.ID + 1, Node: file},
				{Op: DelegatedUnlink, Dir: root, Name: old, Inode: seen.ID, SeenChange: seen.Change, SeenCtime: seen.Ctime}}})
			err = errors.Join(err, h.n.Unclaim(h.own(), []DelegationClaim{{Dir: root, Index: claim.Index}}))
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
