package outbox

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/notices"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Debounce notes files of a partition that were written in place and are quiet now, while this node leads it.
func (dp *Dispatcher) Debounce(p *coord.Partition) {
	for dp.Background.Sleep(time.Duration(dp.Outboxes.SettleEvery.Load())) {
		if dp.Cluster.HasWebhooks() {
			dp.Background.LogFailure("files that webhooks are to be told of", dp.settleFiles(p))
		}
	}
}

func (dp *Dispatcher) settleFiles(p *coord.Partition) (failed error) {
	for behind := object.InodeID(0); ; {
		r := p.Led()
		if r == nil {
			return failed
		}
		v, err := r.Machine.Local()
		if err != nil {
			return err
		}
		files, err := v.Unsettled(behind, Batch)
		v.Close()
		if err != nil || len(files) == 0 {
			return cmp.Or(err, failed)
		}
		failed = cmp.Or(dp.settleThose(p, files), failed)
		behind = files[len(files)-1].ID
	}
}

// settleThose passes over those that fail, and returns an error of theirs: they are looked at again.
func (dp *Dispatcher) settleThose(p *coord.Partition, files []namespace.Unsettled) error {
	now, quiet := dp.Cluster.Now().UnixNano(), dp.Outboxes.Quiet.Load()
	looked := make([]namespace.Notice, len(files))
	var g errgroup.Group
	g.SetLimit(tellLanes)
	for i, f := range files {
		if f.Inode != nil && now-f.Ctime < quiet && now-f.Since < int64(busyFor) {
			continue
		}
		g.Go(func() (err error) {
			ctx, cancel := context.WithTimeout(dp.Background.Context(), notices.PlaceTimeout)
			defer cancel()
			if looked[i], err = dp.settled(ctx, &f); err != nil {
				looked[i] = namespace.Notice{}
			}
			return err
		})
	}
	failed := g.Wait()
	looked = slices.DeleteFunc(looked, func(l namespace.Notice) bool { return l.Inode == 0 })
	if len(looked) == 0 {
		return failed
	}
	_, err := dp.Coord.Apply(dp.Background.Context(), p.ID, &namespace.Command{Settle: &namespace.Settle{Files: looked}})
	return cmp.Or(err, failed)
}

// settled is what is to be noted of a file; without an inode: it is to be looked at again. Nothing, without a key, where it does not stand under its name any more, or nobody is to be told.
func (dp *Dispatcher) settled(ctx context.Context, f *namespace.Unsettled) (notice namespace.Notice, err error) {
	notice.Inode = f.ID
	if f.Inode == nil || f.At == nil || f.Nlink == 0 {
		return notice, nil
	}
	notice.At = f.At
	err = dp.Coord.Retry(ctx, func() error {
		known := dp.Cluster.State()
		p, err := dp.Notices.Locate(ctx, f.At.Dir, f.At.Name)
		if err != nil {
			return err
		}
		if p == nil {
			return dp.newest(ctx, known)
		}
		e, err := dp.Paths.Entry(ctx, p.Dir, p.Name, false, nil)
		if err != nil || e == nil || e.Inode != f.ID {
			if dp.Cluster.Now().UnixNano()-f.Ctime < 8*dp.Outboxes.Quiet.Load() { // a rename may owe it its new name yet
				notice = namespace.Notice{}
			}
			return err
		}
		notice.Bucket, notice.Key = p.Bucket, p.Key
		if h := dp.Cluster.Webhook(p.Bucket); h != nil && h.Wants(notices.EventPut, p.Key) {
			notice.Event = notices.EventPut
		}
		return nil
	})
	return notice, types.IgnoreStale(err)
}
