package expirer

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file deletes what is due in a page: in bulk, and then one by one what that has left. Its
// functions count their failures in the walk, and return an error only if the round was interrupted.

// lastDeletionWait is how long a deletion may continue after its round has been interrupted.
const lastDeletionWait = 5 * time.Second

// deleteObjects deletes those of some listed objects that are unchanged and still due.
func (e *Expirer) deleteObjects(ctx context.Context, w *walk, objects []replication.Object) error {
	if err := e.pace(ctx, w, len(objects)); err != nil {
		return err
	}
	list := make([]replication.Listed, len(objects))
	err := inParallel(ctx, len(objects), func(i int) error {
		o := objects[i]
		now, err := e.stillDue(ctx, w, o)
		if err != nil {
			return e.count(ctx, w, err)
		}
		list[i] = replication.Listed{Key: o.Key, Inode: now.ID, Change: now.Change}
		return nil
	})
	if err != nil {
		return err
	}
	var due []replication.Object
	for i, o := range objects {
		if list[i].Inode != 0 {
			due = append(due, o)
		}
	}
	left := e.deleteListed(ctx, w, slices.DeleteFunc(list, func(item replication.Listed) bool { return item.Inode == 0 }))
	return inParallel(ctx, len(left), func(k int) error {
		o := due[left[k]]
		return e.delete(ctx, w, func(ctx context.Context) error {
			if _, err := e.stillDue(ctx, w, o); err != nil {
				return err
			}
			return e.node.Delete(ctx, w.bucket.Name, o.Key, replication.Conditions{IfMatch: []string{o.Inode.ETag()}, Version: o.Inode.Version})
		})
	})
}

// stillDue returns a listed object as it is now. It fails with KindPrecondition if that has another
// content, or is no longer due, as after a change of its tags.
func (e *Expirer) stillDue(ctx context.Context, w *walk, listed replication.Object) (*object.Inode, error) {
	o, err := e.node.Stat(ctx, w.bucket.Name, listed.Key)
	if err != nil {
		return nil, err
	}
	if o.Inode.Version != listed.Inode.Version || o.Inode.ETag() != listed.Inode.ETag() || !w.rules.IsExpired(listed.Key, o.Inode, e.Now()) {
		return nil, object.Errorf(object.KindPrecondition, "the object has changed since it was listed")
	}
	return o.Inode, nil
}

// deleteVersions deletes those of some versions and delete markers that are still noncurrent.
func (e *Expirer) deleteVersions(ctx context.Context, w *walk, versions []replication.Version) error {
	if err := e.pace(ctx, w, len(versions)); err != nil {
		return err
	}
	list := make([]replication.Listed, len(versions))
	for i, v := range versions {
		list[i] = replication.Listed{Key: v.Key, Inode: v.Inode.ID, Version: v.ID}
	}
	for _, i := range e.deleteListed(ctx, w, list) {
		if err := e.delete(ctx, w, func(ctx context.Context) error { return e.node.EndVersion(ctx, w.bucket.Root, versions[i]) }); err != nil {
			return err
		}
	}
	return nil
}

func (e *Expirer) abort(ctx context.Context, w *walk, u replication.Upload) error {
	if err := e.pace(ctx, w, 1); err != nil {
		return err
	}
	return e.delete(ctx, w, func(ctx context.Context) error { return e.node.AbortUpload(ctx, w.bucket.Name, u.Key, u.ID) })
}

// pace waits until the rate allows so many deletions. That takes seconds for a page, so it then checks
// that the rules still apply.
func (e *Expirer) pace(ctx context.Context, w *walk, count int) error {
	if count == 0 {
		return nil
	}
	for range count {
		if err := e.ends.Wait(ctx); err != nil {
			return err
		}
	}
	return e.same(ctx, w.bucket)
}

// deleteListed deletes in bulk, and returns the indexes of the items that may be left. It ignores its
// error: their own deletions are conditional, and fail again if the cause lasts.
func (e *Expirer) deleteListed(round context.Context, w *walk, list []replication.Listed) (left []int) {
	deleted := make([]bool, len(list))
	if len(list) > 1 && round.Err() == nil {
		ctx, cancel := outlasting(round)
		defer cancel()
		deleted, _ = e.node.DeleteListed(ctx, w.bucket.Name, list)
	}
	for i := range list {
		if deleted[i] {
			_ = e.count(round, w, nil) // a success returns no error
		} else {
			left = append(left, i)
		}
	}
	return left
}

// delete makes one deletion, and counts it.
func (e *Expirer) delete(round context.Context, w *walk, do func(context.Context) error) error {
	if err := round.Err(); err != nil {
		return err
	}
	ctx, cancel := outlasting(round)
	defer cancel()
	return e.count(round, w, do(ctx))
}

// outlasting returns the context of a deletion, which ends a while after its round. An abandoned entry
// could commit after a pause has been confirmed.
func outlasting(round context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(round))
	stop := context.AfterFunc(round, func() { _ = wait.Sleep(ctx, lastDeletionWait); cancel() })
	return ctx, func() { stop(); cancel() }
}

// count records the result of a deletion. It ignores what a client has changed or deleted meanwhile.
func (e *Expirer) count(round context.Context, w *walk, err error) error {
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
		w.failures++
	}
	return nil
}

// inParallel calls fn with each index, and returns the first error. One call at a time would not reach
// the higher rates.
func inParallel(ctx context.Context, count int, fn func(i int) error) error {
	var g errgroup.Group
	g.SetLimit(int(jobs.Boost(ctx)))
	for i := range count {
		g.Go(func() error { return fn(i) })
	}
	return g.Wait()
}
