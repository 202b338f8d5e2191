package watch

import (
	"context"
	"fmt"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxQueued bounds both the events in transit and those that wait. Beyond it the stream is not
	// read, and ends with a gap or an error if that lasts.
	maxQueued = 1 << 14
	// renameWindow is how much later than the removal of its old name a rename's new name may arrive.
	renameWindow = time.Second
)

type event struct {
	api.Event
	arrived time.Time
	behind  time.Duration // for how long the node has announced that its events are late
}

// queue reads a stream in the background, and lets its one consumer look ahead.
type queue struct {
	close    func()
	incoming chan event
	err      error // valid once incoming is closed

	waiting []event
	named   map[api.ID]int // how many waiting events give each inode a name
	latest  time.Time      // arrival of the last event that was taken from incoming
}

func openQueue(ctx context.Context, client *api.Client) (*queue, error) {
	stream, err := client.Events(ctx, nil)
	if err != nil {
		return nil, err
	}
	q := &queue{incoming: make(chan event, maxQueued), named: map[api.ID]int{}}
	q.close = func() {
		stream.Close()
		for range q.incoming { // until read has returned
		}
	}
	go q.read(stream)
	return q, nil
}

func (q *queue) read(stream *api.EventStream) {
	defer close(q.incoming)
	var since time.Time // when the node fell behind
	for {
		next, err := stream.Next()
		if err != nil {
			q.err = fmt.Errorf("%w: %w", errStream, err)
			return
		}
		e := event{Event: next, arrived: time.Now()}
		if e.Behind && since.IsZero() {
			since = e.arrived
		}
		if e.Behind {
			e.behind = e.arrived.Sub(since)
		} else if e.Kind == api.EventHeartbeat {
			since = time.Time{}
		}
		q.incoming <- e
	}
}

// fill moves the events that have arrived to waiting. With block, it waits until there is one.
func (q *queue) fill(block bool) error {
	if block && len(q.waiting) == 0 && !q.receive() {
		return q.err
	}
	for len(q.incoming) > 0 && len(q.waiting) < maxQueued {
		q.receive()
	}
	return nil
}

// receive waits for one event, and reports false at the end of the stream.
func (q *queue) receive() bool {
	e, ok := <-q.incoming
	if ok {
		q.waiting, q.latest = append(q.waiting, e), e.arrived
		if e.givesName() {
			q.named[e.Inode]++
		}
	}
	return ok
}

// pop removes the first waiting event.
func (q *queue) pop() event {
	e := q.waiting[0]
	if q.waiting = q.waiting[1:]; e.givesName() {
		if q.named[e.Inode]--; q.named[e.Inode] == 0 {
			delete(q.named, e.Inode)
		}
	}
	return e
}

// namesSoon reports whether an event within renameWindow of e gives the inode a name. Heartbeats
// end its wait.
func (q *queue) namesSoon(inode object.InodeID, e event) bool {
	for q.named[api.ID(inode)] == 0 {
		if q.latest.Sub(e.arrived) >= renameWindow || len(q.waiting) >= maxQueued || !q.receive() {
			return false
		}
	}
	return true
}

func (e event) givesName() bool { return e.Kind == api.EventEntry && e.Inode != 0 }
