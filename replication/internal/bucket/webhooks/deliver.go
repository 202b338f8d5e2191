// Package webhooks turns changes into webhook events, and delivers them.
//
// A Notifier adds the events of a change to its mutation, so the entry that commits the change
// stores them in the outbox of its partition. A Dispatcher delivers those of the partitions that
// this node leads: at least once, and in order for each key.
package webhooks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/internal/webhook"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Dispatcher uses.
type Deps struct {
	Background *background.Runner
	Jobs       *jobs.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Paths      *paths.Resolver
	Notices    *Notifier
	Versions   *versions.Store
	Log        *slog.Logger
}

// Dispatcher is safe for concurrent use.
type Dispatcher struct {
	Deps
	Outboxes Outboxes
	// failing maps the outboxID of each receiver that keeps failing to its bucket's name.
	failing sync.Map
}

// New returns a dispatcher. Close it after its goroutines have ended.
func New(d Deps) *Dispatcher {
	dp := &Dispatcher{Deps: d}
	env := d.Cluster.Env
	env.WallClock = func() time.Time { return d.Cluster.Clock.Read().Best }
	dp.Outboxes.open(webhook.New(env))
	return dp
}

// Close closes the connections to receivers.
func (dp *Dispatcher) Close() { dp.Outboxes.client.Close() }

const (
	// quietPeriod is how long a file must be unchanged before an in-place write is reported. It
	// outlasts a mount's buffering (1.25 times fs.DefaultWritebackDelay). A file that is never
	// quiet is reported every maxDebounce.
	quietPeriod = 8 * time.Second
	maxDebounce = time.Minute
	// debounceInterval is the time between scans for quiet files.
	debounceInterval = 2 * time.Second
	// BatchSize is how many events or files are read at once. maxParallelKeys bounds concurrent sends
	// and key lookups.
	BatchSize       = 128
	maxParallelKeys = 8
	// gatherPause follows a batch that was not full, so that a trickle of events does not cost a
	// log entry each to remove.
	gatherPause = 200 * time.Millisecond
	// The pause after a failure doubles from minBackoff to maxBackoff.
	minBackoff = 500 * time.Millisecond
	maxBackoff = time.Minute
	// maxOutbox and maxEventAge bound a bucket's pending events in a partition. The oldest are
	// dropped first.
	maxOutbox   = 100_000
	maxEventAge = 3 * 24 * time.Hour
	// maxCursors bounds Outboxes.cursors, which also has entries for deleted buckets.
	maxCursors = 1 << 14
	// maxRound bounds a round, because deferred keys are tried again only when one begins.
	maxRound = time.Minute
)

// Status counts the events that a node has sent, and those pending in the partitions that it leads.
type Status struct {
	Waiting   int64 // events
	Delivered int64 // since the node started, like Failed and Dropped
	Failed    int64 // attempts
	Dropped   int64 // events
}

// Outboxes is a dispatcher's delivery state.
type Outboxes struct {
	client                     *webhook.Client
	delivered, failed, dropped atomic.Int64
	// These are quietPeriod, debounceInterval, maxRound and maxOutbox, unless a test changes them.
	QuietPeriod, DebounceInterval, MaxRound, MaxPending atomic.Int64

	// cursors holds, for each outbox, an ID at or below which no event is or will be pending. Scans
	// start there to skip tombstones.
	cursors cache.LRU[outboxID, namespace.NoticeID]
	// drained holds, for outboxes that had a backlog, a time up to which no event is pending.
	drained cache.LRU[outboxID, int64]
}

// outboxID identifies a bucket's outbox in a partition.
type outboxID struct {
	partition object.PartitionID
	bucket    object.InodeID
}

func (o *Outboxes) cursor(box outboxID) namespace.NoticeID {
	id, _ := o.cursors.Get(box)
	return id
}

// setCursor moves an outbox's cursor to just before its first pending event.
func (o *Outboxes) setCursor(box outboxID, first namespace.NoticeID) {
	if first.Ord--; first.Ord == math.MaxUint16 {
		first.Index--
	}
	o.cursors.Add(box, first)
}

func (o *Outboxes) open(client *webhook.Client) {
	o.client = client
	o.QuietPeriod.Store(int64(quietPeriod))
	o.DebounceInterval.Store(int64(debounceInterval))
	o.MaxRound.Store(int64(maxRound))
	o.MaxPending.Store(maxOutbox)
	o.cursors = cache.NewLRU[outboxID, namespace.NoticeID](maxCursors)
	o.drained = cache.NewLRU[outboxID, int64](maxCursors)
}

// Status returns this node's webhook counters.
func (dp *Dispatcher) Status() Status {
	s := Status{Delivered: dp.Outboxes.delivered.Load(), Failed: dp.Outboxes.failed.Load(), Dropped: dp.Outboxes.dropped.Load()}
	if !dp.Cluster.HasWebhooks() {
		return s
	}
	for _, p := range dp.Coord.Partitions() {
		s.Waiting += dp.waitingIn(p)
	}
	return s
}

func (dp *Dispatcher) waitingIn(p *txn.Partition) (events int64) {
	list, _ := dp.OutboxesOf(p) // DeliverTask reports the error
	for _, o := range list {
		events += o.Count
	}
	return events
}

// OutboxesOf lists a partition's outboxes, or nothing if another node leads it.
func (dp *Dispatcher) OutboxesOf(p *txn.Partition) ([]namespace.Outbox, error) {
	return txn.ReadLocal(p.LeaderReplica(), (*namespace.View).Outboxes)
}

// DeliverTask sends a partition's events. Each bucket with pending events gets a task of its own, so an
// unreachable receiver delays no other.
func (dp *Dispatcher) DeliverTask(p *txn.Partition) jobs.Task {
	var busy sync.Map // of buckets
	return jobs.Task{Every: time.Hour, Retry: minBackoff, MaxRetry: maxBackoff, Wake: p.NoticeAdded, Leads: p.IsLed,
		Backlog: func() int64 { return dp.waitingIn(p) },
		Run: func(context.Context) error {
			if !dp.Cluster.HasWebhooks() {
				return nil
			}
			list, err := dp.OutboxesOf(p)
			for _, o := range list {
				if _, running := busy.LoadOrStore(o.Bucket, true); !running {
					dp.Background.Go(func() {
						dp.deliverBucket(p, o.Bucket)
						busy.Delete(o.Bucket)
						p.NoticeAdded.Notify() // an event may have been added just before the task ended
					})
				}
			}
			return err
		}}
}

// deliverBucket delivers a bucket's events until none is pending or leadership is lost.
func (dp *Dispatcher) deliverBucket(p *txn.Partition, bucket object.InodeID) {
	r, requested := round{deferred: map[string]time.Time{}}, false
	receiver := receiverHealth{dp: dp, box: outboxID{p.ID, bucket}, pauses: wait.Doubling(minBackoff, maxBackoff, 0)}
	defer receiver.reset()
	dp.Jobs.Work(dp.Background.Context(), jobs.Webhooks, jobs.Task{Every: maxBackoff, Retry: minBackoff, OnSuspend: receiver.reset,
		Step: func(ctx context.Context) (time.Duration, error) {
			if jobs.Requested(ctx) && !requested {
				r = round{deferred: map[string]time.Time{}}
			}
			next, err := dp.deliverBatch(ctx, p, bucket, &r)
			requested = jobs.Requested(ctx) && err == jobs.ErrSkipped
			if err == nil {
				next = max(next, jobs.Now)
			} else if isEventError(err) {
				next = cmp.Or(next, minBackoff)
			}
			return receiver.observe(ctx, next, err)
		}})
}

// round is one pass over an outbox. It ends at the last event or after maxRound.
type round struct {
	began time.Time
	after namespace.NoticeID // zero at the start of the round
	// deferred maps keys whose delivery failed to their retry time. Entries expire only when a
	// round begins, so that a later event of a key never overtakes the failed one.
	deferred map[string]time.Time
	backlogs backlogs
}

// retryTime backs off by an event's age at the date now. The result is in running time.
func retryTime(e *namespace.Posted, now time.Time) time.Time {
	return time.Now().Add(min(max(now.Sub(time.Unix(0, e.Time)), minBackoff), maxBackoff))
}

// deliverBatch delivers the next events of a round, and returns the pause that it needs, if any.
func (dp *Dispatcher) deliverBatch(ctx context.Context, p *txn.Partition, bucket object.InodeID, r *round) (next time.Duration, err error) {
	if time.Since(r.began) >= time.Duration(dp.Outboxes.MaxRound.Load()) {
		dp.beginRound(r)
	}
	first, after := r.after == namespace.NoticeID{}, r.after
	if first {
		after = dp.Outboxes.cursor(outboxID{p.ID, bucket})
	}
	list, _, err := dp.pending(p, bucket, after)
	switch {
	case err != nil || len(list) == 0 && first:
		return 0, cmp.Or(err, jobs.ErrDone)
	case len(list) == 0:
		return dp.nextRound(r), jobs.ErrSkipped
	}
	if first {
		dp.Outboxes.setCursor(outboxID{p.ID, bucket}, list[0].ID)
	}
	state := dp.Cluster.State()
	h := state.Webhook(bucket)
	if h == nil || h.Off { // the webhook was removed or turned off
		if err := dp.checkStateCurrent(ctx, state); err != nil {
			return 0, err
		}
		return 0, dp.remove(p, bucket, list)
	}
	if err := dp.readBacklogs(p, bucket, &r.backlogs); err != nil {
		return 0, err
	}
	done, failed := dp.sendBatch(ctx, p, h, list, r)
	if len(done) == 0 && failed == nil { // all keys are deferred
		return jobs.Now, jobs.ErrSkipped
	} else if len(done) == 0 {
		return 0, failed
	} else if err := dp.remove(p, bucket, done); err != nil {
		return 0, err
	}
	dp.Outboxes.delivered.Add(int64(len(done)))
	if len(r.deferred) > 0 { // other keys must not hide one that keeps failing
		failed = cmp.Or(failed, jobs.ErrSkipped)
	}
	if len(list) < BatchSize {
		return gatherPause, failed
	}
	return jobs.Now, failed
}

// nextRound begins a new round, or returns a pause if every deferred key is still waiting.
func (dp *Dispatcher) nextRound(r *round) time.Duration {
	now, left := time.Now(), 0 // keys that are still deferred
	for _, until := range r.deferred {
		if until.After(now) {
			left++
		}
	}
	if left > 0 && left == len(r.deferred) {
		return minBackoff
	}
	dp.beginRound(r)
	return jobs.Now
}

func (dp *Dispatcher) beginRound(r *round) {
	r.began, r.after = time.Now(), namespace.NoticeID{}
	maps.DeleteFunc(r.deferred, func(_ string, until time.Time) bool { return !until.After(r.began) })
	if r.backlogs.held {
		r.backlogs = backlogs{}
	}
}

// checkStateCurrent fails unless state is the newest control state. An old one may lack a webhook.
func (dp *Dispatcher) checkStateCurrent(ctx context.Context, state *control.State) error {
	s, err := dp.Coord.Control(ctx)
	if err == nil && s.Epoch != state.Epoch {
		err = object.Errorf(object.KindUnavailable, "this node does not have the latest settings yet")
	}
	return err
}

// pending returns the next batch of events after an ID, and the total number pending.
func (dp *Dispatcher) pending(
	p *txn.Partition, bucket object.InodeID, after namespace.NoticeID,
) (list []namespace.Posted, count int64, err error) {
	r := p.LeaderReplica()
	if r == nil {
		return nil, 0, nil
	}
	v, err := r.Machine.Local()
	if err != nil {
		return nil, 0, err
	}
	defer v.Close()
	all, err := v.Outboxes()
	if err != nil {
		return nil, 0, err
	}
	for _, o := range all {
		if o.Bucket == bucket {
			count = o.Count
		}
	}
	list, err = v.Notices(bucket, after, BatchSize)
	return list, count, err
}

// remove deletes events from the outbox, even if the job is being paused.
func (dp *Dispatcher) remove(p *txn.Partition, bucket object.InodeID, list []namespace.Posted) error {
	ids := make([]namespace.NoticeID, len(list))
	for i := range list {
		ids[i] = list[i].ID
	}
	_, err := dp.Coord.Apply(dp.Background.Context(), p.ID, &namespace.Command{Told: &namespace.Told{Bucket: bucket, IDs: ids, Drained: dp.drainedIn(p, bucket)}})
	return err
}

// sendBatch sends events, in order for each key, and returns those delivered. If the receiver seems
// unreachable, it stops, and the round resumes at the first event not tried.
func (dp *Dispatcher) sendBatch(
	ctx context.Context, p *txn.Partition, h *types.Webhook, list []namespace.Posted, r *round,
) (done []namespace.Posted, failed error) {
	var keys []string
	byKey := map[string][]int{}
	for i := range list {
		key := list[i].Key
		if _, deferred := r.deferred[key]; deferred {
			continue
		}
		if r.backlogs.holds(&list[i]) {
			r.deferred[key] = retryTime(&list[i], dp.Cluster.Now())
			continue
		}
		if byKey[key] == nil {
			keys = append(keys, key)
		}
		byKey[key] = append(byKey[key], i)
	}
	var mu sync.Mutex // guards done, failed, r.deferred and unreachable
	unreachable := false
	var g errgroup.Group
	g.SetLimit(maxParallelKeys)
	r.after = list[len(list)-1].ID
	for _, key := range keys {
		mu.Lock()
		stop := unreachable && len(done) == 0
		mu.Unlock()
		if first := byKey[key][0]; stop {
			r.after = list[first-1].ID
			break
		}
		g.Go(func() error {
			for _, i := range byKey[key] {
				err := dp.send(ctx, p, h, &list[i])
				mu.Lock()
				if err == nil {
					done = append(done, list[i])
					mu.Unlock()
					continue
				}
				if !errors.Is(err, webhook.ErrPaused) && ctx.Err() == nil {
					dp.Outboxes.failed.Add(1)
				}
				failed = fmt.Errorf("the webhook of bucket %s did not receive an event for %q: %w", h.Name, key, err)
				if !errors.Is(err, errNoKey) {
					failed = receiverError{failed, h.Name}
				}
				unreachable = unreachable || !isEventError(err)
				r.deferred[key] = retryTime(&list[i], dp.Cluster.Now())
				mu.Unlock()
				return nil
			}
			return nil
		})
	}
	_ = g.Wait() // errors are reported through failed
	return done, failed
}

// errNoKey marks an event whose key cannot be resolved yet.
var errNoKey = errors.New("its ancestor directories cannot be read")

// isEventError reports whether err concerns only one event, so that others can still be sent.
func isEventError(err error) bool {
	return errors.Is(err, webhook.ErrRefused) || errors.Is(err, errNoKey)
}

func (dp *Dispatcher) send(ctx context.Context, p *txn.Partition, h *types.Webhook, w *namespace.Posted) error {
	if w.At != nil { // the coordinator could not resolve the key
		ctx, cancel := context.WithTimeout(ctx, LocateTimeout)
		defer cancel()
		at, err := dp.Notices.Locate(ctx, w.At.Dir, w.At.Name)
		switch {
		case types.IgnoreStale(err) != nil:
			return fmt.Errorf("%w: %w", errNoKey, err)
		// The directory was moved or removed, which has its own event.
		case at == nil || at.Bucket != w.Bucket || !h.Wants(w.Event, at.Key+w.Key):
			return nil
		}
		w.Key = at.Key + w.Key
	}
	to := webhook.Target{URL: h.URL, Authorization: h.Authorization, Secret: h.Secret, Epoch: dp.Cluster.State().Epoch}
	return dp.Outboxes.client.Send(ctx, to, dp.EventOf(p, h, w))
}

// EventOf builds the message for a stored event.
func (dp *Dispatcher) EventOf(p *txn.Partition, h *types.Webhook, w *namespace.Posted) webhook.Event {
	// The time distinguishes the events of a restored cluster, which repeats log indexes.
	id := fmt.Sprintf("%s-%d-%d-%d-%x", dp.Cluster.ClusterID(), p.ID, w.ID.Index, w.ID.Ord, w.Time)
	e := webhook.Event{ID: id, Name: w.Event, Time: time.Unix(0, w.Time), Bucket: h.Name, Key: w.Key, Tree: w.Tree, Version: w.Version}
	if w.Born != 0 {
		e.Version = dp.Versions.VersionID(h.Bucket, &object.Inode{Type: object.TypeRegular, Btime: w.Born, Null: w.Null, Imported: w.Imported})
	}
	if w.Created() {
		file := object.Inode{Type: object.TypeRegular, ContentType: w.ContentType}
		e.Size, e.ETag, e.ContentType = &w.Size, w.ETag, file.ContentTypeAt(e.Key)
	}
	return e
}
