package recount

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	cutAttempts = 7
	// firstDrain is the time for the entries that were in flight when the pause began. It doubles with
	// each attempt.
	firstDrain = 10 * time.Millisecond
	// pauseTimeout bounds the wait for a node that does not respond.
	pauseTimeout = 250 * time.Millisecond
	// turn is how many records of one partition are read before those of the next.
	turn = 1024
)

// views has a view of every partition, by ID.
type views []*namespace.View

func (vs views) close() {
	for _, v := range vs {
		if v != nil {
			v.Close()
		}
	}
}

// each calls fn for all views at once.
func (vs views) each(fn func(id object.PartitionID, v *namespace.View) error) error {
	var g errgroup.Group
	for id, v := range vs {
		g.Go(func() error { return fn(object.PartitionID(id), v) })
	}
	return g.Wait()
}

// cut is all partitions at one instant. Close its views.
type cut struct {
	views
	crossings namespace.AllCrossings
	changed   []uint64 // each partition's CountsChanged
}

// takeCut fails with KindBusy if something crossed partitions during each attempt.
func (svc *Service) takeCut(ctx context.Context) (*cut, error) {
	for attempt := range cutAttempts {
		if c, err := svc.tryCut(ctx, attempt); c != nil || err != nil {
			return c, err
		}
	}
	return nil, object.Errorf(object.KindBusy, "operations across partitions did not pause for long enough")
}

// tryCut returns nil and no error if the attempt was disturbed.
func (svc *Service) tryCut(ctx context.Context, attempt int) (*cut, error) {
	rounds, err := svc.openRounds(ctx, attempt)
	before, during, after := rounds[0], rounds[1], rounds[2]
	defer before.close()
	defer after.close()
	c := &cut{during, make(namespace.AllCrossings, len(during)), make([]uint64, len(during))}
	quiet := make([]bool, len(during))
	if err == nil {
		err = during.each(func(id object.PartitionID, v *namespace.View) (err error) {
			if c.crossings[id], err = before[id].Crossings(); err != nil {
				return err
			}
			later, err := after[id].Crossings()
			if err != nil {
				return err
			}
			quiet[id] = later.Equal(c.crossings[id])
			c.changed[id], err = v.CountsChanged()
			return err
		})
	}
	if err != nil || slices.Contains(quiet, false) || len(during) != svc.partitions() {
		c.close()
		return nil, err
	}
	return c, nil
}

func (svc *Service) partitions() int { return int(svc.Coord.LastAnnounced()) + 1 }

// openRounds opens three rounds of views, which the caller closes even after an error. The first
// attempt delays no request.
func (svc *Service) openRounds(ctx context.Context, attempt int) (rounds [3]views, _ error) {
	if attempt > 0 {
		svc.pauseCrossings(ctx, true)
		defer svc.pauseCrossings(ctx, false)
		if err := wait.Sleep(ctx, firstDrain<<(attempt-1)); err != nil {
			return rounds, err
		}
	}
	count := svc.partitions()
	for i := range rounds {
		round := make(views, count)
		rounds[i] = round
		err := round.each(func(id object.PartitionID, _ *namespace.View) (err error) {
			round[id], err = svc.Coord.ScanView(ctx, id)
			return err
		})
		if err != nil {
			return rounds, err
		}
		svc.Coord.BetweenReads()
	}
	return rounds, nil
}

// pauseCrossings calls Coordinator.PauseCrossings on every member that has it. A failure can only
// disturb the cut, or let a pause run out.
func (svc *Service) pauseCrossings(ctx context.Context, pause bool) {
	svc.Coord.PauseCrossings(pause)
	ctx, cancel := context.WithTimeout(ctx, pauseTimeout)
	defer cancel()
	request := []byte{0}
	if pause {
		request[0] = 1
	}
	var calls sync.WaitGroup
	for _, id := range svc.Cluster.Others() {
		calls.Go(func() {
			if _, err := svc.Cluster.Net.Call(ctx, id, member.MethodPauseCrossings, request); err != nil {
				svc.Log.Debug("a node did not confirm the recount's pause", "node", id, "err", err)
			}
		})
	}
	calls.Wait()
}

// HandleCalls lets the node that runs the recount pause this one.
func (svc *Service) HandleCalls() {
	svc.Cluster.Net.HandleCall(member.MethodPauseCrossings, func(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
		if len(request) != 1 {
			return nil, object.Errorf(object.KindInvalid, "a request to pause has %d bytes instead of 1", len(request))
		}
		svc.Coord.PauseCrossings(request[0] != 0)
		return nil, nil
	})
}

// takeCensus shows every partition to a census, whose Step it sets.
func (c *cut) takeCensus(ctx context.Context, to namespace.Census) error {
	return c.inTurns(ctx, func(v *namespace.View, step func() error) error {
		own := to
		own.Step = step
		return v.TakeCensus(c.crossings, own)
	})
}

// inTurns calls walk for every partition, which must call step before each record. The partitions
// take turns, so no two walks run at once, and no remote view rests for long.
func (c *cut) inTurns(ctx context.Context, walk func(v *namespace.View, step func() error) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	turns := make(chan struct{}, 1) // its senders are served in order
	return c.each(func(_ object.PartitionID, v *namespace.View) error {
		turns <- struct{}{}
		defer func() { <-turns }()
		records := 0
		err := walk(v, func() error {
			if records++; records%turn != 1 {
				return nil
			}
			<-turns
			turns <- struct{}{}
			return context.Cause(ctx)
		})
		if err != nil {
			cancel(err)
		}
		return err
	})
}
