package expirer

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file applies the rules to the listings of a bucket, one turn at a time.

// tally counts what a walk did.
type tally struct {
	mu                sync.Mutex // guards what follows, while objects are deleted
	deleted, failures int
	err               error // the first failure
}

// errTooManyFailures ends a turn behind the page that has caused it. Objects that can never be deleted
// must not keep a pass from those that follow.
var errTooManyFailures = object.Errorf(object.KindUnavailable, "%d failures", expireFailures)

// stoppedAt returns where a listing goes on after an error between two positions.
func stoppedAt(err error, after, next string) string {
	if errors.Is(err, errTooManyFailures) {
		return next
	}
	return after
}

// lastDeletionWait is how long a deletion may continue after its round has been interrupted.
const lastDeletionWait = 5 * time.Second

// delete makes one deletion in its turn, and counts it. It ignores what a client has changed or deleted
// meanwhile. An error ends the round.
func (e *Expirer) delete(round context.Context, w *walk, do func(context.Context) error) error {
	if err := e.ends.Wait(round); err != nil {
		return err
	}
	// An abandoned entry could commit after a pause has been confirmed.
	ctx, cancel := context.WithCancel(context.WithoutCancel(round))
	defer cancel()
	defer context.AfterFunc(round, func() { _ = wait.Sleep(ctx, lastDeletionWait); cancel() })()
	err := do(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case err == nil:
		w.deleted++
		e.ended.WithLabelValues(w.name).Inc()
	case object.IsKind(err, object.KindPrecondition), object.IsKind(err, object.KindNotFound), object.IsKind(err, object.KindBucketNotFound):
	case round.Err() != nil:
		return err
	default:
		if w.err == nil {
			w.err = err
		}
		e.failed.Inc()
		if w.failures++; w.failures >= expireFailures {
			return errTooManyFailures
		}
	}
	return nil
}

// objects ends those that are due. One that was replaced since it was listed, or is not due any more, stays.
func (e *Expirer) objects(ctx context.Context, w *walk, after string) (string, error) {
	prefix, some := w.rules.PrefixOf(func(r *lifecycle.Rule) bool { return r.Expiration != nil })
	if !some {
		return "", nil
	}
	for range turnPages {
		if err := e.pages.Wait(ctx); err != nil {
			return after, err
		}
		page, err := e.node.List(replication.WithoutRecall(ctx), w.bucket.Name, replication.ListOptions{Prefix: prefix, After: after, Limit: e.PageSize})
		if err != nil {
			return after, err
		}
		if err := e.same(ctx, w.bucket); err != nil {
			return after, err
		}
		g, deleting := errgroup.WithContext(ctx)
		g.SetLimit(int(jobs.Boost(ctx))) // one deletion at a time would not reach the higher rates
		stays := func(o replication.Object) bool { return o.Inode.IsDir() || !w.rules.IsExpired(o.Key, o.Inode, e.Now()) }
		for _, o := range slices.DeleteFunc(page.Objects, stays) {
			g.Go(func() error {
				if err := e.deleteObject(deleting, w, o); !errors.Is(err, errTooManyFailures) {
					return err
				}
				return nil // or the rest of the page would never have its turn
			})
		}
		if err := g.Wait(); err != nil {
			return after, err
		}
		if w.failures >= expireFailures {
			return page.Next, errTooManyFailures
		}
		if after = page.Next; after == "" {
			break
		}
	}
	return after, nil
}

func (e *Expirer) deleteObject(ctx context.Context, w *walk, o replication.Object) error {
	return e.delete(ctx, w, func(ctx context.Context) error {
		now, err := e.node.Stat(ctx, w.bucket.Name, o.Key)
		if err != nil {
			return err
		} else if !w.rules.IsExpired(o.Key, now.Inode, e.Now()) { // the conditions do not cover that
			return object.Errorf(object.KindPrecondition, "its tags have changed")
		}
		return e.node.Delete(ctx, w.bucket.Name, o.Key, replication.Conditions{IfMatch: []string{o.Inode.ETag()}, Version: o.Inode.Version})
	})
}

// keyHistory is what the newer versions of a key say about the next one.
type keyHistory struct {
	key     string
	deleted bool  // the latest is a delete marker
	newer   int   // the noncurrent ones that are no markers
	since   int64 // when the last one was made
}

// versions ends those that were replaced or deleted long enough ago, and delete markers that are left alone.
//
// A version's age counts from the one above it, and a rule may spare some of the newest. So a position
// is never among the versions of one key, and a turn lasts at least until it has finished a key.
func (e *Expirer) versions(ctx context.Context, w *walk, after string) (string, error) {
	_, ever := e.node.VersioningOf(w.bucket.Root)
	prefix, some := w.rules.PrefixOf(func(r *lifecycle.Rule) bool {
		return r.Noncurrent != nil || r.Expiration != nil && r.Expiration.Markers != nil
	})
	if !ever || !some {
		return "", nil
	}
	o, h := replication.VersionOptions{Prefix: prefix, After: after, Limit: e.PageSize}, keyHistory{key: after}
	for pages, began := 0, after; pages < turnPages || after == began; pages++ {
		if err := e.pages.Wait(ctx); err != nil {
			return after, err
		}
		page, err := e.node.Versions(replication.WithoutRecall(ctx), w.bucket.Name, o)
		if err != nil {
			return after, err
		}
		if err := e.same(ctx, w.bucket); err != nil {
			return after, err
		}
		for i, v := range page.Versions {
			if v.Key != h.key {
				after, h = h.key, keyHistory{key: v.Key, deleted: v.Marker}
			}
			oldest := i+1 == len(page.Versions) || page.Versions[i+1].Key != v.Key
			if err := e.endVersion(ctx, w, v, &h, oldest); err != nil {
				return stoppedAt(err, after, v.Key), err
			}
		}
		o.After, o.AfterID = page.Next, page.NextID
		if page.Next == "" {
			return "", nil
		}
	}
	return after, nil
}

// endVersion ends a version if it is due, and adds it to its key's history. oldest means that it may be the last.
func (e *Expirer) endVersion(ctx context.Context, w *walk, v replication.Version, h *keyHistory, oldest bool) error {
	rules, replaced := &w.rules, h.since
	h.since = v.Inode.Btime
	if v.Latest && v.Marker {
		h.since = v.Inode.Ctime
	}
	if v.Latest {
		if v.Marker && (rules.DeletesMarker(v.Key, v.Inode) ||
			!rules.DecidesMarkers(v.Key, v.Inode) && rules.IsOutdated(v.Key, v.Inode, 0, 0, e.Now())) { // a round has left it
			return e.endLoneMarker(ctx, w, v.Key)
		}
		return nil
	}
	ends := rules.IsOutdated(v.Key, v.Inode, replaced, h.newer, e.Now())
	if !v.Marker {
		h.newer++
	}
	if !ends || v.Inode.Retain.Holds(e.Now().UnixNano(), false) {
		return nil
	}
	err := e.delete(ctx, w, func(ctx context.Context) error { return e.node.EndVersion(ctx, w.bucket.Root, v) })
	if err == nil && oldest && h.deleted && !rules.DecidesMarkers(v.Key, v.Inode) {
		return e.endLoneMarker(ctx, w, v.Key)
	}
	return err
}

// endLoneMarker removes a key's delete marker if that is all that is left of the key.
func (e *Expirer) endLoneMarker(ctx context.Context, w *walk, key string) error {
	page, err := e.node.Versions(ctx, w.bucket.Name, replication.VersionOptions{Prefix: key, Limit: 2})
	own := slices.DeleteFunc(page.Versions, func(v replication.Version) bool { return v.Key != key })
	if err != nil || len(own) != 1 || !own[0].Marker {
		return err
	}
	return e.delete(ctx, w, func(ctx context.Context) error { return e.node.EndVersion(ctx, w.bucket.Root, own[0]) })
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
func (e *Expirer) uploads(ctx context.Context, w *walk, after string) (string, error) {
	prefix, some := w.rules.PrefixOf(func(r *lifecycle.Rule) bool { return r.Abort != nil })
	if !some {
		return "", nil
	}
	for range turnPages {
		if err := e.pages.Wait(ctx); err != nil {
			return after, err
		}
		list, err := e.node.Uploads(ctx, w.bucket.Name, prefix, after, e.PageSize)
		if err != nil {
			return after, err
		}
		if err := e.same(ctx, w.bucket); err != nil {
			return after, err
		}
		for _, u := range list {
			if w.rules.IsAbandoned(u.Key, u.Started, e.Now()) {
				err := e.delete(ctx, w, func(ctx context.Context) error { return e.node.AbortUpload(ctx, w.bucket.Name, u.Key, u.ID) })
				if err != nil {
					return stoppedAt(err, after, u.Cursor()), err
				}
			}
			after = u.Cursor()
		}
		if len(list) < e.PageSize {
			return "", nil
		}
	}
	return after, nil
}
