package access

import (
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// heldSync is an entry that both followers have while the leader's sync of it hangs.
type heldSync struct {
	leader  *node
	entry   []byte
	without string // a copy of the leader's directory as a power cut would leave it
	release func() // lets the sync end, and waits for the proposal
}

func (c *cluster) holdLeaderSync() (h heldSync) {
	const logSync vfs.Op = "wal.append.sync"
	t := c.t
	// Entries leave early only through an open pipeline, which a new leader does not have at once.
	eventually(t, "an entry that reaches the followers before the leader's sync ends", func() bool {
		leader := c.leader()
		c.must(leader.again(within(t, time.Minute), &namespace.Command{Init: &namespace.Init{}}))
		before := leader.group.Stats()
		hang, returned := make(chan struct{}), make(chan struct{})
		leader.disk.Set(logSync, vfs.Rule{Block: hang})
		h = heldSync{leader: leader, entry: encode(t, &namespace.Command{Init: &namespace.Init{}}), without: t.TempDir()}
		h.release = sync.OnceFunc(func() {
			leader.disk.Clear()
			close(hang)
			<-returned
		})
		copied := os.CopyFS(h.without, os.DirFS(leader.dir))
		ctx, group, entry := within(t, time.Minute), leader.group, h.entry
		go func() {
			defer close(returned)
			_, _ = group.Propose(ctx, entry) // the tests look at the replicas instead
		}()
		t.Cleanup(h.release)
		must(t, copied)
		lacks := func(n *node) bool {
			s := n.group.Stats()
			return n != leader && (s.LastIndex <= before.LastIndex || s.Term != before.Term)
		}
		poll, limit := time.NewTicker(time.Millisecond), within(t, time.Second)
		defer poll.Stop()
		for ; limit.Err() == nil && before.State == "Leader"; <-poll.C {
			if !slices.ContainsFunc(c.running(), lacks) {
				return true
			}
		}
		h.release()
		return false
	})
	return h
}

func (c *cluster) awaitAppliedOnce(entry []byte) {
	c.t.Helper()
	eventually(c.t, "all replicas apply the entry once", func() bool {
		return !slices.ContainsFunc(c.running(), func(n *node) bool { return n.machine.times(entry) != 1 })
	})
}

func TestFollowersSyncWhileTheLeaderDoes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := start(t)
		h := c.holdLeaderSync()
		if h.leader.machine.times(h.entry) > 0 {
			t.Error("the leader applied an entry that it had not synced")
		}
		h.release()
		c.awaitAppliedOnce(h.entry)
	})
}

func TestLeaderRejoinsWithoutAnEntryThatItSentEarly(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := start(t)
		h := c.holdLeaderSync()
		must(t, h.leader.wire.Close()) // the power fails: nobody hears what it does from here on
		h.release()
		h.leader.stop()
		h.leader.dir = h.without
		clear(h.leader.seen)
		h.leader.open()
		c.awaitAppliedOnce(h.entry)
	})
}
