package load

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// callTimeout bounds the wait for a node that does not respond.
	callTimeout = 2 * time.Second
	// callConcurrency is how many nodes are called at a time.
	callConcurrency = 64
)

// Service records a node's traffic, and collects that of the others. It is safe for concurrent use.
type Service struct {
	Recorder
	Cluster *member.Member
	Started time.Time
	Catalog Catalog

	users, buckets tenantTable
	roots          rootCache
}

// Point is the cluster's traffic in the ten to twenty seconds before Time. Rates are per second.
type Point struct {
	Time             time.Time
	Requests, Failed float64
	Sent, Received   float64 // bytes
	P50, P99         float64 // latencies in seconds; 0 without requests
}

// History is the traffic of the last hour, or since the longest-running node started.
type History struct {
	Points []Point // oldest first; the last one ends now
	// Problems names each node whose traffic is missing.
	Problems []string
}

// report is the response to MethodLoad. Times are Unix nanoseconds of the reporting node's clock.
type report struct {
	Now     int64    `cbor:"1,keyasint"`
	Started int64    `cbor:"2,keyasint"`
	Slots   []counts `cbor:"3,keyasint"`
}

func (svc *Service) report() report {
	return report{Now: time.Now().UnixNano(), Started: svc.Started.UnixNano(), Slots: svc.snapshot()}
}

// HandleCalls registers the handler for calls from other nodes.
func (svc *Service) HandleCalls() {
	svc.Cluster.Net.HandleCall(member.MethodLoad, func(context.Context, transport.Peer, []byte) ([]byte, error) {
		return cbor.Marshal(svc.report())
	})
	svc.Cluster.Net.HandleCall(member.MethodBusiest, func(_ context.Context, _ transport.Peer, req []byte) ([]byte, error) {
		var minutes int64
		if err := cbor.Unmarshal(req, &minutes); err != nil {
			return nil, err
		}
		return cbor.Marshal(svc.tenantReport(minutes))
	})
}

// History sums the traffic of all nodes that respond.
func (svc *Service) History(ctx context.Context) History {
	own := svc.report()
	others, problems := collect[report](ctx, svc.Cluster, member.MethodLoad, nil)
	return History{Points: sum(time.Unix(0, own.Now), append(others, own)), Problems: problems}
}

// collect calls all other nodes, and returns their reports and why any are missing.
func collect[R any](ctx context.Context, m *member.Member, method uint16, minutes *int64) (all []R, problems []string) {
	others := m.Others()
	reports, errs := make([]R, len(others)), make([]error, len(others))
	var g errgroup.Group
	g.SetLimit(callConcurrency)
	for i, node := range others {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			reports[i], errs[i] = member.Call[R](ctx, m, node, method, minutes)
			return nil
		})
	}
	_ = g.Wait() // the goroutines report through errs
	for i, err := range errs {
		if err != nil {
			problems = append(problems, fmt.Sprintf("node %s does not respond (%s)", others[i], object.KindOf(err)))
		} else {
			all = append(all, reports[i])
		}
	}
	slices.Sort(problems)
	return all, problems
}

// sum adds up reports that were made at about now. It shifts those of nodes whose clocks differ.
func sum(now time.Time, reports []report) []Point {
	last := slotAt(now)
	oldest, first := last-slots+1, last
	totals := make([]counts, slots) // from oldest on
	for _, r := range reports {
		shift := int64(now.Sub(time.Unix(0, r.Now)).Round(step) / step)
		first = min(first, slotAt(time.Unix(0, r.Started))+shift)
		for i := range r.Slots {
			// A slot that began while the call was under way counts as the newest.
			if slot := r.Slots[i].Slot + shift; slot >= oldest && slot <= last+1 {
				totals[min(slot, last)-oldest].add(&r.Slots[i])
			}
		}
	}
	var points []Point
	for slot := max(first, oldest); slot < last; slot++ {
		points = append(points, pointOf(&totals[slot-oldest], startOf(slot), startOf(slot+1)))
	}
	// The newest slot may have just begun, and is too short for a steady rate by itself.
	totals[slots-1].add(&totals[slots-2])
	return append(points, pointOf(&totals[slots-1], startOf(last-1), now))
}

func pointOf(c *counts, from, to time.Time) Point {
	seconds := to.Sub(from).Seconds()
	return Point{
		Time: to.UTC(), Requests: c.total() / seconds, Failed: float64(c.Failed) / seconds,
		Sent: float64(c.Sent) / seconds, Received: float64(c.Received) / seconds,
		P50: c.quantile(0.5), P99: c.quantile(0.99),
	}
}
