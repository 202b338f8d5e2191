package replication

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
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// crew is a cluster of three whose nodes close and come back.
type crew struct {
	t     *testing.T
	rng   *rand.Rand
	nodes []*Node // in their order; a closed one until it is opened again
	// excused counts the operations that failed because a leadership moved.
	excused int
}

// excuse reports whether an operation may fail with err although the test did nothing to it. That
// happens now and then, because leaderships return to a node that was reopened.
func (c *crew) excuse(err error) bool {
	const most = 5
	if !types.IsTransient(err) {
		return false
	}
	c.excused++
	return c.excused <= most
}

// newCrew is a crew with the bucket "box" and three replicas of everything.
func newCrew(t *testing.T) *crew {
	t.Helper()
	c := &crew{t: t, rng: testrand.New(t), nodes: members(t, 3, func(_ int, cfg *Config) {
		cfg.Partitions, cfg.LeasePeriod = 3, time.Second // reclaiming waits for two
	})}
	mustChange(t, c.nodes[0], func(ctx context.Context) error {
		_, err := c.nodes[0].CreateBucket(ctx, "box", "me")
		return err
	})
	placed(t, c.nodes[0], 3, c.nodes...)
	settled(t, c.nodes[0])
	return c
}

// up are the nodes that run.
func (c *crew) up() (list []*Node) {
	for _, n := range c.nodes {
		if !n.closing.Load() {
			list = append(list, n)
		}
	}
	return list
}

// reopen opens those that were closed.
func (c *crew) reopen() {
	c.t.Helper()
	for i, n := range c.nodes {
		if n.closing.Load() {
			c.nodes[i] = openMember(c.t, n.cfg)
		}
	}
}

// settle does what the sweepers of those that run do, at once.
func (c *crew) settle() {
	c.t.Helper()
	eventually(c.t, "open transactions to be settled", func() error {
		for _, n := range c.up() {
			if err := n.coord.SweepTransactions(0); err != nil {
				return err
			}
		}
		r, err := c.up()[0].checker.CheckWithin(c.t.Context(), wholeCheck)
		if err == nil && r.Open > 0 {
			err = fmt.Errorf("%d are open", r.Open)
		}
		return err
	})
}

// check wants every node to find nothing wrong.
func (c *crew) check() {
	c.t.Helper()
	for _, n := range c.nodes {
		eventually(c.t, "staged content to be dropped", func() error { return n.gc.DropStaged(n.gc.Incarnations) })
	}
	sliced := c.rng.IntN(len(c.nodes)) // the check in slices reads the store many times over
	for i, n := range c.nodes {
		if i == sliced || need.Full() {
			checkAtRest(c.t, n)
		} else {
			checkWholeAtRest(c.t, n)
		}
	}
}

// handTo has a node lead a partition.
func (c *crew) handTo(id object.PartitionID, to *Node) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var why error
	for attempt := 0; to.coord.Partitions()[id].LeaderReplica() == nil; attempt++ {
		for _, n := range c.up() {
			if r := n.coord.Partitions()[id].LeaderReplica(); r != nil && n != to {
				why = r.Group.TransferLeadership(ctx, to.coord.Partitions()[id].Local().ID.String())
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
func (c *crew) outcome(op crashOp, tr crashTree, tok Token, answer error) {
	c.t.Helper()
	var happened bool
	for i, n := range c.up() {
		was, err := op.outcome(c.t.Context(), n, tr, answer)
		if err != nil {
			c.t.Fatalf("%s: at %s: %v", tr.root, n.cfg.NodeID, err)
		}
		if i > 0 && was != happened {
			c.t.Fatalf("%s: nodes differ about it", tr.root)
		}
		happened = was
	}
	if answer != nil && !types.IsIndeterminate(answer) {
		return // the client would not send it again
	}
	tok.Retry = true
	n := c.up()[c.rng.IntN(len(c.up()))]
	if err := resend(c.t.Context(), tok, func(ctx context.Context) error { return op.do(ctx, n, tr) }); err != nil {
		c.t.Fatalf("%s happened: %t, and again at %s: %v", tr.root, happened, n.cfg.NodeID, err)
	}
	if _, err := op.outcome(c.t.Context(), n, tr, nil); err != nil {
		c.t.Fatalf("%s, again: %v", tr.root, err)
	}
}

func newToken() Token { return Token{Session: types.RandomID(), Seq: 1} }

// TestCoordinatorVanishesAtEveryStep: the coordinator of each two-partition operation
// vanishes before each of its steps and is closed. The two others settle what it left;
// after it came back the tree is sound at every node. Each node is the coordinator at
// each step, or, quick, from step to step another one.
func TestCoordinatorVanishesAtEveryStep(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		c := newCrew(t)
		ops, turn, rounds := crashOps(), c.rng.IntN(len(c.nodes)), 0
		// Quick: the steps before and after most decisions, and some of the longer operations'.
		for crashAt := need.Size(1+c.rng.IntN(2), 1); len(ops) > 0; crashAt++ {
			var longer []crashOp
			for range need.Size(1, len(c.nodes)) {
				if l := c.vanish(ops, crashAt, turn%len(c.nodes)); len(l) > 0 {
					rounds++
					if len(l) > len(longer) {
						longer = l
					}
				}
				turn++
			}
			if ops = longer; crashAt > 2 {
				crashAt += need.Size(c.rng.IntN(5), 0)
			}
		}
		if rounds < len(c.nodes) {
			t.Errorf("only %d rounds: not every node had its turn", rounds)
		}
	})
}

// vanish lets a node vanish before the crashAt-th entry of each operation that it
// coordinates, and returns those that have so many.
func (c *crew) vanish(ops []crashOp, crashAt, who int) (longer []crashOp) {
	c.t.Helper()
	n := c.nodes[who]
	c.t.Logf("%s vanishes before entry %d", n.cfg.NodeID, crashAt)
	type attempt struct {
		op     crashOp
		tr     crashTree
		tok    Token
		answer error
	}
	var list []attempt
	for _, op := range ops {
		list = append(list, attempt{op, plant(c.t, n, fmt.Sprintf("vanish/%d/%s/%s", crashAt, n.cfg.NodeID, op.name)), newToken(), nil})
	}
	for i := range list {
		a := &list[i]
		var count atomic.Int32
		step := vanishing(&count, crashAt)
		n.coord.Hooks.BeforePropose.Store(&step)
		a.answer = a.op.do(WithToken(c.t.Context(), a.tok), n, a.tr)
		undriven(c.t, n)
		n.coord.Hooks.BeforePropose.Store(nil)
		switch crashed := count.Load() >= int32(crashAt); {
		case crashed:
			longer = append(longer, a.op)
			c.t.Logf("%s: crash before entry %d: %v", a.op.name, crashAt, a.answer)
		case c.excuse(a.answer): // it may have more entries than it got to propose
			longer = append(longer, a.op)
			c.t.Logf("%s without a crash: %v", a.op.name, a.answer)
		case a.answer != nil:
			c.t.Fatalf("%s without a crash: %v", a.op.name, a.answer)
		case crashAt < 3:
			c.t.Fatalf("%s has only %d steps: is it no transaction any more?", a.op.name, count.Load())
		}
	}
	gone := func(object.PartitionID) error { return errCrash }
	n.coord.Hooks.BeforePropose.Store(&gone) // what it would do in the background
	if err := n.Close(); err != nil {
		c.t.Fatal(err)
	}
	c.settle()
	for _, a := range list {
		c.outcome(a.op, a.tr, a.tok, a.answer)
	}
	c.reopen()
	c.check()
	return longer
}

// TestLeaderClosedAtEveryStep: before each step of each two-partition operation the node
// that leads the step's partition is closed, every second time while the step is on its
// way. The operation goes on through whoever leads then, or answers that it did not come about.
// Each node is closed at each step, or, quick, from step to step another one.
func TestLeaderClosedAtEveryStep(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		c := newCrew(t)
		ops := crashOps()
		if !need.Full() { // a few steps of some
			c.rng.Shuffle(len(ops), func(i, j int) { ops[i], ops[j] = ops[j], ops[i] })
			ops = ops[:4]
		}
		first := c.rng.IntN(12)
		turn := first
		for _, op := range ops {
			// Quick: one of the first three, which each has, and each fourth from there.
			for step, more := need.Size(1+c.rng.IntN(3), 1), true; more; step += need.Size(4, 1) {
				for range need.Size(1, len(c.nodes)) {
					if more = c.lead(op, step, turn); !more {
						break
					}
					turn++
				}
			}
		}
		if turn-first < len(c.nodes) {
			t.Errorf("only %d were closed: not every node had its turn", turn-first)
		}
	})
}

// lead closes the leader before the closeAt-th entry of an operation; false: it has
// fewer. In 12 turns each node is closed in both ways, with both others as coordinator.
func (c *crew) lead(op crashOp, closeAt, turn int) bool {
	c.t.Helper()
	leader, n := c.nodes[turn%3], c.nodes[(turn%3+1+turn/2%2)%3]
	tr := plant(c.t, n, fmt.Sprintf("lead/%s/%d/%d", op.name, closeAt, turn))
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
		if err := c.handTo(id, leader); err != nil {
			note(err)
			return nil
		}
		c.t.Logf("%s at %s: %s, which leads partition %d, goes at step %d", op.name, n.cfg.NodeID, leader.cfg.NodeID, id, closeAt)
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
	n.coord.Hooks.BeforePropose.Store(&step)
	tok := newToken()
	began := time.Now()
	answer := op.do(WithToken(c.t.Context(), tok), n, tr)
	undriven(c.t, n)
	n.coord.Hooks.BeforePropose.Store(nil)
	closing.Wait()
	if failed != nil {
		c.t.Fatal(failed)
	}
	more := count.Load() >= int32(closeAt)
	c.t.Logf("%s, step %d, after %v: %v", op.name, closeAt, time.Since(began).Round(time.Millisecond), answer)
	if !more && answer != nil {
		if more = c.excuse(answer); !more {
			c.t.Fatalf("%s without a crash: %v", op.name, answer)
		}
	}
	c.settle()
	c.outcome(op, tr, tok, answer)
	c.reopen()
	c.check()
	return more
}
