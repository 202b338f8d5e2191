package nodetest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Trio is a cluster of three whose nodes close and come back.
type Trio struct {
	T     *testing.T
	Rng   *rand.Rand
	Nodes []*Node // in their order; a closed one until it is opened again
	// excused counts the operations that failed because a leadership moved.
	excused int
}

// excuse reports whether an operation may fail with err although the test did nothing to it. That
// happens now and then, because leaderships return to a node that was reopened.
func (c *Trio) excuse(err error) bool {
	const most = 5
	if !types.IsTransient(err) {
		return false
	}
	c.excused++
	return c.excused <= most
}

// NewTrio is a Trio with the bucket "box" and three replicas of everything.
func NewTrio(t *testing.T) *Trio {
	t.Helper()
	c := &Trio{T: t, Rng: testrand.New(t), Nodes: Members(t, 3, func(_ int, cfg *Config) {
		cfg.Partitions, cfg.LeasePeriod = 3, time.Second // reclaiming waits for two
	})}
	MustChange(t, c.Nodes[0], func(ctx context.Context) error {
		_, err := c.Nodes[0].CreateBucket(ctx, "box", "me")
		return err
	})
	AwaitPlacement(t, c.Nodes[0], 3, c.Nodes...)
	AwaitThreeReplicas(t, c.Nodes[0])
	return c
}

// Up are the nodes that run.
func (c *Trio) Up() (list []*Node) {
	for _, n := range c.Nodes {
		if !n.Parts.Closing.Load() {
			list = append(list, n)
		}
	}
	return list
}

// Reopen opens those that were closed.
func (c *Trio) Reopen() {
	c.T.Helper()
	for i, n := range c.Nodes {
		if n.Parts.Closing.Load() {
			c.Nodes[i] = OpenMember(c.T, n.Config)
		}
	}
}

// Settle does what the sweepers of those that run do, at once.
func (c *Trio) Settle() {
	c.T.Helper()
	Eventually(c.T, "open transactions to be settled", func() error {
		for _, n := range c.Up() {
			if err := n.Parts.Coord.SweepTransactions(c.T.Context(), 0); err != nil {
				return err
			}
		}
		r, err := c.Up()[0].Parts.Checker.CheckWithin(c.T.Context(), WholeCheck)
		if err == nil && r.Open > 0 {
			err = fmt.Errorf("%d are open", r.Open)
		}
		return err
	})
}

// Check wants every node to find nothing wrong.
func (c *Trio) Check() {
	c.T.Helper()
	for _, n := range c.Nodes {
		Eventually(c.T, "staged content to be dropped", func() error { return n.Parts.GC.DropStaged(c.T.Context(), n.Parts.GC.Incarnations) })
	}
	sliced := c.Rng.IntN(len(c.Nodes)) // the check in slices reads the store many times over
	for i, n := range c.Nodes {
		if i == sliced || need.Full() {
			CheckAtRest(c.T, n)
		} else {
			CheckWholeAtRest(c.T, n)
		}
	}
}

// HandTo has a node lead a partition.
func (c *Trio) HandTo(id object.PartitionID, to *Node) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var why error
	for attempt := 0; to.Parts.Coord.Partitions()[id].LeaderReplica() == nil; attempt++ {
		for _, n := range c.Up() {
			if r := n.Parts.Coord.Partitions()[id].LeaderReplica(); r != nil && n != to {
				why = r.Group.TransferLeadership(ctx, to.Parts.Coord.Partitions()[id].Local().ID.String())
			}
		}
		if err := background.Backoff(ctx, attempt); err != nil {
			return errors.Join(err, why)
		}
	}
	return nil
}

// outcome wants an operation to have happened wholly or not at all, whoever is asked
// and as it answered; and once, however often it is sent.
func (c *Trio) outcome(op CrashOp, tr CrashTree, tok replication.Token, answer error) {
	c.T.Helper()
	var happened bool
	for i, n := range c.Up() {
		was, err := op.Outcome(c.T.Context(), n, tr, answer)
		if err != nil {
			c.T.Fatalf("%s: at %s: %v", tr.root, n.Config.NodeID, err)
		}
		if i > 0 && was != happened {
			c.T.Fatalf("%s: nodes differ about it", tr.root)
		}
		happened = was
	}
	if answer != nil && !types.IsIndeterminate(answer) {
		return // the client would not send it again
	}
	tok.Retry = true
	n := c.Up()[c.Rng.IntN(len(c.Up()))]
	if err := Resend(c.T.Context(), tok, func(ctx context.Context) error { return op.Do(ctx, n, tr) }); err != nil {
		c.T.Fatalf("%s happened: %t, and again at %s: %v", tr.root, happened, n.Config.NodeID, err)
	}
	if _, err := op.Outcome(c.T.Context(), n, tr, nil); err != nil {
		c.T.Fatalf("%s, again: %v", tr.root, err)
	}
}

// Vanish lets a node vanish before the crashAt-th entry of each operation that it
// coordinates, and returns those that have so many.
func (c *Trio) Vanish(ops []CrashOp, crashAt, who int) (longer []CrashOp) {
	c.T.Helper()
	n := c.Nodes[who]
	c.T.Logf("%s vanishes before entry %d", n.Config.NodeID, crashAt)
	type attempt struct {
		op     CrashOp
		tr     CrashTree
		tok    replication.Token
		answer error
	}
	var list []attempt
	for _, op := range ops {
		list = append(list, attempt{op, NewCrashTree(c.T, n, fmt.Sprintf("vanish/%d/%s/%s", crashAt, n.Config.NodeID, op.Name)), NewToken(), nil})
	}
	for i := range list {
		a := &list[i]
		var count atomic.Int32
		step := Vanishing(&count, crashAt)
		n.Parts.Coord.Hooks.BeforePropose.Store(&step)
		a.answer = a.op.Do(replication.WithToken(c.T.Context(), a.tok), n, a.tr)
		AwaitNoTransactions(c.T, n)
		n.Parts.Coord.Hooks.BeforePropose.Store(nil)
		switch crashed := count.Load() >= int32(crashAt); {
		case crashed:
			longer = append(longer, a.op)
			c.T.Logf("%s: crash before entry %d: %v", a.op.Name, crashAt, a.answer)
		case c.excuse(a.answer): // it may have more entries than it got to propose
			longer = append(longer, a.op)
			c.T.Logf("%s without a crash: %v", a.op.Name, a.answer)
		case a.answer != nil:
			c.T.Fatalf("%s without a crash: %v", a.op.Name, a.answer)
		case crashAt < 3:
			c.T.Fatalf("%s has only %d steps: is it no transaction any more?", a.op.Name, count.Load())
		}
	}
	gone := func(object.PartitionID) error { return ErrCrash }
	n.Parts.Coord.Hooks.BeforePropose.Store(&gone) // what it would do in the background
	if err := n.Close(); err != nil {
		c.T.Fatal(err)
	}
	c.Settle()
	for _, a := range list {
		c.outcome(a.op, a.tr, a.tok, a.answer)
	}
	c.Reopen()
	c.Check()
	return longer
}

// Lead closes the leader before the closeAt-th entry of an operation; false: it has
// fewer. In 12 turns each node is closed in both ways, with both others as coordinator.
func (c *Trio) Lead(op CrashOp, closeAt, turn int) bool {
	c.T.Helper()
	leader, n := c.Nodes[turn%3], c.Nodes[(turn%3+1+turn/2%2)%3]
	tr := NewCrashTree(c.T, n, fmt.Sprintf("lead/%s/%d/%d", op.Name, closeAt, turn))
	var count atomic.Int32
	var closing sync.WaitGroup
	var mu sync.Mutex
	var failed error
	note := func(err error) {
		mu.Lock()
		defer mu.Unlock()
		failed = errors.Join(failed, err)
	}
	step := func(id object.PartitionID) error {
		if count.Add(1) != int32(closeAt) {
			return nil
		}
		if err := c.HandTo(id, leader); err != nil {
			note(err)
			return nil
		}
		c.T.Logf("%s at %s: %s, which leads partition %d, goes at step %d", op.Name, n.Config.NodeID, leader.Config.NodeID, id, closeAt)
		closing.Add(1)
		closed := func() {
			defer closing.Done()
			note(leader.Close())
		}
		if turn%2 == 0 {
			go closed()
		} else {
			closed()
		}
		return nil
	}
	n.Parts.Coord.Hooks.BeforePropose.Store(&step)
	tok := NewToken()
	began := time.Now()
	answer := op.Do(replication.WithToken(c.T.Context(), tok), n, tr)
	AwaitNoTransactions(c.T, n)
	n.Parts.Coord.Hooks.BeforePropose.Store(nil)
	closing.Wait()
	if failed != nil {
		c.T.Fatal(failed)
	}
	more := count.Load() >= int32(closeAt)
	c.T.Logf("%s, step %d, after %v: %v", op.Name, closeAt, time.Since(began).Round(time.Millisecond), answer)
	if !more && answer != nil {
		if more = c.excuse(answer); !more {
			c.T.Fatalf("%s without a crash: %v", op.Name, answer)
		}
	}
	c.Settle()
	c.outcome(op, tr, tok, answer)
	c.Reopen()
	c.Check()
	return more
}
