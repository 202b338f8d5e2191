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
		root := BoxRoot(t, n)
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
		for what, change := range changes {
			for _, op := range []replication.QueuedOp{replication.QueuedUnlink, replication.QueuedRename} {
				seen, err := n.GetAttr(ctx, CreateIn(t, n, root, "file", replication.NewNode{Type: object.TypeRegular, Mode: 0o644}))
				Must(t, err)
				l := NewLog(t, n, map[string]object.InodeID{"file": seen.ID})
				Must(t, second(n.Claim(l.Own(), []replication.WantedClaim{{Dir: root, Files: []object.InodeID{seen.ID}}})))
				step := l.Step(op, "file")
				step.NewDir, step.NewName = root, "moved"
				change(seen)
				_, err = l.Try(false, step)
				switch {
				case what != "read":
					assert.Kind(t, err, object.KindConflict)
					Must(t, n.Unlink(ctx, root, "file"))
				case err != nil:
					t.Fatalf("an access time refused call %d: %v", op, err)
				case op == replication.QueuedRename:
					Must(t, n.Unlink(ctx, root, "moved"))
				}
			}
		}
	})
}

// The holder has queued a create and an unlink when the leadership moves. Another client wants the
// same name and writes to the same file, and is overtaken by the holder's log.
func TestClaimOutlivesItsLeader(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := ThreeNodes(t), t.Context()
		_, err := nodes[0].CreateBucket(ctx, "box", "me")
		Must(t, err)
		AwaitThreeReplicas(t, nodes[0])
		root, round := BoxRoot(t, nodes[0]), 0
		// On a stalled machine the grace period may end first.
		Eventually(t, "a log that is sent within the grace period", func() error {
			round++
			h, lock, old := NewLog(t, nodes[0], nil), fmt.Sprint("lock", round), fmt.Sprint("old", round)
			h.Send(h.File(old, "text"))
			file := h.IDs[old]
			granted, err := h.Node.Claim(h.Own(), []replication.WantedClaim{{Dir: root, Files: []object.InodeID{file}}})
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
				_, _, _ = next.Write(ctx, file, 0, strings.NewReader("new"), replication.WriteOptions{Size: 3})
			})
			// Without the claim, both would have been applied by the time that these are.
			for i := range 10 {
				if _, err := next.CreateBucket(ctx, fmt.Sprint("pause-", round, "-", i), "me"); err != nil {
					return err
				}
			}
			applied, err := h.Try(false, h.File(lock, ""), h.Unlink(old))
			err = errors.Join(err, h.Node.Unclaim(h.Own(), granted[0].Claims))
			if others.Wait(); err != nil || applied.Steps != 2 || !object.IsKind(taken, object.KindPrecondition) {
				if round >= 3 {
					t.Fatalf("%d of the holder's calls were applied (%v), and the other create returned %v", applied.Steps, err, taken)
				}
				return errors.New("the holder was overtaken")
			}
			return nil
		})
	})
}

// A mount of 0.4.0 may have queued the rmdir, so a reader must not find the directory by its name alone.
func TestReaderOfAMarkedDirectoryEndsTheClaim(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		h, root := NewHolder(t, n), BoxRoot(t, n)
		CreateIn(t, n, root, "sub", replication.NewNode{Type: object.TypeDirectory, Mode: 0o755})
		for by, read := range map[string]func(){
			"inode": func() { _, err := n.Lookup(ctx, root, "sub"); Must(t, err) },
			"key":   func() { PutWith(t, n, "sub/", "", replication.PutOptions{}) },
		} {
			read() // the node caches the name
			h.ClaimNames(root, "sub/")
			for range 2 { // the second time after a reader has seen the mark
				read()
				Must(t, n.Parts.Coord.InView(ctx, root.Partition(), func(v *namespace.View) error {
					claim, err := v.Claim(root)
					if claim.Index != 0 {
						t.Errorf("a reader by %s has left the claim", by)
					}
					return err
				}))
				h.ClaimNames(root)
			}
		}
	})
}
