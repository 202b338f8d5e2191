package events

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// feeder assigns each remote partition to the feed of one node.
type feeder struct {
	svc *Service

	mu      sync.Mutex // guards what follows
	source  map[object.PartitionID]string
	avoided map[feedSource]time.Time
	feeds   map[string]*feed
}

type feedSource struct {
	node string
	part object.PartitionID
}

// feed polls one node for the events of some partitions. It ends when it has none left.
type feed struct {
	parts      []object.PartitionID
	generation uint64
	interrupt  context.CancelFunc // cancels the current poll after a reassignment
}

// RunFeeds keeps feeds running while there are subscribers, until the node closes.
func (svc *Service) RunFeeds() {
	f := &feeder{svc: svc, source: map[object.PartitionID]string{}, avoided: map[feedSource]time.Time{}, feeds: map[string]*feed{}}
	tick := time.NewTicker(assignInterval)
	defer tick.Stop()
	for {
		select {
		case <-svc.Background.Context().Done():
			return
		case <-tick.C:
		case <-svc.hub.reassign:
		}
		f.assign()
	}
}

// assign gives each feed its partitions, according to the current map.
func (f *feeder) assign() {
	svc := f.svc
	svc.hub.mu.Lock()
	wanted, generation := svc.hub.subs > 0, svc.hub.generation
	svc.hub.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	for s, until := range f.avoided {
		if now.After(until) {
			delete(f.avoided, s)
		}
	}
	parts := map[string][]object.PartitionID{}
	for _, p := range svc.Coord.Partitions() {
		if s := svc.Cluster.State(); wanted && s != nil && p.Local() == nil {
			if node := f.choose(s, p.ID); node != "" {
				parts[node] = append(parts[node], p.ID)
				f.source[p.ID] = node
			}
		}
	}
	for node, fd := range f.feeds {
		if fd.generation != generation || !slices.Equal(fd.parts, parts[node]) {
			fd.parts, fd.generation = parts[node], generation
			fd.interrupt()
		}
		delete(parts, node)
	}
	for node, list := range parts {
		fd := &feed{parts: list, generation: generation, interrupt: func() {}}
		f.feeds[node] = fd
		svc.Background.Go(func() { f.run(node, fd) })
	}
}

// choose returns the node to poll for a partition, or "" if there is none. The caller holds mu.
func (f *feeder) choose(s *control.State, p object.PartitionID) string {
	var candidates []string
	for _, r := range s.Replicas(p) {
		node := string(r.ID.Node)
		_, isAvoided := f.avoided[feedSource{node, p}]
		if node != f.svc.Cluster.NodeID && !r.Lost && r.State != control.Joining && r.State != control.Removed && !isAvoided {
			candidates = append(candidates, node)
		}
	}
	leader, _ := f.svc.Coord.Access.Leader(p)
	return pickSource(candidates, leader, f.source[p])
}

// pickSource prefers the leader, then the current source, then the first candidate. The leader goes
// first because a replica that is cut off from it still responds, but has no events.
func pickSource(candidates []string, leader, current string) string {
	for _, node := range []string{leader, current} {
		if slices.Contains(candidates, node) {
			return node
		}
	}
	if len(candidates) == 0 {
		return ""
	}
	return candidates[0]
}

// run polls one node until the feed has no partitions left.
func (f *feeder) run(node string, fd *feed) {
	var process object.IncarnationID
	var pos, posGeneration uint64
	for attempt := 0; ; {
		f.mu.Lock()
		parts, generation := fd.parts, fd.generation
		ctx, cancel := context.WithTimeout(f.svc.Background.Context(), feedTimeout)
		fd.interrupt = cancel
		if len(parts) == 0 || f.svc.Background.Context().Err() != nil {
			delete(f.feeds, node)
			f.mu.Unlock()
			cancel()
			return
		}
		f.mu.Unlock()
		if posGeneration != generation { // new subscribers may start before pos
			posGeneration, pos = generation, 0
		}
		req := f.svc.hub.request(parts)
		req.Process, req.Pos = process, pos
		resp, err := f.svc.pollFeed(ctx, node, req)
		interrupted := ctx.Err() == context.Canceled
		cancel()
		switch {
		case err == nil:
			attempt = 0
			process, pos = resp.Process, resp.Pos
			f.svc.hub.ingest(generation, &resp)
			f.avoid(node, resp.Absent)
		case !interrupted:
			attempt++
			f.avoid(node, idsOf(req))
			_ = background.Backoff(f.svc.Background.Context(), attempt)
			pos = 0
		default:
			pos = 0 // newly assigned partitions may have events before pos
		}
	}
}

// request builds the poll for some partitions, each from its last event or else from the present.
func (h *hub) request(parts []object.PartitionID) *FeedRequest {
	h.mu.Lock()
	defer h.mu.Unlock()
	a := &FeedRequest{Departures: true}
	for _, p := range parts {
		last, known := h.last[p]
		a.Parts = append(a.Parts, FeedPart{ID: uint16(p), Index: last, Now: !known})
	}
	return a
}

func idsOf(a *FeedRequest) (ids []uint16) {
	for _, p := range a.Parts {
		ids = append(ids, p.ID)
	}
	return ids
}

func (svc *Service) pollFeed(ctx context.Context, node string, req *FeedRequest) (a feedResponse, err error) {
	b, err := cbor.Marshal(req)
	if err != nil {
		return a, err
	}
	if b, err = svc.Cluster.Net.Call(ctx, node, member.MethodEvents, b); err != nil {
		return a, err
	}
	return decodeFeedResponse(b, req)
}

// ingest adds the events of a response, unless it was requested for an earlier generation of
// subscribers.
func (h *hub) ingest(generation uint64, a *feedResponse) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if generation != h.generation || h.subs == 0 {
		return
	}
	for _, g := range a.Gaps {
		if last, ok := h.last[object.PartitionID(g.ID)]; !ok || g.Index > last {
			h.gapLocked(0, object.PartitionID(g.ID), g.Index)
		}
	}
	// An entry's events arrive in one response, so any at or below the previous position are
	// duplicates from another node.
	before := maps.Clone(h.last)
	for _, e := range a.Events {
		if p := object.PartitionID(e.Part); e.Index > before[p] {
			h.add(Event{Partition: p, Index: e.Index, Kind: e.Kind, Dir: e.Dir, Name: string(e.Name), Inode: e.Inode,
				Removed: e.Removed, Unlinked: e.Unlinked, Bucket: e.Bucket, Version: e.Version, Time: time.Unix(0, e.Time)})
			h.last[p] = e.Index
		}
	}
}

// avoid polls other nodes for these partitions for a while.
func (f *feeder) avoid(node string, parts []uint16) {
	if len(parts) == 0 {
		return
	}
	f.svc.hub.mu.Lock()
	f.svc.hub.lastFeedFailure = time.Now()
	f.svc.hub.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range parts {
		f.avoided[feedSource{node, object.PartitionID(p)}] = time.Now().Add(avoidFor)
	}
	f.svc.hub.reassign.Notify()
}

// Behind reports whether subscribers may learn of changes late. That is so while a local replica
// has no leader, which happens within two seconds on a node that is cut off, and shortly after a
// feed has failed.
func (svc *Service) Behind() bool {
	svc.hub.mu.Lock()
	lastFeedFailure := time.Since(svc.hub.lastFeedFailure) < avoidFor+assignInterval
	svc.hub.mu.Unlock()
	return lastFeedFailure || slices.ContainsFunc(svc.Coord.Partitions(), func(p *txn.Partition) bool {
		r := p.Local()
		if r == nil {
			return false
		}
		_, led := r.Group.Leader()
		return !led
	})
}
