// Package expirer deletes what the lifecycle rules of buckets expire.
package expirer

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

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
	// expireFailures end a bucket's round; it begins anew when the node looks again.
	expireFailures = 100
)

// Expirer ends objects and uploads when the lifecycle rules of their buckets say so. All nodes run one, whether they serve S3
// or not: a bucket's is that of the node that leads the partition of its root directory.
type Expirer struct {
	// Now is the clock. Set it before the first round.
	Now func() time.Time

	node        *replication.Node
	log         *slog.Logger
	ends, pages *jobs.Limiter
	due         atomic.Int64                // the buckets that the current or last round has not finished
	done        map[object.InodeID]finished // of the buckets that this node leads, by root directory

	ended  *prometheus.CounterVec
	failed prometheus.Counter
}

// finished is what a bucket's last round went by.
type finished struct {
	midnight time.Time
	rules    string
}

// New makes the expirer of a node.
func New(node *replication.Node, logger *slog.Logger) *Expirer {
	e := &Expirer{node: node, log: logger.With("component", "lifecycle"), Now: func() time.Time { return node.ReadClock().Earliest },
		ends: jobs.NewLimiter(expireRate, expireRate), pages: jobs.NewLimiter(expirePages, 1),
		done: map[object.InodeID]finished{},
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
	e.node.RunLifecycle(ctx, jobs.Task{Every: simhook.Size(simhook.ExpireEvery, expireEvery), Run: e.Round, Backlog: e.due.Load,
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
	buckets, failed := e.ledBuckets(ctx)
	earlier, midnight := e.done, lifecycle.Midnight(e.Now())
	e.done = map[object.InodeID]finished{} // without those that are gone, or led by others now
	today := func(b replication.Bucket) finished { return finished{midnight, string(b.Xattrs[lifecycle.Attribute])} }
	buckets = slices.DeleteFunc(buckets, func(b replication.Bucket) bool {
		done := earlier[b.Root] == today(b) && !jobs.Requested(ctx)
		if done {
			e.done[b.Root] = earlier[b.Root]
		}
		return done
	})
	e.due.Store(int64(len(buckets)))
	for _, b := range buckets {
		if err := e.bucket(ctx, b, b.Xattrs[lifecycle.Attribute]); err != nil {
			failed = errors.Join(failed, object.WithOp(err, "lifecycle", b.Name, ""))
			continue
		}
		e.done[b.Root] = today(b)
		e.due.Add(-1)
	}
	return failed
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

func (e *Expirer) bucket(ctx context.Context, b replication.Bucket, raw []byte) error {
	rules, err := lifecycle.Parse(raw)
	if err != nil {
		return err
	}
	start := time.Now()
	t := tally{e: e}
	err = errors.Join(e.objects(ctx, b, &rules, &t), e.versions(ctx, b, &rules, &t), e.uploads(ctx, b, &rules, &t))
	if t.objects+t.versions+t.uploads > 0 || t.err != nil {
		e.log.Info("a bucket's lifecycle", "bucket", b.Name, "objects", t.objects, "versions", t.versions, "uploads", t.uploads, "failures", t.failures, "took", time.Since(start).Round(time.Millisecond))
	}
	return errors.Join(err, t.err)
}

// tally counts what a round did.
type tally struct {
	e                                    *Expirer
	mu                                   sync.Mutex // guards what follows, while objects are deleted
	objects, versions, uploads, failures int
	err                                  error // the first failure
}

// lastDeletionWait is how long a deletion may continue after its round has been interrupted.
const lastDeletionWait = 5 * time.Second

// delete makes one deletion in its turn, and counts it. It ignores what a client has changed or deleted
// meanwhile. An error ends the round.
func (t *tally) delete(round context.Context, what string, count *int, do func(context.Context) error) error {
	if err := t.e.ends.Wait(round); err != nil {
		return err
	}
	// An abandoned entry could commit after a pause has been confirmed.
	ctx, cancel := context.WithCancel(context.WithoutCancel(round))
	defer cancel()
	defer context.AfterFunc(round, func() { _ = wait.Sleep(ctx, lastDeletionWait); cancel() })()
	err := do(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case err == nil:
		*count++
		t.e.ended.WithLabelValues(what).Inc()
	case object.IsKind(err, object.KindPrecondition), object.IsKind(err, object.KindNotFound), object.IsKind(err, object.KindBucketNotFound):
	case round.Err() != nil:
		return err
	default:
		if t.err == nil {
			t.err = err
		}
		t.e.failed.Inc()
		if t.failures++; t.failures >= expireFailures {
			return object.Errorf(object.KindUnavailable, "%d failures", t.failures)
		}
	}
	return nil
}

// objects ends those that are due. One that was replaced since it was listed, or is not due any more, stays.
func (e *Expirer) objects(ctx context.Context, b replication.Bucket, rules *lifecycle.Configuration, t *tally) error {
	prefix, some := rules.PrefixOf(func(r *lifecycle.Rule) bool { return r.Expiration != nil })
	for after := ""; some; {
		if err := e.pages.Wait(ctx); err != nil {
			return err
		}
		page, err := e.node.List(replication.WithoutRecall(ctx), b.Name, replication.ListOptions{Prefix: prefix, After: after, Limit: expirePage})
		if err != nil {
			return err
		}
		if err := e.same(ctx, b); err != nil {
			return err
		}
		g, deleting := errgroup.WithContext(ctx)
		g.SetLimit(int(jobs.Boost(ctx))) // one deletion at a time would not reach the higher rates
		stays := func(o replication.Object) bool { return o.Inode.IsDir() || !rules.IsExpired(o.Key, o.Inode, e.Now()) }
		for _, o := range slices.DeleteFunc(page.Objects, stays) {
			g.Go(func() error { return e.deleteObject(deleting, b.Name, o, rules, t) })
		}
		if err := g.Wait(); err != nil {
			return err
		}
		after, some = page.Next, page.Next != ""
	}
	return nil
}

func (e *Expirer) deleteObject(ctx context.Context, bucket string, o replication.Object, rules *lifecycle.Configuration, t *tally) error {
	return t.delete(ctx, "objects", &t.objects, func(ctx context.Context) error {
		now, err := e.node.Stat(ctx, bucket, o.Key)
		if err != nil {
			return err
		} else if !rules.IsExpired(o.Key, now.Inode, e.Now()) { // the conditions do not cover that
			return object.Errorf(object.KindPrecondition, "its tags have changed")
		}
		return e.node.Delete(ctx, bucket, o.Key, replication.Conditions{IfMatch: []string{o.Inode.ETag()}, Version: o.Inode.Version})
	})
}

// versions ends those that were replaced or deleted long enough ago, and delete markers that are left alone.
func (e *Expirer) versions(ctx context.Context, b replication.Bucket, rules *lifecycle.Configuration, t *tally) error {
	if _, ever := e.node.VersioningOf(b.Root); !ever {
		return nil
	}
	prefix, some := rules.PrefixOf(func(r *lifecycle.Rule) bool {
		return r.Noncurrent != nil || r.Expiration != nil && r.Expiration.Markers != nil
	})
	o := replication.VersionOptions{Prefix: prefix, Limit: expirePage}
	for last, deleted, newer, since := "", false, 0, int64(0); some; {
		if err := e.pages.Wait(ctx); err != nil {
			return err
		}
		page, err := e.node.Versions(replication.WithoutRecall(ctx), b.Name, o)
		if err != nil {
			return err
		}
		if err := e.same(ctx, b); err != nil {
			return err
		}
		for i, v := range page.Versions {
			if v.Key != last {
				last, deleted, newer, since = v.Key, v.Marker, 0, 0
			}
			replaced := since // by a version that was made then
			if since = v.Inode.Btime; v.Latest && v.Marker {
				since = v.Inode.Ctime
			}
			ends := false
			switch {
			case !v.Latest:
				if ends = rules.IsOutdated(v.Key, v.Inode, replaced, newer, e.Now()); !v.Marker {
					newer++
				}
			case v.Marker && rules.DeletesMarker(v.Key, v.Inode),
				v.Marker && !rules.DecidesMarkers(v.Key, v.Inode) && rules.IsOutdated(v.Key, v.Inode, 0, 0, e.Now()): // a round has left it
				if err := e.endLoneMarker(ctx, b, v.Key, t); err != nil {
					return err
				}
			}
			if !ends || v.Inode.Retain.Holds(e.Now().UnixNano(), false) {
				continue
			}
			if err := t.delete(ctx, "versions", &t.versions, func(ctx context.Context) error { return e.node.EndVersion(ctx, b.Root, v) }); err != nil {
				return err
			}
			if oldest := i+1 == len(page.Versions) || page.Versions[i+1].Key != v.Key; oldest && deleted && !rules.DecidesMarkers(v.Key, v.Inode) {
				if err := e.endLoneMarker(ctx, b, v.Key, t); err != nil {
					return err
				}
			}
		}
		o.After, o.AfterID, some = page.Next, page.NextID, page.Next != ""
	}
	return nil
}

// endLoneMarker removes a key's delete marker if that is all that is left of the key.
func (e *Expirer) endLoneMarker(ctx context.Context, b replication.Bucket, key string, t *tally) error {
	page, err := e.node.Versions(ctx, b.Name, replication.VersionOptions{Prefix: key, Limit: 2})
	own := slices.DeleteFunc(page.Versions, func(v replication.Version) bool { return v.Key != key })
	if err != nil || len(own) != 1 || !own[0].Marker {
		return err
	}
	return t.delete(ctx, "versions", &t.versions, func(ctx context.Context) error { return e.node.EndVersion(ctx, b.Root, own[0]) })
}

// same ends a round if the bucket, its rules or its leader have changed, or the date has come into
// doubt. A rule that its owner has withdrawn must delete nothing more.
func (e *Expirer) same(ctx context.Context, b replication.Bucket) error {
	now, err := e.node.Bucket(ctx, b.Name)
	switch doubt := e.node.ReadClock().Doubt; {
	case err != nil:
		return err
	case doubt != "":
		return object.Errorf(object.KindUnavailable, "%s", doubt)
	case now.Root != b.Root, !bytes.Equal(now.Xattrs[lifecycle.Attribute], b.Xattrs[lifecycle.Attribute]):
		return object.Errorf(object.KindStale, "the bucket or its rules were replaced")
	case !e.node.Leads(b.Root):
		return object.Errorf(object.KindStale, "another node now leads the bucket")
	}
	return nil
}

// uploads ends those that nobody completed.
func (e *Expirer) uploads(ctx context.Context, b replication.Bucket, rules *lifecycle.Configuration, t *tally) error {
	prefix, some := rules.PrefixOf(func(r *lifecycle.Rule) bool { return r.Abort != nil })
	for after := ""; some; {
		if err := e.pages.Wait(ctx); err != nil {
			return err
		}
		list, err := e.node.Uploads(ctx, b.Name, prefix, after, expirePage)
		if err != nil {
			return err
		}
		if err := e.same(ctx, b); err != nil {
			return err
		}
		for _, u := range list {
			if !rules.IsAbandoned(u.Key, u.Started, e.Now()) {
				continue
			}
			if err := t.delete(ctx, "uploads", &t.uploads, func(ctx context.Context) error { return e.node.AbortUpload(ctx, b.Name, u.Key, u.ID) }); err != nil {
				return err
			}
		}
		if some = len(list) == expirePage; some {
			after = list[len(list)-1].Cursor()
		}
	}
	return nil
}
