package fs_test

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// nodeEvents delays, silences and breaks the event streams of a realNode.
type nodeEvents struct {
	late, silent atomic.Bool

	mu        sync.Mutex // guards the fields below, and each stream's handled
	source    *replication.Subscription
	published positions
	streams   []*nodeStream
}

// positions has the last event of each partition: its log entry, and its number among that entry's.
type positions map[object.PartitionID][2]uint64

func (p positions) add(id object.PartitionID, index uint64) {
	if last := p[id]; index == last[0] {
		p[id] = [2]uint64{index, last[1] + 1}
	} else {
		p[id] = [2]uint64{index, 0}
	}
}

func newNodeEvents(source *replication.Subscription) *nodeEvents {
	return &nodeEvents{source: source, published: positions{}}
}

// HoldEvents keeps events back from now on, or gives them out.
func (n *nodeEvents) HoldEvents(late bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.late.Store(late)
	for _, s := range n.streams {
		s.released.Notify()
	}
}

// SilenceEvents ends the heartbeats of all streams.
func (n *nodeEvents) SilenceEvents() { n.silent.Store(true) }

// BreakEvents ends every open stream.
func (n *nodeEvents) BreakEvents() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, s := range n.streams {
		_ = s.Close()
	}
}

// Heard reports whether the mount that listened last has handled all events.
func (n *nodeEvents) Heard() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.catchUp()
	return len(n.streams) > 0 && maps.Equal(n.streams[len(n.streams)-1].handled, n.published)
}

// catchUp reads what the node has published so far.
func (n *nodeEvents) catchUp() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	for events, err := n.source.Next(ended); err == nil; events, err = n.source.Next(ended) {
		for _, e := range events {
			n.published.add(e.Partition, e.Index)
		}
	}
}

type nodeStream struct {
	*nodeEvents
	released       wait.Signal
	ctx            context.Context
	stop           context.CancelFunc
	arrived        chan api.Event
	waiting        []api.Event
	last           *api.Event // the mount has handled it once it calls Next again
	begun, handled positions
}

func (c nodeClient) Events(ctx context.Context) (fs.EventStream, error) {
	if err := c.begin(ctx, "events"); err != nil {
		return nil, err
	}
	source, err := c.REST.Events(ctx)
	if err != nil {
		return nil, err
	}
	return c.follow(ctx, source), nil
}

func (c nodeClient) BucketEvents(ctx context.Context, root object.InodeID) (fs.EventStream, bool, error) {
	if err := c.begin(ctx, "events"); err != nil {
		return nil, false, err
	}
	source, whole, err := c.REST.BucketEvents(ctx, root)
	if err != nil {
		return nil, false, err
	}
	return c.follow(ctx, source), whole, nil
}

func (c nodeClient) follow(ctx context.Context, source fs.EventStream) *nodeStream {
	s := &nodeStream{nodeEvents: c.nodeEvents, released: make(wait.Signal, 1), arrived: make(chan api.Event)}
	s.ctx, s.stop = context.WithCancel(ctx)
	context.AfterFunc(s.ctx, func() { _ = source.Close() })
	go s.receive(source)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.catchUp()
	s.begun, s.handled, s.streams = maps.Clone(s.published), maps.Clone(s.published), append(s.streams, s)
	return s
}

func (s *nodeStream) receive(source fs.EventStream) {
	defer s.stop()
	for e, err := source.Next(); err == nil; e, err = source.Next() {
		select {
		case s.arrived <- e:
		case <-s.ctx.Done():
		}
	}
}

func (s *nodeStream) Close() error { s.stop(); return nil }

func (s *nodeStream) Next() (api.Event, error) {
	if e := s.last; e != nil && e.Index > s.begun[e.Partition][0] {
		s.mu.Lock()
		s.handled.add(e.Partition, e.Index)
		s.mu.Unlock()
	}
	for s.last = nil; s.ctx.Err() == nil; {
		if len(s.waiting) > 0 && !s.late.Load() {
			s.last, s.waiting = &s.waiting[0], s.waiting[1:]
			return *s.last, nil
		}
		select {
		case <-s.released:
		case <-s.ctx.Done():
		case e := <-s.arrived:
			if e.Kind != api.EventHeartbeat {
				s.waiting = append(s.waiting, e)
				e = api.Event{Kind: api.EventHeartbeat} // a busy stream has none of its own
			}
			if !s.silent.Load() {
				return e, nil
			}
		}
	}
	return api.Event{}, &object.Error{Kind: object.KindUnavailable}
}
