package metacache

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// pollWait is how long a renewal waits for a recall. A lease lasts more than twice as long.
	pollWait = 200 * time.Millisecond
	// pollTimeout bounds a renewal.
	pollTimeout = 3 * time.Second
	// idleAfter is how long the leases are renewed after their last use.
	idleAfter = time.Second
	// leaseWait is how long an operation waits for a renewal before it sends its own request.
	leaseWait = 250 * time.Millisecond
)

// channelID names the record that a node keeps of a holder.
type channelID struct {
	node  string
	epoch uint64
}

// channel has the delegations that one node has granted, and polls it while they are in use.
type channel struct {
	channelID
	holder   string
	near     object.InodeID             // in a partition that the node leads
	dirs     map[object.InodeID]*record // by part
	leases   map[object.PartitionID]partitionLease
	returned map[object.InodeID]object.InodeID // the directory of each part that was given up, until the node knows
	recalled uint64                            // the last recall that was processed

	record  journal.Record
	usedAt  time.Duration
	polling bool
	cancel  context.CancelFunc // of the renewal in flight
	urgent  bool               // the next renewal must not wait
	stalled bool               // an operation has waited for it in vain
	renewed chan struct{}      // closed and replaced after each renewal
}

type partitionLease struct {
	term  uint64
	until time.Duration
}

// channelOf returns the channel of a grant.
func (c *Cache) channelOf(g *api.Delegation, near object.InodeID) *channel {
	id := channelID{g.Node, g.Epoch}
	ch := c.channels[id]
	if ch == nil {
		ch = &channel{channelID: id, holder: c.holder, dirs: map[object.InodeID]*record{}, renewed: make(chan struct{}),
			leases: map[object.PartitionID]partitionLease{}, returned: map[object.InodeID]object.InodeID{}}
		c.channels[id] = ch
		c.Journal.Put(&ch.record, &journal.Holder{ID: c.holder, Node: g.Node, Epoch: g.Epoch, Near: near})
	}
	ch.near = near
	return ch
}

// adopt takes the lease in the response to request seq, which was sent at the given time.
func (c *Cache) adopt(ch *channel, l api.DelegationLease, seq uint64, sent time.Duration) {
	if seq < c.idleSeq[ch.node] {
		return
	}
	until := sent + time.Duration(l.Millis)*time.Millisecond*7/8
	if old := ch.leases[l.Partition]; l.Term > old.term || l.Term == old.term && until > old.until {
		ch.leases[l.Partition] = partitionLease{l.Term, until}
	}
}

// leased reports whether a directory may be used at the given time, which counts as a use.
func (c *Cache) leased(d *record, at time.Duration) bool { return c.unleased(d, at) == nil }

// unleased is leased, but returns the first part without a lease, or nil.
func (c *Cache) unleased(d *record, at time.Duration) (first *part) {
	for _, parts := range [...][]part{d.parts, d.branches} {
		for i := range parts {
			p := &parts[i]
			c.activate(p.channel, at)
			if l := p.channel.leases[p.partition]; first == nil && (l.term != p.term || at >= l.until) {
				first = p
			}
		}
	}
	return first
}

// activate keeps a channel's leases renewed.
func (c *Cache) activate(ch *channel, at time.Duration) {
	if ch.usedAt = at; !ch.polling {
		ch.urgent = true
		ch.polling = c.mu.Go(func() { c.poll(ch) })
	}
}

// use returns a delegated directory with a lease, or nil. It may release mu to wait for a renewal.
func (c *Cache) use(ctx context.Context, id object.InodeID) *record {
	var waited []*channel // for each renewal
	for {
		c.trim() // the last use may have unpacked files
		d := c.dirs[id]
		if d == nil {
			return nil
		}
		p := c.unleased(d, c.Now())
		if p == nil {
			c.recent.MoveToFront(d.recent)
			return d
		}
		ch, renewals := p.channel, 0
		for _, earlier := range waited {
			if earlier.node == ch.node {
				renewals++
			}
		}
		switch {
		case ch.stalled:
			return nil
		// The first renewal may be an old one, and the second may only acknowledge recalls.
		case renewals == 3 || ch.leases[p.partition].term > p.term:
			c.giveUpTerm(ch, p.partition, p.term)
			return nil
		}
		ch.urgent, waited = true, append(waited, ch)
		limit, cancel := context.WithTimeout(ctx, leaseWait)
		renewed := c.mu.Await(limit, ch.renewed)
		if cancel(); !renewed {
			ch.stalled = true
			return nil
		}
	}
}

// giveUpTerm gives up the directories of a partition that the node no longer leads in that term.
func (c *Cache) giveUpTerm(ch *channel, id object.PartitionID, term uint64) {
	ended := func(p part) bool { return p.channel == ch && p.partition == id && p.term == term }
	for _, d := range ch.dirs {
		if slices.ContainsFunc(d.parts, ended) || slices.ContainsFunc(d.branches, ended) {
			c.giveUp(d)
		}
	}
}

// poll renews a channel until it is idle or closed.
func (c *Cache) poll(ch *channel) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() { ch.polling = false }()
	// The recalls up to next wait for the step barrier. Later drops do not put that off.
	for acked, next, barrier := uint64(0), uint64(0), uint64(0); c.channels[ch.channelID] == ch; {
		if next == acked {
			next, barrier = ch.recalled, c.writer.LastRelying()
		}
		if c.writer.AwaitStep(barrier, pollWait) {
			acked = next
		}
		drained := c.writer.AwaitStep(c.writer.LastRelying(), 0)
		if c.channels[ch.channelID] != ch {
			return
		}
		req, sent := c.nextRenewal(ch, acked, drained), c.Now()
		resp, err := c.renew(ch, req)
		close(ch.renewed)
		ch.renewed, ch.stalled = make(chan struct{}), false
		switch {
		case c.channels[ch.channelID] != ch:
		case err != nil || resp.Ended:
			c.Log.Debug("the delegations of a node have ended", "node", ch.node, "error", err)
			c.closeChannel(ch)
		default:
			c.applyRenewal(ch, req, resp, sent)
		}
		if req.Idle && ch.usedAt < sent {
			return
		}
	}
}

// nextRenewal returns directories only if drained says that no queued step relies on them.
func (c *Cache) nextRenewal(ch *channel, acked uint64, drained bool) api.DelegationRenewal {
	c.seq++
	req := api.DelegationRenewal{Node: ch.node, Epoch: ch.epoch, Seq: c.seq, Acked: acked}
	for id := range ch.returned {
		if len(req.Returned) == api.MaxDelegationList || !drained {
			break
		}
		req.Returned = append(req.Returned, api.ID(id))
	}
	switch {
	case c.Now()-ch.usedAt > idleAfter && len(c.writer.Pending()) == 0:
		req.Idle, c.idleSeq[ch.node] = true, c.seq
		for _, same := range c.channels {
			if same.node == ch.node {
				clear(same.leases)
			}
		}
	case !ch.urgent:
		req.WaitMillis = pollWait.Milliseconds()
	}
	ch.urgent = false
	return req
}

// renew sends a renewal, releasing mu meanwhile.
func (c *Cache) renew(ch *channel, req api.DelegationRenewal) (*api.DelegationsRenewed, error) {
	// A deadline would make the client avoid the endpoint, although the fault may be the leader's.
	ctx, cancel := context.WithCancel(api.WithHolder(c.mu.Context, &api.Holder{ID: ch.holder}))
	defer cancel()
	defer time.AfterFunc(pollTimeout, cancel).Stop()
	ch.cancel = cancel
	near := ch.near
	c.mu.Unlock()
	defer c.mu.Lock()
	return c.Client.RenewDelegations(ctx, near, req)
}

// applyRenewal processes the recalls of a response before its leases.
func (c *Cache) applyRenewal(ch *channel, req api.DelegationRenewal, resp *api.DelegationsRenewed, sent time.Duration) {
	for _, id := range req.Returned {
		delete(ch.returned, object.InodeID(id))
	}
	for _, id := range resp.Recalls {
		c.touch(object.InodeID(id))
		if d := ch.dirs[object.InodeID(id)]; d != nil {
			c.drop(d)
		}
	}
	ch.recalled = max(ch.recalled, resp.Last)
	for _, l := range resp.Leases {
		c.adopt(ch, l, req.Seq, sent)
	}
}

// closeChannel forgets a channel and its directories, and the recalls that may concern grants in
// flight.
func (c *Cache) closeChannel(ch *channel) {
	delete(c.channels, ch.channelID)
	c.Journal.Remove(&ch.record)
	for _, d := range ch.dirs {
		c.drop(d)
	}
	c.spoilWatches()
	if ch.cancel != nil {
		ch.cancel()
	}
	close(ch.renewed)
	ch.renewed = make(chan struct{})
}

// endChannel closes a channel of a holder that ends, and tells the node.
func (c *Cache) endChannel(ch *channel) {
	c.closeChannel(ch)
	c.mu.Go(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.writer.AwaitStep(c.writer.LastRelying(), pollWait) { // otherwise the lease runs out
			c.seq++
			_, _ = c.renew(ch, api.DelegationRenewal{Node: ch.node, Epoch: ch.epoch, Seq: c.seq, End: true})
		}
	})
}

// EndInherited gives up the delegations of a crashed worker, whose steps must have ended. Otherwise they
// hold every client up until their lease and the grace period of their claims have passed.
func (c *Cache) EndInherited(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx) // without a deadline, as in renew
	defer cancel()
	defer time.AfterFunc(pollTimeout, cancel).Stop()
	var ends sync.WaitGroup
	defer ends.Wait()
	for record, v := range journal.Inherited[journal.Holder](c.Journal) {
		ends.Go(func() {
			if c.Client != nil {
				end := api.DelegationRenewal{Node: v.Node, Epoch: v.Epoch, Seq: math.MaxInt64, End: true}
				_, _ = c.Client.RenewDelegations(api.WithHolder(ctx, &api.Holder{ID: v.ID}), v.Near, end)
			}
			c.Journal.Remove(&record)
		})
	}
}
