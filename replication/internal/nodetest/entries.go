package nodetest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// EntriesOf counts the entries that a node proposes for work, except for Finish, which may be lazy.
func EntriesOf(n *Node, work func()) int {
	var proposed atomic.Int64
	count := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
		if cmd, err := namespace.DecodeCommand(entry); err == nil && (cmd.Names() || cmd.Prepare != nil || cmd.SetAttr != nil) {
			proposed.Add(1)
		}
		return n.Parts.Coord.Access.Propose(ctx, id, entry)
	}
	n.Parts.Coord.Hooks.Propose.Store(&count)
	defer n.Parts.Coord.Hooks.Propose.Store(nil)
	work()
	return int(proposed.Load())
}

// Intercept has every entry that this node proposes go through fn, until the test ends or lift is called.
func Intercept(t *testing.T, n *Node, fn func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error)) (lift func()) {
	t.Helper()
	sender := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
		cmd, err := namespace.DecodeCommand(entry)
		if err != nil {
			return nil, err
		}
		return fn(cmd, func() (*namespace.Result, error) { return n.Parts.Coord.Access.Propose(ctx, id, entry) })
	}
	n.Parts.Coord.Hooks.Propose.Store(&sender)
	lift = func() { n.Parts.Coord.Hooks.Propose.Store(nil) }
	t.Cleanup(lift)
	return lift
}

// WatchEntries sends a node's entries through around, which decides whether to propose them.
func WatchEntries(n *Node, around func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error)) {
	hook := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
		c, err := namespace.DecodeCommand(entry)
		if err != nil {
			return nil, err
		}
		send := n.Parts.Coord.Access.Propose
		if c.Repeatable() {
			send = n.Parts.Coord.Access.ProposeRepeatable
		}
		return around(c, func() (*namespace.Result, error) { return send(ctx, id, entry) })
	}
	n.Parts.Coord.Hooks.Propose.Store(&hook)
}

// InterceptEntries has a node's proposals pass through a function, until the test ends or stop is called.
func InterceptEntries(t *testing.T, n *Node, see func(id object.PartitionID, cmd *namespace.Command) error) (stop func()) {
	send := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
		cmd, err := namespace.DecodeCommand(entry)
		if err == nil {
			err = see(id, cmd)
		}
		if err != nil {
			return nil, err
		}
		return n.Parts.Coord.Access.Propose(ctx, id, entry)
	}
	n.Parts.Coord.Hooks.Propose.Store(&send)
	stop = func() { n.Parts.Coord.Hooks.Propose.Store(nil) }
	t.Cleanup(stop)
	return stop
}

// CrashAfter lets a node propose a number of entries, and then none. It returns whether it refused any.
func CrashAfter(n *Node, entries int, op func()) bool {
	var count atomic.Int64
	hook := func(object.PartitionID) error {
		if count.Add(1) > int64(entries) {
			return ErrCrash
		}
		return nil
	}
	n.Parts.Coord.Hooks.BeforePropose.Store(&hook)
	defer n.Parts.Coord.Hooks.BeforePropose.Store(nil)
	op()
	return count.Load() > int64(entries)
}

// BeforeEntry calls do once, before a node proposes the first entry that match accepts.
func BeforeEntry(n *Node, match func(*namespace.Command) bool, do func()) {
	var done atomic.Bool
	WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
		if match(c) && !done.Swap(true) {
			do()
		}
		return propose()
	})
}

// ChangesName accepts the first entry of a rename, a put or an unlink.
func ChangesName(c *namespace.Command) bool {
	return c.Move != nil || c.Put != nil || c.Unlink != nil || c.Batch != nil || c.Prepare != nil
}

// ErrCrash is the error of the entries that an injected crash refuses.
var ErrCrash = errors.New("the coordinator crashed (test)")

// Vanishing returns a fault hook that fails every entry from the crashAt-th on. It counts the
// entries in count.
func Vanishing(count *atomic.Int32, crashAt int) func(object.PartitionID) error {
	return func(object.PartitionID) error {
		if count.Add(1) >= int32(crashAt) {
			return ErrCrash
		}
		return nil
	}
}

// AwaitNoTransactions waits until the node drives no transaction.
func AwaitNoTransactions(t testing.TB, n *Node) {
	t.Helper()
	WaitFor(t, "driven transactions", func() bool {
		return txn.ActiveTransactions(n.Parts.Coord) == 0
	})
}

// CountChanges counts the entries from now on that change names, with all those of transactions.
func CountChanges(t *testing.T, n *Node) *atomic.Int64 {
	var commits atomic.Int64
	InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
		if cmd.Names() || cmd.Prepare != nil || cmd.Decide != nil || cmd.Finish != nil {
			commits.Add(1)
		}
		return nil
	})
	return &commits
}
