package expirer

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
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
		stays := func(o replication.Object) bool { return o.Inode.IsDir() || !w.rules.IsExpired(o.Key, o.Inode, e.Now()) }
		if err := e.deleteObjects(ctx, w, slices.DeleteFunc(page.Objects, stays)); err != nil {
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
		var due dueVersions
		finished := after
		for i, v := range page.Versions {
			if v.Key != h.key {
				finished, h = h.key, keyHistory{key: v.Key, deleted: v.Marker}
			}
			oldest := i+1 == len(page.Versions) || page.Versions[i+1].Key != v.Key
			due.add(&w.rules, v, &h, oldest, e.Now())
		}
		if err := e.endVersions(ctx, w, due); err != nil {
			return after, err
		}
		if w.failures >= expireFailures {
			return h.key, errTooManyFailures
		}
		after = finished
		o.After, o.AfterID = page.Next, page.NextID
		if page.Next == "" {
			return "", nil
		}
	}
	return after, nil
}

// dueVersions is what the rules end in one page of versions.
type dueVersions struct {
	noncurrent []replication.Version
	// These keys lose their delete markers if nothing else is left of them: alone before the noncurrent
	// versions have gone, and emptied afterwards.
	alone, emptied []string
}

// add evaluates a version, and adds it to its key's history. oldest means that it may be the last.
func (d *dueVersions) add(rules *lifecycle.Configuration, v replication.Version, h *keyHistory, oldest bool, now time.Time) {
	replaced := h.since
	h.since = v.Inode.Btime
	if v.Latest && v.Marker {
		h.since = v.Inode.Ctime
	}
	if v.Latest {
		if v.Marker && (rules.DeletesMarker(v.Key, v.Inode) ||
			!rules.DecidesMarkers(v.Key, v.Inode) && rules.IsOutdated(v.Key, v.Inode, 0, 0, now)) { // a round has left it
			d.alone = append(d.alone, v.Key)
		}
		return
	}
	ends := rules.IsOutdated(v.Key, v.Inode, replaced, h.newer, now)
	if !v.Marker {
		h.newer++
	}
	if !ends || v.Inode.Retain.Holds(now.UnixNano(), false) {
		return
	}
	d.noncurrent = append(d.noncurrent, v)
	if oldest && h.deleted && !rules.DecidesMarkers(v.Key, v.Inode) {
		d.emptied = append(d.emptied, v.Key)
	}
}

func (e *Expirer) endVersions(ctx context.Context, w *walk, due dueVersions) error {
	markers, err := e.loneMarkers(ctx, w, due.alone)
	if err != nil {
		return err
	}
	if err := e.deleteVersions(ctx, w, append(markers, due.noncurrent...)); err != nil {
		return err
	}
	if markers, err = e.loneMarkers(ctx, w, due.emptied); err != nil {
		return err
	}
	return e.deleteVersions(ctx, w, markers)
}

// loneMarkers returns the delete markers that are all that is left of their keys.
func (e *Expirer) loneMarkers(ctx context.Context, w *walk, keys []string) (markers []replication.Version, _ error) {
	for _, key := range keys {
		page, err := e.node.Versions(ctx, w.bucket.Name, replication.VersionOptions{Prefix: key, Limit: 2})
		if err != nil {
			return nil, err
		}
		own := slices.DeleteFunc(page.Versions, func(v replication.Version) bool { return v.Key != key })
		if len(own) == 1 && own[0].Marker {
			markers = append(markers, own[0])
		}
	}
	return markers, nil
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
				if err := e.abort(ctx, w, u); err != nil {
					return after, err
				}
			}
			if w.failures >= expireFailures {
				return u.Cursor(), errTooManyFailures
			}
			after = u.Cursor()
		}
		if len(list) < e.PageSize {
			return "", nil
		}
	}
	return after, nil
}
