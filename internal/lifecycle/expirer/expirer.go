// Package expirer deletes what the lifecycle rules of buckets expire.
package expirer

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// expireEvery is how often a node looks for buckets whose round is due: after each midnight, and when their rules changed.
	expireEvery = time.Minute
	// expireRate is how many deletions a node makes in a second while its clients are busy, and expirePages
	// how many pages of a listing it reads. jobs.Boost multiplies both.
	expireRate  = 100
	expirePages = 5
	// expirePage bounds a page, and so the memory: an object's record can be large.
	expirePage = 250
	// turnPages is how many pages of one listing are read before the others have their turn.
	turnPages = 20
	// expireFailures end a round's work on a listing. The next round continues behind them.
	expireFailures = 100
)

// Expirer ends objects and uploads when the lifecycle rules of their buckets say so. All nodes run one, whether they serve S3
// or not: a bucket's is that of the node that leads the partition of its root directory.
type Expirer struct {
	// Now is the clock. Set it before the first round.
	Now func() time.Time
	// PageSize is how many keys it lists at a time.
	PageSize int

	node        *replication.Node
	log         *slog.Logger
	ends, pages *jobs.Limiter
	due         atomic.Int64                    // the buckets that the current or last round has not finished
	progress    map[object.InodeID]*[3]progress // of the buckets that this node leads, by root directory and listing

	ended  *prometheus.CounterVec
	failed prometheus.Counter
}

// New makes the expirer of a node.
func New(node *replication.Node, logger *slog.Logger) *Expirer {
	e := &Expirer{node: node, log: logger.With("component", "lifecycle"), Now: func() time.Time { return node.ReadClock().Earliest },
		ends: jobs.NewLimiter(expireRate, expireRate), pages: jobs.NewLimiter(expirePages, 1),
		PageSize: expirePage,
		ended: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "bucketdb_lifecycle_ended_total",
			Help: "Items expired by lifecycle rules (objects, versions, uploads) since this node started."}, []string{"what"}),
		failed: prometheus.NewCounter(prometheus.CounterOpts{Name: "bucketdb_lifecycle_failures_total", Help: "Failed lifecycle expirations; they are retried."})}
	e.ended.WithLabelValues("objects")
	e.ended.WithLabelValues("versions")
	e.ended.WithLabelValues("uploads")
	return e
}

// Metrics are the expirer's counters.
func (e *Expirer) Metrics() []prometheus.Collector { return []prometheus.Collector{e.ended, e.failed} }

// Run works until ctx ends.
func (e *Expirer) Run(ctx context.Context) {
	e.node.RunLifecycle(ctx, jobs.Task{Every: simhook.Size(simhook.ExpireEvery, expireEvery), Step: e.step, Backlog: e.due.Load,
		Blocked: func() string { return e.node.ReadClock().Doubt }})
}

// Watch deletes nothing. Until ctx ends, it calls found once for each bucket whose rules Run would
// apply.
func (e *Expirer) Watch(ctx context.Context, found func(bucket string)) {
	for reported := map[object.InodeID]bool{}; ctx.Err() == nil; _ = wait.Sleep(ctx, expireEvery) {
		buckets, _ := e.ledBuckets(ctx) // the next look finds the others
		for _, b := range buckets {
			if !reported[b.Root] {
				reported[b.Root] = true
				found(b.Name)
			}
		}
	}
}

// Round applies the rules of the buckets that this node leads, except where the same rules were
// already applied today and no operator has asked.
func (e *Expirer) Round(ctx context.Context) error {
	_, err := e.round(ctx, func() bool { return true })
	return err
}

// step is a round that ends in time to look for new rules, and to report and retry what has failed.
// An operator waits for the whole.
func (e *Expirer) step(ctx context.Context) (next time.Duration, _ error) {
	end := time.Now().Add(expireEvery)
	remaining, err := e.round(ctx, func() bool { return jobs.Requested(ctx) || time.Now().Before(end) })
	if remaining {
		next = jobs.Now
	}
	return next, err
}

// round gives each listing that is due a turn, and further ones as long as goesOn. It reports
// whether that has cut one short.
func (e *Expirer) round(ctx context.Context, goesOn func() bool) (remaining bool, failed error) {
	walks, failed := e.dueWalks(ctx)
	for {
		var unfinished []*walk
		for _, w := range walks {
			more, err := e.turn(ctx, w)
			if more {
				unfinished = append(unfinished, w)
			} else {
				failed = errors.Join(failed, e.report(w, err))
			}
			if w.done == w.today && isDone(e.progress[w.bucket.Root], w.today) {
				e.due.Add(-1)
			}
		}
		if walks = unfinished; len(walks) == 0 || !goesOn() {
			break
		}
	}
	for _, w := range walks {
		failed = errors.Join(failed, e.report(w, nil))
	}
	return len(walks) > 0, failed
}

func isDone(bucket *[3]progress, today stamp) bool {
	return !slices.ContainsFunc(bucket[:], func(p progress) bool { return p.done != today })
}

// dueWalks returns the work of a round, and counts its buckets. It continues after errors.
func (e *Expirer) dueWalks(ctx context.Context) (walks []*walk, failed error) {
	buckets, failed := e.ledBuckets(ctx)
	earlier, midnight, due := e.progress, lifecycle.Midnight(e.Now()), int64(0)
	e.progress = map[object.InodeID]*[3]progress{} // without those that are gone, or led by others now
	for _, b := range buckets {
		state, today := cmp.Or(earlier[b.Root], new([3]progress)), stampOf(b, midnight)
		if e.progress[b.Root] = state; isDone(state, today) && !jobs.Requested(ctx) {
			continue
		}
		due++
		rules, err := lifecycle.Parse(b.Xattrs[lifecycle.Attribute])
		if err != nil {
			failed = errors.Join(failed, object.WithOp(err, "lifecycle", b.Name, ""))
			continue
		}
		for i, l := range listings() {
			if p := &state[i]; p.done != today || jobs.Requested(ctx) {
				p.done = stamp{}
				walks = append(walks, &walk{listing: l, progress: p, bucket: b, rules: rules, today: today, whole: jobs.Requested(ctx)})
			}
		}
	}
	e.due.Store(due)
	return walks, failed
}

// ledBuckets returns the buckets that this node leads and that have rules. It continues after errors.
func (e *Expirer) ledBuckets(ctx context.Context) (led []replication.Bucket, failed error) {
	buckets, failed := e.node.Buckets(ctx)
	for _, b := range buckets {
		if !e.node.Leads(b.Root) || e.node.IsReadOnly(b.Root) {
			continue
		}
		switch root, err := e.node.GetAttr(replication.WithoutRecall(ctx), b.Root); {
		case object.IsKind(err, object.KindStale): // deleted meanwhile
		case err != nil:
			failed = errors.Join(failed, err)
		case len(root.Xattrs[lifecycle.Attribute]) > 0:
			b.Xattrs = map[string][]byte{lifecycle.Attribute: root.Xattrs[lifecycle.Attribute]}
			led = append(led, b)
		}
	}
	return led, failed
}
