package mirror

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file decides when a source abandons a point. See "Giving way" in DESIGN.md.

// assumedRate is the speed of a link without a rate limit, in bytes per second.
const assumedRate = 10 << 20

// fileError is the failure of a transfer at one file.
type fileError struct {
	key string
	error
}

func (e *fileError) Unwrap() error { return e.error }

// isRefusal reports whether repeating a request would fail in the same way.
func isRefusal(err error) bool {
	return err != nil && !types.IsTransient(err) && !object.IsKind(err, object.KindBusy) &&
		!errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded)
}

// blame returns a target's refusal as a fileError if it names the key of an operation. Only its text has
// that key.
func blame(err error, ops []op) error {
	if !isRefusal(err) || isFull(err) {
		return err
	}
	text := err.Error()
	for i := range ops {
		if key := ops[i].Key; key != "" && strings.Contains(text, quoteKey(key)) {
			return &fileError{key, err}
		}
	}
	return err
}

// setback is why a point has not arrived.
type setback struct {
	point object.TxID
	key   string // of the file that failed, or ""
	full  bool
	// until is the end of the patience with a refusal. It is zero for any other failure.
	until time.Time
}

// noteSetback remembers the failure of an attempt at the record's Next, which has sent so many bytes.
func (w *worker) noteSetback(m *record, sent int64, failure error) {
	s := setback{point: nextOf(m), full: isFull(failure)}
	if at := new(*fileError); errors.As(failure, at) {
		s.key = (*at).key
	}
	switch {
	case !isRefusal(failure):
	case w.setback.point == s.point && !w.setback.until.IsZero():
		s.until = w.setback.until
	default:
		s.until = time.Now().Add(time.Duration(sent/cmp.Or(m.Rate, assumedRate)) * time.Second)
	}
	w.setback = s
}

// givesWay reports whether a new point is more likely to arrive than the record's Next.
func (w *worker) givesWay(ctx context.Context, m *record) (bool, error) {
	s, point := w.setback, w.Snapshots.OpenPoint(m, m.Next.MirrorPoint)
	switch {
	case s.point != m.Next.ID:
		return false, nil
	case !s.until.IsZero() && !time.Now().Before(s.until):
		unchanged, err := w.Snapshots.Unchanged(ctx, point)
		return !unchanged && err == nil, err
	case s.key == "" && !s.full:
		return false, nil
	case isVersion(s.key):
		return w.versionDiffers(ctx, m, s.key)
	}
	t := &transfer{point: m.Next.MirrorPoint}
	c, err := w.Snapshots.CompareLive(ctx, point)
	if err != nil {
		return false, err
	}
	var growth namespace.Usage
	err = c.Walk(ctx, s.key, func(p snapshots.Pair) error {
		switch {
		case s.key != "" && p.Key > s.key:
			return errStop
		case !t.toSend(&p):
		case p.Key == s.key:
			return errDiffers
		default:
			growth = growth.Plus(usageOf(p.New)).Minus(usageOf(p.Old))
		}
		return nil
	})
	if errors.Is(err, errDiffers) || errors.Is(err, errStop) {
		return errors.Is(err, errDiffers), nil
	}
	return err == nil && s.full && min(growth.Bytes, growth.Inodes) < 0, err
}

// versionDiffers reports whether the bucket has lost or changed a noncurrent version of the record's Next.
func (w *worker) versionDiffers(ctx context.Context, m *record, hidden string) (bool, error) {
	key, suffix, _ := snapshots.SplitVersionKey(hidden)
	_, was, err := w.Snapshots.OpenPoint(m, m.Next.MirrorPoint).FindNoncurrent(ctx, key, suffix)
	if err != nil {
		return false, err
	}
	k, err := w.Versions.Find(ctx, m.Bucket, key, suffix)
	if k == nil {
		return err == nil && was != nil, err
	}
	now, err := w.Coord.GetAttr(ctx, k.Inode)
	return err == nil && !snapshots.SameInHistory(was, now), types.IgnoreStale(err)
}

var errStop = errors.New("the walk has passed the key")

// usageOf returns what a file, which may be nil, adds to its bucket.
func usageOf(n *object.Inode) namespace.Usage {
	if n == nil {
		return namespace.Usage{}
	}
	return namespace.Usage{Bytes: n.Blocks, Inodes: 1}
}
