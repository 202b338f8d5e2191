package events

import (
	"context"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// feedWait is how long a poll waits for events, and feedTimeout bounds the whole call.
	feedWait    = 5 * time.Second
	feedTimeout = feedWait + 3*time.Second
	// assignInterval is how often partitions are reassigned to feeds.
	assignInterval = time.Second
	// avoidFor is how long a node that failed to serve a partition is not polled for it.
	avoidFor = 2 * time.Second
)

// FeedRequest asks for the events of partitions.
type FeedRequest struct {
	Process object.IncarnationID `cbor:"1,keyasint"` // the process that Pos refers to
	Pos     uint64               `cbor:"2,keyasint"` // where to resume in its ring
	Parts   []FeedPart           `cbor:"3,keyasint"`
	// Departures asks for events of KindLeft.
	Departures bool `cbor:"4,keyasint,omitempty"`
}

// FeedPart is a position in a partition's stream.
type FeedPart struct {
	ID    uint16 `cbor:"1,keyasint"`
	Index uint64 `cbor:"2,keyasint"`
	Now   bool   `cbor:"3,keyasint,omitempty"` // start at the present, not after Index
}

type feedResponse struct {
	Process object.IncarnationID `cbor:"1,keyasint"`
	Pos     uint64               `cbor:"2,keyasint"`
	Absent  []uint16             `cbor:"3,keyasint,omitempty"` // partitions without a replica
	Gaps    []FeedPart           `cbor:"4,keyasint,omitempty"` // events up to Index are lost or skipped
	Events  []feedEvent          `cbor:"5,keyasint,omitempty"`
}

type feedEvent struct {
	Part     uint16         `cbor:"1,keyasint"`
	Index    uint64         `cbor:"2,keyasint"`
	Kind     Kind           `cbor:"3,keyasint"`
	Dir      object.InodeID `cbor:"4,keyasint,omitempty"`
	Name     []byte         `cbor:"5,keyasint,omitempty"` // need not be UTF-8
	Inode    object.InodeID `cbor:"6,keyasint,omitempty"`
	Version  uint64         `cbor:"7,keyasint,omitempty"`
	Time     int64          `cbor:"8,keyasint"` // Unix nanoseconds
	Removed  object.InodeID `cbor:"9,keyasint,omitempty"`
	Unlinked object.InodeID `cbor:"10,keyasint,omitempty"`
	Bucket   object.InodeID `cbor:"11,keyasint,omitempty"`
}

func decodeFeedRequest(b []byte) (a FeedRequest, err error) {
	if err = cbor.Unmarshal(b, &a); err != nil {
		return a, object.Errorf(object.KindInvalid, "cannot decode a request for events: %w", err)
	}
	if len(a.Parts) > object.MaxPartitions {
		return a, object.Errorf(object.KindInvalid, "a request for events names %d partitions", len(a.Parts))
	}
	return a, nil
}

// decodeFeedResponse decodes a response, and rejects events and gaps that were not requested.
func decodeFeedResponse(b []byte, req *FeedRequest) (a feedResponse, err error) {
	if err = cbor.Unmarshal(b, &a); err != nil {
		return a, object.Errorf(object.KindInternal, "cannot decode an event feed response: %w", err)
	}
	requested := map[uint16]bool{}
	for _, p := range req.Parts {
		requested[p.ID] = true
	}
	valid := true
	for _, g := range a.Gaps {
		valid = valid && requested[g.ID]
	}
	for _, e := range a.Events {
		valid = valid && requested[e.Part] && (e.Kind == KindEntry || e.Kind == KindInode || e.Kind == KindLeft)
	}
	if !valid {
		return a, object.Errorf(object.KindInternal, "an event feed response has events that were not requested")
	}
	return a, nil
}

// serveFeed serves MethodEvents. It responds once there is something to report, or after feedWait.
func (svc *Service) serveFeed(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	req, err := decodeFeedRequest(request)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, feedWait)
	defer cancel()
	for {
		resp, wake := svc.ReadFeed(&req)
		if len(resp.Absent)+len(resp.Gaps)+len(resp.Events) > 0 || ctx.Err() != nil {
			return cbor.Marshal(resp)
		}
		req.Process, req.Pos = resp.Process, resp.Pos
		select {
		case <-wake:
		case <-ctx.Done():
		case <-svc.Background.Context().Done():
			return nil, object.Errorf(object.KindUnavailable, "the node is stopping")
		}
	}
}

// ReadFeed returns the response to req without waiting, and a channel that is closed when there are
// more events.
func (svc *Service) ReadFeed(req *FeedRequest) (*feedResponse, <-chan struct{}) {
	h := svc.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	a := &feedResponse{Process: svc.Cluster.Incarnation, Pos: h.next - uint64(len(h.ring))}
	if req.Process == svc.Cluster.Incarnation && req.Pos <= h.next {
		a.Pos = max(a.Pos, req.Pos)
	}
	since := map[object.PartitionID]uint64{}
	for _, p := range req.Parts {
		id, at := object.PartitionID(p.ID), p.Index
		var r *txn.Replica
		if int(id) < len(svc.Coord.Partitions()) {
			r = svc.Coord.Partitions()[id].Local()
		}
		if r == nil {
			a.Absent = append(a.Absent, p.ID)
			continue
		}
		if p.Now { // also skip what is applied but not yet published
			at = max(h.lost[id], r.Machine.Applied())
			a.Gaps = append(a.Gaps, FeedPart{ID: p.ID, Index: at})
		} else if at < h.lost[id] {
			at = h.lost[id]
			a.Gaps = append(a.Gaps, FeedPart{ID: p.ID, Index: at})
		}
		since[id] = at
	}
	for ; a.Pos < h.next; a.Pos++ {
		e := h.ring[a.Pos%ringLength()]
		if k := len(a.Events); k >= maxEvents && (a.Events[k-1].Part != uint16(e.Partition) || a.Events[k-1].Index != e.Index) {
			break // never split the events of one entry
		}
		if e.Kind == KindLeft && !req.Departures {
			continue
		}
		if at, ok := since[e.Partition]; ok && e.Index > at && e.Kind != KindGap { // gaps come from h.lost
			a.Events = append(a.Events, feedEvent{Part: uint16(e.Partition), Index: e.Index, Kind: e.Kind, Dir: e.Dir,
				Name: []byte(e.Name), Inode: e.Inode,
				Removed: e.Removed, Unlinked: e.Unlinked, Bucket: e.Bucket, Version: e.Version, Time: e.Time.UnixNano()})
		}
	}
	return a, h.whole.changes()
}

// HandleCalls registers the handler for calls from other nodes.
func (svc *Service) HandleCalls() {
	svc.Cluster.Net.HandleCall(member.MethodEvents, svc.serveFeed)
}
