package access

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// The followers get an entry while the leader's sync of it hangs, and the proposal returns only
// after that sync.
func TestFollowersSyncWhileTheLeaderDoes(t *testing.T) {
	t.Parallel()
	const logSync vfs.Op = "wal.append.sync"
	c := start(t)
	// Entries leave early only through an open pipeline, which a new leader does not have at once.
	eventually(t, "an entry that reaches a follower before the leader's sync ends", func() (overlapped bool) {
		leader := c.leader()
		follower := c.others(leader)[0]
		c.must(leader.again(within(t, time.Minute), &namespace.Command{Init: &namespace.Init{}}))
		before, term := leader.group.Stats().LastIndex, leader.group.Stats().Term
		release, returned := make(chan struct{}), make(chan struct{})
		leader.disk.Set(logSync, vfs.Rule{Block: release})
		ctx, entry := within(t, time.Minute), encode(t, &namespace.Command{Init: &namespace.Init{}})
		go func() {
			defer close(returned)
			_, _ = leader.group.Propose(ctx, entry) // a leader may be deposed on a busy machine
		}()
		poll, limit := time.NewTicker(time.Millisecond), within(t, time.Second)
		defer poll.Stop()
		for ; !overlapped && limit.Err() == nil; <-poll.C {
			s := follower.group.Stats()
			overlapped = s.LastIndex > before && s.Term == term
		}
		if overlapped && leader.machine.times(entry) > 0 {
			t.Error("the leader applied an entry that it had not synced")
		}
		leader.disk.Clear()
		close(release)
		<-returned
		return overlapped
	})
}
