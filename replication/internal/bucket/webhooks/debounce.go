package webhooks

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DebounceTask creates events for a partition's files that were written in place and are now quiet.
func (dp *Dispatcher) DebounceTask(p *txn.Partition) jobs.Task {
	return jobs.Task{Every: debounceInterval, Leads: p.IsLed, Step: func(ctx context.Context) (_ time.Duration, err error) {
		if dp.Cluster.HasWebhooks() {
			err = dp.debouncePartition(ctx, p)
		}
		return jobs.Aligned(time.Duration(dp.Outboxes.DebounceInterval.Load())), err
	}}
}

func (dp *Dispatcher) debouncePartition(ctx context.Context, p *txn.Partition) (failed error) {
	for after := object.InodeID(0); ctx.Err() == nil; {
		files, err := txn.ReadLocal(p.LeaderReplica(), func(v *namespace.View) ([]namespace.Unsettled, error) { return v.Unsettled(after, BatchSize) })
		if err != nil || len(files) == 0 {
			return cmp.Or(err, failed)
		}
		failed = cmp.Or(dp.debounceBatch(ctx, p, files), failed)
		after = files[len(files)-1].ID
	}
	return ctx.Err()
}

// debounceBatch commits the events of the files that are due. It skips those that fail, which the
// next scan retries, and returns one of their errors.
func (dp *Dispatcher) debounceBatch(ctx context.Context, p *txn.Partition, files []namespace.Unsettled) error {
	now, quiet := dp.Cluster.Now().UnixNano(), dp.Outboxes.QuietPeriod.Load()
	due := make([]namespace.Notice, len(files))
	var g errgroup.Group
	g.SetLimit(maxParallelKeys)
	for i, f := range files {
		if f.Inode != nil && isRecent(f.Ctime, now, quiet) && isRecent(f.Since, now, int64(maxDebounce)) {
			continue
		}
		g.Go(func() (err error) {
			ctx, cancel := context.WithTimeout(ctx, LocateTimeout)
			defer cancel()
			if due[i], err = dp.noticeFor(ctx, &f); err == nil && due[i].At != nil {
				err = dp.addLinks(ctx, &due[i])
			}
			if err != nil {
				due[i] = namespace.Notice{}
			}
			return err
		})
	}
	failed := g.Wait()
	due = slices.DeleteFunc(due, func(l namespace.Notice) bool { return l.Inode == 0 })
	if len(due) == 0 {
		return failed
	}
	_, err := dp.Coord.Apply(ctx, p.ID, &namespace.Command{Settle: &namespace.Settle{Files: due}})
	return cmp.Or(err, failed)
}

// isRecent reports whether a time is less than a period from now. One that is far ahead comes from a
// wrong clock, and waiting for it could take hours.
func isRecent(at, now, period int64) bool { return max(now-at, at-now) < period }

// noticeFor returns the notice for a quiet file. A notice without an inode means "retry later". One
// without a key produces no event: the file lost its name, or its bucket has no webhook.
func (dp *Dispatcher) noticeFor(ctx context.Context, f *namespace.Unsettled) (notice namespace.Notice, err error) {
	notice.Inode = f.ID
	if f.Inode == nil || f.At == nil || f.Nlink == 0 {
		return notice, nil
	}
	notice.At = f.At
	err = dp.Coord.Retry(ctx, func() error {
		state := dp.Cluster.State()
		p, err := dp.Notices.Locate(ctx, f.At.Dir, f.At.Name)
		if err != nil {
			return err
		}
		if p == nil {
			return dp.checkStateCurrent(ctx, state)
		}
		e, err := dp.Paths.Entry(txn.PassClaims(ctx), p.Dir, p.Name, false, nil)
		if err != nil || e == nil || e.Inode != f.ID {
			// A recent rename may not have recorded the new name yet.
			now, grace := dp.Cluster.Now().UnixNano(), 8*dp.Outboxes.QuietPeriod.Load()
			if isRecent(f.Ctime, now, grace) && isRecent(f.Since, now, grace+int64(maxDebounce)) {
				notice = namespace.Notice{}
			}
			return err
		}
		notice.Bucket, notice.Key = p.Bucket, p.Key
		if h := dp.Cluster.Webhook(p.Bucket); h != nil && h.Wants(EventPut, p.Key) {
			notice.Event = EventPut
		}
		if in := dp.Coord.FragmentOf(p.Dir, p.Name); in.Partition() != f.ID.Partition() {
			notice.In = in
		}
		return nil
	})
	return notice, types.IgnoreStale(err)
}

// addLinks adds the events for the other names that a file remembers. A write changes them all. They also
// stand in for a watched name that the file has lost while its bucket had no webhook.
func (dp *Dispatcher) addLinks(ctx context.Context, notice *namespace.Notice) error {
	var names []object.Spot
	err := dp.Coord.InView(ctx, notice.Inode.Partition(), func(v *namespace.View) (err error) {
		names, err = v.Hints(notice.Inode)
		return err
	})
	if err != nil || len(names) < 2 && notice.Key != "" {
		return err
	}
	all := []namespace.Notice{*notice}
	for _, name := range names {
		p, err := dp.Notices.Locate(ctx, name.Dir, name.Name)
		var e *namespace.Entry
		if p != nil && !slices.ContainsFunc(all, func(n namespace.Notice) bool { return n.Bucket == p.Bucket && n.Key == p.Key }) {
			e, err = dp.Paths.Entry(txn.PassClaims(ctx), p.Dir, p.Name, false, nil)
		}
		if types.IgnoreStale(err) != nil {
			return err
		}
		if e == nil || e.Inode != notice.Inode {
			continue
		}
		if link, wanted := For(dp.Cluster.Webhook(p.Bucket), p, false, EventPut, namespace.Object{}); wanted {
			link.Inode, link.At = e.Inode, &object.Spot{Dir: dp.Coord.FragmentOf(p.Dir, p.Name), Name: p.Name}
			all = append(all, link)
			notice.Links = new(all[1:])
		}
	}
	return nil
}
