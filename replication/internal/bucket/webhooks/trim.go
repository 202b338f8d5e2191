package webhooks

import (
	"cmp"
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// trimInterval is the time for which an outbox can grow beyond its limits.
const trimInterval = 2 * debounceInterval

// TrimTask keeps a partition's outboxes within their limits, whether or not they are being delivered.
func (dp *Dispatcher) TrimTask(p *txn.Partition) jobs.Task {
	return jobs.Task{Every: trimInterval, Leads: p.IsLed, Step: func(ctx context.Context) (_ time.Duration, err error) {
		var list []namespace.Outbox
		if dp.Cluster.HasWebhooks() {
			list, err = dp.OutboxesOf(p)
		}
		for _, o := range list {
			err = cmp.Or(err, dp.trim(ctx, p, o))
		}
		return jobs.Aligned(trimInterval), err
	}}
}

// trim drops the overdue events of an outbox. It leaves those that come meanwhile to the next run.
func (dp *Dispatcher) trim(ctx context.Context, p *txn.Partition, o namespace.Outbox) error {
	box, dropped := outboxID{p.ID, o.Bucket}, int64(0)
	defer func() { dp.reportDropped(o.Bucket, dropped) }()
	for dropped < o.Count && ctx.Err() == nil {
		list, count, err := dp.pending(p, o.Bucket, dp.Outboxes.cursor(box))
		if err != nil || len(list) == 0 {
			return err
		}
		dp.Outboxes.setCursor(box, list[0].ID)
		old := countOverdue(list, count, dp.Outboxes.MaxPending.Load(), dp.dateForExpiry())
		if old == 0 {
			break
		}
		if err := dp.remove(p, o.Bucket, list[:old]); err != nil {
			return err
		}
		dropped += int64(old)
		if old < len(list) {
			break
		}
	}
	return ctx.Err()
}

// dateForExpiry returns the date by which events are too old. None is while the node doubts the date,
// since a receiver may be refusing them only for the date of their signatures.
func (dp *Dispatcher) dateForExpiry() time.Time {
	if date := dp.Cluster.Clock.Read(); date.Doubt == "" {
		return date.Earliest
	}
	return time.Unix(0, 0)
}

func (dp *Dispatcher) reportDropped(bucket object.InodeID, events int64) {
	if events > 0 {
		dp.Outboxes.dropped.Add(events)
		dp.Log.Error("dropped webhook events that were too old or too many", "bucket", dp.Paths.LocalBucketName(bucket), "events", events)
	}
}

// countOverdue returns how many leading events to drop because they are too old, or because count,
// the number pending, exceeds limit.
func countOverdue(list []namespace.Posted, count, limit int64, now time.Time) (old int) {
	for old < len(list) && (count-int64(old) > limit || now.UnixNano()-list[old].Time > int64(maxEventAge)) {
		old++
	}
	return old
}
