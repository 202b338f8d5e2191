package webhooks

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/cenkalti/backoff/v7"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
)

// A receiver belongs to one bucket, and is often run by its tenant. If its failure were that of the job,
// it would mark the nodes as unwell, and hide a failure that concerns all buckets. So it is reported by bucket.

// receiverError is a failure of a bucket's receiver, or of the way to it.
type receiverError struct {
	error
	bucket string
}

func (e receiverError) Unwrap() error { return e.error }

// receiverHealth follows the deliveries from one outbox. It belongs to that outbox's worker.
type receiverHealth struct {
	dp            *Dispatcher
	box           outboxID
	since, logged time.Time // of the failures after the last success
	pauses        *backoff.ExponentialBackOff
}

// observe takes the result of a batch, and returns that of the job's step.
func (h *receiverHealth) observe(ctx context.Context, next time.Duration, err error) (time.Duration, error) {
	failure, failed := errors.AsType[receiverError](err)
	if err == nil {
		h.reset()
	}
	if !failed || ctx.Err() != nil {
		h.pauses.Reset()
		return next, err
	}
	now := time.Now()
	h.since = cmp.Or(h.since, now)
	if now.Sub(h.since) >= jobs.FailingAfter {
		h.dp.failing.Store(h.box, failure.bucket)
	}
	if now.Sub(h.logged) >= time.Minute {
		h.logged = now
		h.dp.Log.Warn("a webhook's receiver failed and will be retried", "bucket", failure.bucket, "err", err)
	}
	h.dp.Jobs.ShowError(jobs.Webhooks, err)
	return cmp.Or(next, h.pauses.NextBackOff()), nil
}

func (h *receiverHealth) reset() {
	h.since = time.Time{}
	h.dp.failing.Delete(h.box)
}

// Failing reports, for each bucket with a webhook, whether its receiver has failed for jobs.FailingAfter.
func (dp *Dispatcher) Failing() map[string]bool {
	buckets := map[string]bool{}
	if state := dp.Cluster.State(); state != nil {
		for _, h := range state.Webhooks {
			if h.Name != "" && h.Ended == 0 {
				buckets[h.Name] = false
			}
		}
	}
	for _, name := range dp.failing.Range {
		buckets[name.(string)] = true
	}
	return buckets
}
