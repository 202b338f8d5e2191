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
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Events of partitions that have no replica here come from a node that has one, while
// somebody here subscribes: a question waits there until there is something to tell. The
// position is the Raft index of what came last, so another node can go on; what it has not
// kept it tells as a gap.

const (
	// feedWait is how long a question waits for news, feedFor how long it may take.
	feedWait = 5 * time.Second
	feedFor  = feedWait + 3*time.Second
	// feedLook is how often it is looked whether partitions have to come from elsewhere.
	feedLook = time.Second
	// feedShun is how long a node that did not tell of a partition is not asked for it.
	feedShun = 2 * time.Second
)

// FeedRequest asks for the events of partitions.
type FeedRequest struct {
	Process object.IncarnationID `cbor:"1,keyasint"` // that Pos is of
	Pos     uint64               `cbor:"2,keyasint"` // in its ring: before it is nothing new
	Parts   []FeedPart           `cbor:"3,keyasint"`
}

// FeedPart is a position in a partition's stream.
type FeedPart struct {
	ID    uint16 `cbor:"1,keyasint"`
	Index uint64 `cbor:"2,keyasint"`
	Now   bool   `cbor:"3,keyasint,omitempty"` // from now on, in place of behind Index
}

type feedAnswer struct {
	Process object.IncarnationID `cbor:"1,keyasint"`
	Pos     uint64               `cbor:"2,keyasint"`
	Absent  []uint16             `cbor:"3,keyasint,omitempty"` // no replica here
	Gaps    []FeedPart           `cbor:"4,keyasint,omitempty"` // events up to Index are lost, or not wanted
	Events  []feedEvent          `cbor:"5,keyasint,omitempty"`
}

type feedEvent struct {
	Part     uint16         `cbor:"1,keyasint"`
	Index    uint64         `cbor:"2,keyasint"`
	Kind     Kind           `cbor:"3,keyasint"`
	Dir      object.InodeID `cbor:"4,keyasint,omitempty"`
	Name     []byte         `cbor:"5,keyasint,omitempty"` // any bytes
	Inode    object.InodeID `cbor:"6,keyasint,omitempty"`
	Version  uint64         `cbor:"7,keyasint,omitempty"`
	Time     int64          `cbor:"8,keyasint"` // ns since 1970
	Removed  object.InodeID `cbor:"9,keyasint,omitempty"`
	Unlinked object.InodeID `cbor:"10,keyasint,omitempty"`
}

func decodeFeedAsk(b []byte) (a FeedRequest, err error) {
	if err = cbor.Unmarshal(b, &a); err != nil || len(a.Parts) > object.MaxPartitions {
		return a, object.Errorf(object.KindInvalid, "a question about events of %d partitions cannot be read: %w", len(a.Parts), err)
	}
	return a, nil
}

// decodeFeedAnswer reads an answer; partitions that were not asked about are no answer.
func decodeFeedAnswer(b []byte, asked *FeedRequest) (a feedAnswer, err error) {
	if err = cbor.Unmarshal(b, &a); err != nil {
		return a, object.Errorf(object.KindInternal, "an answer about events cannot be read: %w", err)
	}
	has := map[uint16]bool{}
	for _, p := range asked.Parts {
		has[p.ID] = true
	}
	good := true
	for _, g := range a.Gaps {
		good = good && has[g.ID]
	}
	for _, e := range a.Events {
		good = good && has[e.Part] && (e.Kind == KindEntry || e.Kind == KindInode)
	}
	if !good {
		return a, object.Errorf(object.KindInternal, "an answer about events that were not asked for")
	}
	return a, nil
}

// serveFeed answers with news of replicas here, or with nothing after a while.
func (svc *Service) serveFeed(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	ask, err := decodeFeedAsk(request)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, feedWait)
	defer cancel()
	for {
		answer, wake := svc.FeedNow(&ask)
		if len(answer.Absent)+len(answer.Gaps)+len(answer.Events) > 0 || ctx.Err() != nil {
			return cbor.Marshal(answer)
		}
		ask.Process, ask.Pos = answer.Process, answer.Pos
		select {
		case <-wake:
		case <-ctx.Done():
		case <-svc.Background.Context().Done():
			return nil, object.Errorf(object.KindUnavailable, "the node is stopping")
		}
	}
}

// FeedNow is what there is to tell, and what is closed when there is more.
func (svc *Service) FeedNow(ask *FeedRequest) (*feedAnswer, <-chan struct{}) {
	h := svc.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	a := &feedAnswer{Process: svc.Cluster.Incarnation, Pos: h.next - uint64(len(h.ring))}
	if ask.Process == svc.Cluster.Incarnation && ask.Pos <= h.next {
		a.Pos = max(a.Pos, ask.Pos)
	}
	since := map[object.PartitionID]uint64{}
	for _, p := range ask.Parts {
		id, at := object.PartitionID(p.ID), p.Index
		var r *coord.Replica
		if int(id) < len(svc.Coord.Partitions) {
			r = svc.Coord.Partitions[id].Local()
		}
		if r == nil {
			a.Absent = append(a.Absent, p.ID)
			continue
		}
		if p.Now { // what is applied and not published yet is behind it as well
			at = max(h.lost[id], r.Machine.Applied())
			a.Gaps = append(a.Gaps, FeedPart{ID: p.ID, Index: at})
		} else if at < h.lost[id] {
			at = h.lost[id]
			a.Gaps = append(a.Gaps, FeedPart{ID: p.ID, Index: at})
		}
		since[id] = at
	}
	for ; a.Pos < h.next; a.Pos++ {
		e := h.ring[a.Pos%ringSize]
		if k := len(a.Events); k >= maxEvents && (a.Events[k-1].Part != uint16(e.Partition) || a.Events[k-1].Index != e.Index) {
			break // the events of one entry go together
		}
		if at, ok := since[e.Partition]; ok && e.Index > at && e.Kind != KindGap { // those are in lost
			a.Events = append(a.Events, feedEvent{Part: uint16(e.Partition), Index: e.Index, Kind: e.Kind, Dir: e.Dir, Name: []byte(e.Name), Inode: e.Inode,
				Removed: e.Removed, Unlinked: e.Unlinked, Version: e.Version, Time: e.Time.UnixNano()})
		}
	}
	return a, h.wake
}

// fed takes in an answer to a question of a term of subscriptions.
func (h *hub) fed(term uint64, a *feedAnswer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if term != h.term || h.subs == 0 {
		return
	}
	for _, g := range a.Gaps {
		if last, ok := h.last[object.PartitionID(g.ID)]; !ok || g.Index > last {
			h.gapLocked(object.PartitionID(g.ID), g.Index)
		}
	}
	// All events of an entry are in one answer: what is as old as what was here before has
	// come from another node.
	before, added := maps.Clone(h.last), false
	for _, e := range a.Events {
		if p := object.PartitionID(e.Part); e.Index > before[p] {
			h.add(Event{Partition: p, Index: e.Index, Kind: e.Kind, Dir: e.Dir, Name: string(e.Name), Inode: e.Inode, Removed: e.Removed, Unlinked: e.Unlinked, Version: e.Version, Time: time.Unix(0, e.Time)})
			h.last[p], added = e.Index, true
		}
	}
	if added {
		close(h.wake)
		h.wake = make(chan struct{})
	}
}

// feeder decides which node tells of which partition.
type feeder struct {
	svc *Service

	mu    sync.Mutex // guards what follows
	at    map[object.PartitionID]string
	shun  map[feedSource]time.Time
	feeds map[string]*feed
}

type feedSource struct {
	node string
	part object.PartitionID
}

// feed is one node that tells of partitions; it ends when those are none.
type feed struct {
	parts []object.PartitionID
	term  uint64
	kick  context.CancelFunc // ends the question under way: there is another
}

// RunFeeds keeps feeds running while somebody subscribes.
func (svc *Service) RunFeeds() {
	f := &feeder{svc: svc, at: map[object.PartitionID]string{}, shun: map[feedSource]time.Time{}, feeds: map[string]*feed{}}
	tick := time.NewTicker(feedLook)
	defer tick.Stop()
	for {
		select {
		case <-svc.Background.Context().Done():
			return
		case <-tick.C:
		case <-svc.hub.news:
		}
		f.assign()
	}
}

// assign gives each feed its partitions, by the map as it is now.
func (f *feeder) assign() {
	svc := f.svc
	svc.hub.mu.Lock()
	wanted, term := svc.hub.subs > 0, svc.hub.term
	svc.hub.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	for s, until := range f.shun {
		if now.After(until) {
			delete(f.shun, s)
		}
	}
	parts := map[string][]object.PartitionID{}
	for _, p := range svc.Coord.Partitions {
		if s := svc.Cluster.State(); wanted && s != nil && p.Local() == nil {
			if node := f.choose(s, p.ID); node != "" {
				parts[node] = append(parts[node], p.ID)
				f.at[p.ID] = node
			}
		}
	}
	for node, fd := range f.feeds {
		if fd.term != term || !slices.Equal(fd.parts, parts[node]) {
			fd.parts, fd.term = parts[node], term
			fd.kick()
		}
		delete(parts, node)
	}
	for node, list := range parts {
		fd := &feed{parts: list, term: term, kick: func() {}}
		f.feeds[node] = fd
		svc.Background.Go(func() { f.run(node, fd) })
	}
}

// choose picks the node that tells of a partition; "" where nobody can. mu is held.
func (f *feeder) choose(s *control.State, p object.PartitionID) string {
	var can []string
	for _, r := range s.Replicas(p) {
		node := string(r.ID.Node)
		_, shunned := f.shun[feedSource{node, p}]
		if node != f.svc.Cluster.NodeID && !r.Lost && r.State != control.Joining && r.State != control.Removed && !shunned {
			can = append(can, node)
		}
	}
	leader, _ := f.svc.Coord.Access.Leader(p)
	return teller(can, leader, f.at[p])
}

// teller is who leads; where that is not known or cannot tell, who told until now; else the
// first that can. Not who told until now before all: a replica that is cut off from its leader
// answers, and has no news.
func teller(can []string, leader, until string) string {
	for _, node := range []string{leader, until} {
		if slices.Contains(can, node) {
			return node
		}
	}
	if len(can) == 0 {
		return ""
	}
	return can[0]
}

// run asks one node for events until it has to tell of nothing more.
func (f *feeder) run(node string, fd *feed) {
	var process object.IncarnationID
	var pos, of uint64
	for attempt := 0; ; {
		f.mu.Lock()
		parts, term := fd.parts, fd.term
		ctx, cancel := context.WithTimeout(f.svc.Background.Context(), feedFor)
		fd.kick = cancel
		if len(parts) == 0 || f.svc.Background.Context().Err() != nil {
			delete(f.feeds, node)
			f.mu.Unlock()
			cancel()
			return
		}
		f.mu.Unlock()
		if of != term { // its positions may lie before what was read
			of, pos = term, 0
		}
		ask := f.svc.hub.ask(parts)
		ask.Process, ask.Pos = process, pos
		answer, err := f.svc.askFeed(ctx, node, ask)
		kicked := ctx.Err() == context.Canceled
		cancel()
		switch {
		case err == nil:
			attempt = 0
			process, pos = answer.Process, answer.Pos
			f.svc.hub.fed(term, &answer)
			f.avoid(node, answer.Absent)
		case !kicked:
			attempt++
			f.avoid(node, idsOf(ask))
			_ = background.Backoff(f.svc.Background.Context(), attempt)
			pos = 0
		default:
			pos = 0 // other partitions may have news before it
		}
	}
}

// ask is the question about partitions: each behind what is here, or from now on.
func (h *hub) ask(parts []object.PartitionID) *FeedRequest {
	h.mu.Lock()
	defer h.mu.Unlock()
	a := &FeedRequest{}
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

func (svc *Service) askFeed(ctx context.Context, node string, ask *FeedRequest) (a feedAnswer, err error) {
	b, err := cbor.Marshal(ask)
	if err != nil {
		return a, err
	}
	if b, err = svc.Cluster.Net.Call(ctx, node, cluster.MethodEvents, b); err != nil {
		return a, err
	}
	return decodeFeedAnswer(b, ask)
}

// avoid has other nodes asked about partitions for a while.
func (f *feeder) avoid(node string, parts []uint16) {
	if len(parts) == 0 {
		return
	}
	f.svc.hub.mu.Lock()
	f.svc.hub.unfed = time.Now()
	f.svc.hub.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range parts {
		f.shun[feedSource{node, object.PartitionID(p)}] = time.Now().Add(feedShun)
	}
	f.svc.hub.news.Notify()
}

// HandleCalls makes this node answer the calls of other nodes.
func (svc *Service) HandleCalls() {
	svc.Cluster.Net.HandleCall(cluster.MethodEvents, svc.serveFeed)
}
