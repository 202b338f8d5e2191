package openfiles

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// queryTimeout bounds the wait for a node's references. One that has missed it gets silentTimeout
// until it responds, for at most silentFor.
const (
	queryTimeout, silentTimeout = 2 * time.Second, 100 * time.Millisecond
	silentFor                   = 30 * time.Second
)

// OpenAmong returns those of the files to which a responding node or partition has a reference. It is for
// accounting: only package pins can tell that a file may be reclaimed.
func (svc *Service) OpenAmong(ctx context.Context, inos []object.InodeID) (map[object.InodeID]bool, error) {
	var mu sync.Mutex // guards open
	open := map[object.InodeID]bool{}
	add := func(list []object.InodeID) {
		mu.Lock()
		defer mu.Unlock()
		for _, ino := range list {
			open[ino] = true
		}
	}
	add(svc.openHere(inos))
	var queries sync.WaitGroup
	if s := svc.Cluster.State(); s != nil && !svc.Cluster.Standalone {
		for i := range s.Nodes {
			if n := &s.Nodes[i]; string(n.ID) != svc.Cluster.NodeID && n.Life != control.NodeRemoved {
				queries.Go(func() { add(svc.openAt(ctx, n.ID, inos)) })
			}
		}
	}
	queries.Wait()
	add(svc.parkedAmong(ctx, inos)) // last, since references move from the nodes to the partitions
	return open, ctx.Err()
}

func (svc *Service) parkedAmong(ctx context.Context, inos []object.InodeID) (found []object.InodeID) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	for id, list := range groupByPartition(inos) {
		parked, _ := svc.parkedOf(ctx, id, list)
		found = slices.AppendSeq(found, maps.Keys(parked))
	}
	return found
}

func (svc *Service) openHere(inos []object.InodeID) (open []object.InodeID) {
	for _, ino := range inos {
		if p, err := svc.Coord.Partition(ino.Partition()); err == nil && p.Pins.IsHeld(ino) {
			open = append(open, ino)
		}
	}
	return open
}

func (svc *Service) openAt(ctx context.Context, node control.NodeID, inos []object.InodeID) []object.InodeID {
	timeout := svc.silent.timeout(node)
	short, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	open, err := member.Call[[]object.InodeID](short, svc.Cluster, string(node), member.MethodOpenFiles, inos)
	if err == nil {
		svc.silent.set(node, time.Time{})
	} else if ctx.Err() == nil && timeout == queryTimeout {
		svc.silent.set(node, time.Now())
	}
	return open
}

// HandleCalls registers the handlers for the queries of other nodes.
func (svc *Service) HandleCalls() {
	svc.Cluster.Net.HandleCall(member.MethodReleased, svc.serveReleased)
	svc.Cluster.Net.HandleCall(member.MethodOpenFiles, func(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
		var inos []object.InodeID
		if err := cbor.Unmarshal(request, &inos); err != nil {
			return nil, object.Errorf(object.KindInvalid, "cannot decode a query for open files: %w", err)
		}
		return cbor.Marshal(svc.openHere(inos))
	})
}

// silentNodes has when each node last missed queryTimeout. It is safe for concurrent use.
type silentNodes struct {
	mu       sync.Mutex
	missedAt map[control.NodeID]time.Time
}

func (s *silentNodes) timeout(node control.NodeID) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.missedAt[node]) < silentFor {
		return silentTimeout
	}
	return queryTimeout
}

func (s *silentNodes) set(node control.NodeID, missedAt time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.missedAt == nil {
		s.missedAt = map[control.NodeID]time.Time{}
	}
	s.missedAt[node] = missedAt
}
