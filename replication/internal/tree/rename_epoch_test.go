package tree_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// nodeWithoutPathEpochs returns a node with the bucket "box" whose store stays as one from before protocol 18 is
// at its first start, until the node restarts: every directory rename takes the record.
func nodeWithoutPathEpochs(t *testing.T, cfg Config) *Node {
	n := OpenNode(t, cfg)
	refuseSwitch := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
		if cmd, err := namespace.DecodeCommand(entry); err == nil && cmd.BeginRename != nil && cmd.BeginRename.Local {
			return nil, object.Errorf(object.KindNotSupported, "the test delays the switch to path epochs")
		}
		return n.Parts.Coord.Access.Propose(ctx, id, entry)
	}
	n.Parts.Coord.Hooks.Propose.Store(&refuseSwitch)
	_, err := n.CreateBucket(t.Context(), "box", "me")
	Must(t, err)
	if epoch, err := n.Parts.Paths.CurrentEpoch(t.Context()); err != nil || epoch >= namespace.LocalEpoch {
		t.Fatalf("the rename epoch is %d: %v", epoch, err)
	}
	return n
}

// A successor fenced a slow rename, which then released its record itself. The next rename must
// still invalidate the paths that were resolved before it.
func TestRenameAfterAFencedOneRejectsOldPaths(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, flags := range []replication.RenameFlags{{}, {Exchange: true}} {
			n, ctx := nodeWithoutPathEpochs(t, NewConfig(t)), t.Context()
			box, moved := Mkdirs(t, n), Mkdirs(t, n, "from")
			Mkdirs(t, n, "slow")
			Must(t, n.Rename(ctx, box, "slow", box, "to", replication.RenameFlags{}))
			slow, err := n.Parts.Paths.CurrentEpoch(ctx)
			Must(t, err)
			Must(t, n.Parts.Rename.RaiseEpochs(ctx, slow+1))

			resolved, err := n.Parts.Paths.Locate(ctx, "box", "from/key")
			Must(t, err)
			Must(t, n.Rename(ctx, box, "from", box, "to", flags))
			if to := Mkdirs(t, n, "to"); to != moved {
				t.Errorf("%+v: the new name leads to %v, want %v", flags, to, moved)
			}
			_, err = n.Parts.Coord.Commit(ctx, txn.Mutation{}.Via(resolved.Via), resolved.Dir.Partition(), &namespace.Command{
				Put: &namespace.Put{Dir: resolved.Dir, Name: resolved.Name, Node: object.Inode{Type: object.TypeRegular}}})
			if !object.IsKind(err, object.KindConflict) {
				t.Errorf("%+v: a put under the old path: %v", flags, err)
			}
		}
	})
}

// The coordinator vanishes between a directory's move and its parent pointer:
// the next rename must see where it is.
func TestParentPointerAfterACrash(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root := Mkdirs(t, n)
		d := Mkdirs(t, n, "old", "d")
		x := Mkdirs(t, n, "x")
		for crashAt := 1; crashAt < 100; crashAt++ {
			old, err := n.Lookup(ctx, root, "old")
			if err != nil {
				t.Fatal(err)
			}
			var count atomic.Int32
			step := func(object.PartitionID) error {
				if count.Add(1) >= int32(crashAt) {
					return ErrCrash
				}
				return nil
			}
			n.Parts.Coord.Hooks.BeforePropose.Store(&step)
			_ = n.Rename(ctx, old.ID, "d", x, "d", replication.RenameFlags{})
			n.Parts.Coord.Hooks.BeforePropose.Store(nil)
			// Whatever came about, x must not move below d if d is below x.
			err = n.Rename(ctx, root, "x", d, "x", replication.RenameFlags{})
			inX, lookErr := n.Lookup(ctx, x, "d")
			if lookErr == nil && inX.ID == d {
				assert.Kind(t, err, object.KindLoop)
				if err := n.Rename(ctx, x, "d", old.ID, "d", replication.RenameFlags{}); err != nil {
					t.Fatal(err)
				}
			} else if err != nil {
				t.Fatal(err)
			} else if err := n.Rename(ctx, d, "x", root, "x", replication.RenameFlags{}); err != nil {
				t.Fatal(err)
			}
			ResolveAll(t, n)
			CheckAtRest(t, n)
			if int(count.Load()) < crashAt {
				return // it has no more entries
			}
		}
	})
}

// A path resolved before a directory's rename is not used after it.
func TestEpochFencesStalePaths(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root := Mkdirs(t, n)
		for i := range 3 { // the first rename of a store, and later ones
			MustPut(t, n, "a/b/c", []byte("one"))
			p, err := n.Parts.Paths.Locate(ctx, "box", "a/b/c")
			if err != nil {
				t.Fatal(err)
			}
			to := fmt.Sprintf("z%d", i)
			if err := n.Rename(ctx, root, "a", root, to, replication.RenameFlags{}); err != nil {
				t.Fatal(err)
			}
			r, err := n.Parts.Coord.Commit(ctx, txn.Mutation{}.Via(p.Via), p.Dir.Partition(), &namespace.Command{Put: &namespace.Put{Dir: p.Dir, Name: p.Name,
				Node: dentries.NewInode(object.TypeRegular, replication.NewNode{}, time.Now()), Body: namespace.Body{Size: 1, Inline: []byte("!")}}})
			if !errors.Is(err, txn.ErrAgain) {
				t.Fatalf("a stale path was taken: %+v, %v", r, err)
			}
		}
	})
}

// A directory rename that dies while it raises the epochs leaves a store that takes writes.
func TestCrashWhileEpochsRise(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for crashAt := 2; crashAt < 9; crashAt++ {
			n, ctx := NewNode(t)
			MustPut(t, n, "a/x", []byte("x"))
			root := Mkdirs(t, n)
			var count atomic.Int32
			step := func(object.PartitionID) error {
				if count.Add(1) >= int32(crashAt) {
					return ErrCrash
				}
				return nil
			}
			n.Parts.Coord.Hooks.BeforePropose.Store(&step)
			_ = n.Rename(ctx, root, "a", root, "b", replication.RenameFlags{})
			n.Parts.Coord.Hooks.BeforePropose.Store(nil)
			ResolveAll(t, n)
			for i := range 16 {
				MustPut(t, n, fmt.Sprintf("a/%d/y", i), []byte("y"))
				MustPut(t, n, fmt.Sprintf("b/%d/y", i), []byte("y"))
			}
		}
	})
}
