// Package outbox delivers the webhook events that wait in the partitions which this node leads: at
// least once, and in order for each key.
package outbox

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/notices"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/webhook"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Dispatcher uses.
type Deps struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Paths      *paths.Resolver
	Notices    *notices.Notifier
	Versions   *versions.Keeper
	Log        *slog.Logger
}

// Dispatcher is safe for concurrent use.
type Dispatcher struct {
	Deps
	Outboxes Outboxes
}

// New returns a dispatcher. Close it after its goroutines have ended.
func New(d Deps) *Dispatcher {
	dp := &Dispatcher{Deps: d}
	dp.Outboxes.open()
	return dp
}

// Close closes the connections to receivers.
func (dp *Dispatcher) Close() { dp.Outboxes.client.Close() }

const (
	// quietFor is how long a file that is written in place stays unchanged before it is told: longer than mounts keep what programs
	// write (fs.DefaultWritebackDelay, and a quarter). One that never does is told every busyFor all the same.
	quietFor = 8 * time.Second
	busyFor  = time.Minute
	// settleEvery is how often such files are looked at, and placeTimeout bounds the search for the key of one.
	settleEvery = 2 * time.Second
	// Batch is how many notices, or files, are looked at together, and tellLanes of how many keys messages are under way.
	Batch     = 128
	tellLanes = 8
	// Back-off after a failure doubles from leastTellPause to mostTellPause.
	leastTellPause = 500 * time.Millisecond
	mostTellPause  = time.Minute
	// maxOutbox bounds what waits of a bucket in a partition, and maxNoticeAge for how long. The oldest are given up.
	maxOutbox    = 100_000
	maxNoticeAge = 3 * 24 * time.Hour
	// maxGone bounds outboxes.gone, which has buckets that were deleted, too.
	maxGone = 1 << 14
	// roundFor is how long a round lasts at most: that is judged where one begins.
	roundFor = time.Minute
)

// Status is what a node knows of webhooks: what it told, and what waits where it leads.
type Status struct {
	Waiting   int64 // events
	Delivered int64 // since the start, as are the others
	Failed    int64 // attempts
	Dropped   int64 // events that were given up
}

// Outboxes tells webhooks what partitions noted that this node leads.
type Outboxes struct {
	client                     *webhook.Client
	delivered, failed, dropped atomic.Int64
	// Quiet is quietFor, but for tests, and so on.
	Quiet, SettleEvery, RoundFor, Most atomic.Int64

	// gone: up to it no notice waits, and none comes any more. Who looks for the first need not pass what was deleted.
	gone *lru.Cache[outboxOf, namespace.NoticeID]
}

// outboxOf is what is noted of a bucket in a partition.
type outboxOf struct {
	partition object.PartitionID
	bucket    object.InodeID
}

func (o *Outboxes) start(of outboxOf) namespace.NoticeID {
	id, _ := o.gone.Get(of)
	return id
}

// from notes the first notice that waits.
func (o *Outboxes) from(of outboxOf, first namespace.NoticeID) {
	if first.Ord--; first.Ord == math.MaxUint16 {
		first.Index--
	}
	o.gone.Add(of, first)
}

func (o *Outboxes) open() {
	o.client = webhook.New()
	o.Quiet.Store(int64(quietFor))
	o.SettleEvery.Store(int64(settleEvery))
	o.RoundFor.Store(int64(roundFor))
	o.Most.Store(maxOutbox)
	o.gone = types.NewCache[outboxOf, namespace.NoticeID](maxGone)
}

// Status is part of Status.
func (dp *Dispatcher) Status() Status {
	s := Status{Delivered: dp.Outboxes.delivered.Load(), Failed: dp.Outboxes.failed.Load(), Dropped: dp.Outboxes.dropped.Load()}
	if !dp.Cluster.HasWebhooks() {
		return s
	}
	for _, p := range dp.Coord.Partitions {
		if list, err := dp.OutboxesOf(p); err == nil {
			for _, o := range list {
				s.Waiting += o.Count
			}
		}
	}
	return s
}

// OutboxesOf lists what waits in a partition; nothing where others lead.
func (dp *Dispatcher) OutboxesOf(p *coord.Partition) ([]namespace.Outbox, error) {
	r := p.Led()
	if r == nil {
		return nil, nil
	}
	v, err := r.Machine.Local()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.Outboxes()
}

// Deliver sees to what a partition noted, while this node leads it. Each bucket has a goroutine while something waits: a receiver that
// is away holds up no other.
func (dp *Dispatcher) Deliver(p *coord.Partition) {
	busy, ended := map[object.InodeID]bool{}, make(chan object.InodeID)
	for {
		var next <-chan time.Time
		if dp.Cluster.HasWebhooks() {
			list, err := dp.OutboxesOf(p)
			if err != nil {
				dp.Background.LogFailure("what webhooks are to be told", err)
				next = time.After(leastTellPause)
			}
			for _, o := range list {
				if bucket := o.Bucket; !busy[bucket] {
					busy[bucket] = true
					dp.Background.Go(func() {
						dp.tellBucket(p, bucket)
						select {
						case ended <- bucket:
						case <-dp.Background.Context().Done():
						}
					})
				}
			}
		}
		select {
		case <-dp.Background.Context().Done():
			return
		case <-next:
		case <-p.NoticeAdded:
		case bucket := <-ended: // and perhaps something was noted in the moment before
			delete(busy, bucket)
		}
	}
}

// round is a way through what a partition noted of a bucket, from the first notice to the last, or as far as it comes in roundFor.
type round struct {
	began  time.Time
	behind namespace.NoticeID // zero: it has not begun
	// held has the keys that were not taken, and until when they are left alone. It is looked at where a round begins, so that no later
	// notice of a key overtakes the one that waits.
	held map[string]time.Time
}

// tellBucket tells what a partition noted of a bucket, until nothing waits or others lead.
func (dp *Dispatcher) tellBucket(p *coord.Partition, bucket object.InodeID) {
	r := round{held: map[string]time.Time{}}
	for wait := leastTellPause; dp.Background.Context().Err() == nil && p.Led() != nil; {
		left, err := dp.tellSome(p, bucket, &r)
		switch {
		case err == nil && !left:
			return
		case err == nil:
			wait = leastTellPause
			continue
		case ofOne(err):
			wait = leastTellPause
		}
		dp.Background.LogFailure("telling a webhook", err)
		if !dp.Background.Sleep(wait) {
			return
		}
		wait = min(2*wait, mostTellPause)
	}
}

// tellSome tells the next notices of a round; left: some may wait. It fails where it could tell of none.
func (dp *Dispatcher) tellSome(p *coord.Partition, bucket object.InodeID, r *round) (left bool, err error) {
	if dp.Cluster.Now().Sub(r.began) >= time.Duration(dp.Outboxes.RoundFor.Load()) {
		dp.begin(r)
	}
	first, behind := r.behind == namespace.NoticeID{}, r.behind
	if first {
		behind = dp.Outboxes.start(outboxOf{p.ID, bucket})
	}
	list, count, err := dp.waiting(p, bucket, behind)
	switch {
	case err != nil || len(list) == 0 && first:
		return err != nil, err
	case len(list) == 0:
		dp.again(r)
		return true, nil
	}
	if first {
		dp.Outboxes.from(outboxOf{p.ID, bucket}, list[0].ID)
	}
	known := dp.Cluster.State()
	h := known.Webhook(bucket)
	if h == nil { // it was taken away
		if err := dp.newest(dp.Background.Context(), known); err != nil {
			return true, err
		}
		return true, dp.told(p, bucket, list)
	}
	if old := overdue(list, count, dp.Outboxes.Most.Load(), dp.Cluster.Now()); first && old > 0 {
		if err = dp.told(p, bucket, list[:old]); err == nil {
			dp.Outboxes.dropped.Add(int64(old))
			dp.Log.Error("events were given up, since the bucket's webhook does not take them", "bucket", h.Name, "events", old, "waiting", count-int64(old))
		}
		return true, err
	}
	done, err := dp.tellEach(p, h, list, r)
	if len(done) > 0 {
		dp.Background.LogFailure("telling a webhook", err)
		if err = dp.told(p, bucket, done); err == nil {
			dp.Outboxes.delivered.Add(int64(len(done)))
		}
	}
	return true, err
}

// again begins a new round, once there is something to do in it.
func (dp *Dispatcher) again(r *round) {
	now, left := dp.Cluster.Now(), 0 // keys that are left alone still
	for _, until := range r.held {
		if until.After(now) {
			left++
		}
	}
	if left > 0 && left == len(r.held) {
		dp.Background.Sleep(leastTellPause)
		return
	}
	dp.begin(r)
}

func (dp *Dispatcher) begin(r *round) {
	r.began, r.behind = dp.Cluster.Now(), namespace.NoticeID{}
	maps.DeleteFunc(r.held, func(_ string, until time.Time) bool { return !until.After(r.began) })
}

// newest fails unless a map is still the newest: an older one may lack a webhook.
func (dp *Dispatcher) newest(ctx context.Context, known *control.State) error {
	s, err := dp.Coord.Control(ctx)
	if err == nil && s.Epoch != known.Epoch {
		err = object.Errorf(object.KindUnavailable, "this node does not know the newest settings yet")
	}
	return err
}

// waiting lists the first notices behind one that wait, and counts all.
func (dp *Dispatcher) waiting(p *coord.Partition, bucket object.InodeID, behind namespace.NoticeID) (list []namespace.Posted, count int64, err error) {
	r := p.Led()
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
	list, err = v.Notices(bucket, behind, Batch)
	return list, count, err
}

// overdue is how many of the first notices are to be given up, of count that wait where most may.
func overdue(list []namespace.Posted, count, most int64, now time.Time) (old int) {
	for old < len(list) && (count-int64(old) > most || now.UnixNano()-list[old].Time > int64(maxNoticeAge)) {
		old++
	}
	return old
}

// told forgets notices.
func (dp *Dispatcher) told(p *coord.Partition, bucket object.InodeID, list []namespace.Posted) error {
	ids := make([]namespace.NoticeID, len(list))
	for i := range list {
		ids[i] = list[i].ID
	}
	_, err := dp.Coord.Apply(dp.Background.Context(), p.ID, &namespace.Command{Told: &namespace.Told{Bucket: bucket, IDs: ids}})
	return err
}

// tellEach tells notices, those of one key one after the other, and returns those that the receiver has. Where it seems to be away, the
// round goes on with the first one that was not tried.
func (dp *Dispatcher) tellEach(p *coord.Partition, h *types.Webhook, list []namespace.Posted, r *round) (done []namespace.Posted, failed error) {
	var keys []string
	of := map[string][]int{}
	for i := range list {
		key := list[i].Key
		if _, held := r.held[key]; held {
			continue
		}
		if of[key] == nil {
			keys = append(keys, key)
		}
		of[key] = append(of[key], i)
	}
	var mu sync.Mutex // of done, failed, r.held and away
	away := false
	var g errgroup.Group
	g.SetLimit(tellLanes)
	r.behind = list[len(list)-1].ID
	for _, key := range keys {
		mu.Lock()
		stop := away && len(done) == 0
		mu.Unlock()
		if first := of[key][0]; stop {
			r.behind = list[first-1].ID
			break
		}
		g.Go(func() error {
			for _, i := range of[key] {
				err := dp.tellOne(p, h, &list[i])
				mu.Lock()
				if err == nil {
					done = append(done, list[i])
					mu.Unlock()
					continue
				}
				if !errors.Is(err, webhook.ErrPaused) {
					dp.Outboxes.failed.Add(1)
				}
				failed = fmt.Errorf("the webhook of bucket %s is not told of an event of %q: %w", h.Name, key, err)
				away = away || !ofOne(err)
				now := dp.Cluster.Now() // the next try is after as long again
				r.held[key] = now.Add(min(max(now.Sub(time.Unix(0, list[i].Time)), leastTellPause), mostTellPause))
				mu.Unlock()
				return nil
			}
			return nil
		})
	}
	_ = g.Wait() // they say by failed what failed
	return done, failed
}

// errNoKey is of a notice whose key cannot be found yet.
var errNoKey = errors.New("its directories cannot be read")

// ofOne reports whether an error is about one event: others may be told.
func ofOne(err error) bool { return errors.Is(err, webhook.ErrRefused) || errors.Is(err, errNoKey) }

func (dp *Dispatcher) tellOne(p *coord.Partition, h *types.Webhook, w *namespace.Posted) error {
	if w.At != nil { // who made the change could not find its key
		ctx, cancel := context.WithTimeout(dp.Background.Context(), notices.PlaceTimeout)
		defer cancel()
		at, err := dp.Notices.Locate(ctx, w.At.Dir, w.At.Name)
		switch {
		case types.IgnoreStale(err) != nil:
			return fmt.Errorf("%w: %w", errNoKey, err)
		case at == nil || at.Bucket != w.Bucket || !h.Wants(w.Event, at.Key+w.Key): // the directory went, which is told itself
			return nil
		}
		w.Key = at.Key + w.Key
	}
	to := webhook.Target{URL: h.URL, Authorization: h.Authorization, Secret: h.Secret, Epoch: dp.Cluster.State().Epoch}
	return dp.Outboxes.client.Send(dp.Background.Context(), to, dp.EventOf(p, h, w))
}

func (dp *Dispatcher) EventOf(p *coord.Partition, h *types.Webhook, w *namespace.Posted) webhook.Event {
	// The time sets apart the events of a cluster that was restored from a copy and repeats log indexes.
	id := fmt.Sprintf("%s-%d-%d-%d-%x", dp.Cluster.ClusterID(), p.ID, w.ID.Index, w.ID.Ord, w.Time)
	e := webhook.Event{ID: id, Name: w.Event, Time: time.Unix(0, w.Time), Bucket: h.Name, Key: w.Key, Tree: w.Tree}
	if w.Born != 0 {
		e.Version = dp.Versions.VersionID(h.Bucket, &object.Inode{Type: object.TypeRegular, Btime: w.Born, Null: w.Null})
	}
	if w.Created() {
		file := object.Inode{Type: object.TypeRegular, ContentType: w.ContentType}
		e.Size, e.ETag, e.ContentType = &w.Size, w.ETag, file.ContentTypeAt(e.Key)
	}
	return e
}
