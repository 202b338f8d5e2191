package rewrite

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// WalkTask drives the walks of the partitions that this node leads.
func (rw *Rewriter) WalkTask() jobs.Task {
	return rw.poll(func(p *txn.Partition) *atomic.Bool { return &p.WalksPending }, rw.WalkAll)
}

// poll returns a task that works on the led partitions whose flag is set, until nothing remains.
func (rw *Rewriter) poll(
	flag func(*txn.Partition) *atomic.Bool, work func(context.Context, *txn.Partition, *txn.Replica) (remaining bool, _ error),
) jobs.Task {
	return jobs.Task{First: pollInterval, Every: pollInterval,
		Run: rw.Coord.EachLed(object.Control, func(ctx context.Context, p *txn.Partition, r *txn.Replica) error {
			if !flag(p).Swap(false) {
				return nil
			}
			remaining, err := work(ctx, p, r)
			if remaining || err != nil {
				flag(p).Store(true)
			}
			return err
		})}
}

// WalkAll advances a partition's walks, and reports whether there were any.
func (rw *Rewriter) WalkAll(ctx context.Context, p *txn.Partition, r *txn.Replica) (remaining bool, err error) {
	list, err := txn.ReadLocal(r, (*namespace.View).Rewrites)
	var errs []error
	for i := range list {
		if err := rw.walk(ctx, p, &list[i]); !object.IsKind(err, object.KindPrecondition) { // the walk was replaced, or has to wait
			errs = append(errs, err)
		}
	}
	return len(list) > 0, errors.Join(append(errs, err)...)
}

// walk advances a walk until it has to wait for re-encoding or this node loses the leadership.
func (rw *Rewriter) walk(ctx context.Context, p *txn.Partition, w *namespace.Rewrite) error {
	for !w.Progress.Walked {
		if err := rw.walkStep(ctx, w); err != nil {
			return err
		}
		if err := rw.saveProgress(ctx, w, false); err != nil || p.LeaderReplica() == nil {
			return err
		}
		if !w.Progress.Walked && jobs.Yield(ctx, walkPause) != nil {
			return nil
		}
	}
	if time.Now().UnixNano() < p.RecountAt.Load() {
		return nil
	}
	remaining, err := rw.CountPending(ctx)
	if remaining > longQueue {
		p.RecountAt.Store(time.Now().Add(recountInterval).UnixNano())
	}
	if err != nil || remaining == w.Progress.Left && remaining > 0 {
		return err
	}
	if w.Progress.Left = remaining; remaining == 0 {
		rw.Log.Info("finished applying a scheme to a directory tree",
			"dir", w.Dir, "scheme", w.Scheme, "took", time.Since(time.Unix(0, w.Started)))
	}
	return rw.saveProgress(ctx, w, remaining == 0)
}

func (rw *Rewriter) saveProgress(ctx context.Context, w *namespace.Rewrite, done bool) error {
	_, err := rw.Coord.Apply(ctx, w.Dir.Partition(), &namespace.Command{StepRewrite: &namespace.StepRewrite{
		Dir: w.Dir, Begun: w.Begun, Progress: w.Progress, Done: done,
	}})
	return err
}

// walkStep corrects the scheme of the next page of names. It updates a directory
// before listing it, so that entries created later inherit the new values.
func (rw *Rewriter) walkStep(ctx context.Context, w *namespace.Rewrite) (err error) {
	encrypts := false
	if w.Encrypt {
		if encrypts, err = rw.followBucket(ctx, w); err != nil {
			return err
		}
	}
	progress := &w.Progress
	set := func(id object.PartitionID, batch schemeBatch) error {
		_, err := rw.Coord.Apply(ctx, id, &namespace.Command{SetScheme: &namespace.SetScheme{
			Inodes: batch.list, Were: batch.oldBuckets, Scheme: w.Scheme, Bucket: w.Bucket, Encrypt: encrypts,
		}})
		return err
	}
	page, err := rw.Listing.Scan(ctx, w.Dir, progress.After, walkPage, func(d *object.Inode) error {
		if encrypts && d.Home() != w.Bucket { // mounts create unencrypted files in it until then
			return object.Errorf(object.KindPrecondition, "the directory awaits its new label")
		}
		if progress.Seen++; d.Scheme == w.Scheme {
			return nil
		}
		progress.Changed++
		return set(d.ID.Partition(), schemeBatch{list: []object.InodeID{d.ID}, oldBuckets: []object.InodeID{d.Bucket}})
	})
	if err != nil {
		return err
	}
	batches := map[object.PartitionID]*schemeBatch{}
	for _, o := range page.Objects {
		if o.Inode.IsDir() {
			continue // updated by the callback above
		}
		progress.Seen++
		if o.Inode.Scheme != w.Scheme {
			progress.Changed++
		} else if !encrypts || !content.IsUnencrypted(o.Inode) {
			continue
		}
		id := o.Inode.ID.Partition()
		if batches[id] == nil {
			batches[id] = &schemeBatch{}
		}
		if full := batches[id].add(o.Inode); full != nil {
			if err := set(id, *full); err != nil {
				return err
			}
		}
	}
	for id, rest := range batches {
		if len(rest.list) == 0 {
			continue
		}
		if err := set(id, *rest); err != nil {
			return err
		}
	}
	switch {
	case page.Next != "":
		progress.After = page.Next
	case progress.Changed == 0 || progress.Pass == maxWalkPasses:
		progress.Walked, progress.After = true, ""
	default:
		*progress = namespace.Progress{Pass: progress.Pass + 1}
	}
	return nil
}

// schemeBatch collects a partition's inodes for one SetScheme entry. The entry rewrites each inode
// and must fit in one transaction of the metadata store.
type schemeBatch struct {
	list, oldBuckets []object.InodeID // oldBuckets[i] is the bucket that list[i] is charged to
	bytes            int
}

// maxSchemeBatchBytes bounds the inodes that one SetScheme rewrites. It leaves space for one more
// of the largest size: object.MaxXattrTotal of attributes and user metadata, plus two inherited
// ACLs of object.MaxACL.
const maxSchemeBatchBytes = 256 << 10

// add appends an inode. If that fills the batch, it returns the batch and starts a new one.
func (g *schemeBatch) add(i *object.Inode) (full *schemeBatch) {
	g.list, g.oldBuckets = append(g.list, i.ID), append(g.oldBuckets, i.Bucket)
	g.bytes += 512 + len(i.Target) + len(i.ContentType) + len(i.ETagValue) + object.AttributeBytes(i.Xattrs, i.Meta)
	if g.bytes < maxSchemeBatchBytes {
		return nil
	}
	all := *g
	*g = schemeBatch{}
	return &all
}
