package snapshots

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// freezeTimeout is the longest pause of a writer in the first attempt. It doubles with each
	// attempt that a writer ends, up to maxAttempts.
	freezeTimeout = 750 * time.Millisecond
	maxAttempts   = 4
	// pendingGrace is how long another creation may run before it is presumed dead.
	pendingGrace = 5 * time.Second
	// busyPause is the wait between attempts while too many buckets have wide snapshots.
	busyPause = 250 * time.Millisecond
)

// errCrossed ends an attempt that has to be repeated as a wide one.
var errCrossed = errors.New("files of another bucket may have entered this one")

// ErrLimit is in the chain of the KindQuota error of a bucket that can have no more snapshots.
var ErrLimit = fmt.Errorf("the bucket has reached its limit of %d snapshots", namespace.MaxSnapshots)

func errLimit() error { return object.Errorf(object.KindQuota, "%w: delete one first", ErrLimit) }

// Create takes a snapshot. An empty name stands for the time.
func (svc *Service) Create(ctx context.Context, mut txn.Mutation, bucket, name string) (types.Snapshot, error) {
	s, err := svc.createNamed(ctx, mut, &creation{bucket: bucket, name: name})
	return s, object.WithOp(err, "create snapshot", bucket, "")
}

// createNamed runs a creation that a client has asked for.
func (svc *Service) createNamed(ctx context.Context, mut txn.Mutation, c *creation) (_ types.Snapshot, err error) {
	if err := checkName(c.name); err != nil && c.name != "" {
		return types.Snapshot{}, err
	}
	c.Service = svc
	if _, c.root, err = svc.Paths.Root(ctx, c.bucket); err != nil {
		return types.Snapshot{}, err
	}
	rec, err := c.run(ctx, mut)
	return describe(c.bucket, c.root, rec), err
}

// creation is the state of one Create across its attempts.
type creation struct {
	*Service
	bucket    string
	root      object.InodeID
	name      string
	scheduled bool
	undoOf    uint64 // for an undo snapshot, the one that is being restored
	// forMirror exempts it from the quota. With a prefix for its name, it is a user's all the same.
	forMirror bool
	prefix    string
	forBackup bool
	user      string // of the backup

	pending uint64 // the ID of the latest attempt
	wide    bool
}

func (c *creation) run(ctx context.Context, mut txn.Mutation) (namespace.SnapshotRec, error) {
	r, err := c.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
		if err := c.makeRoom(ctx); err != nil {
			return nil, err
		}
		if shows, err := c.checkMirror(ctx); err != nil {
			return nil, notCreated(err)
		} else if shows && (!c.forMirror || c.prefix != "") {
			return c.alias(ctx, mut)
		}
		rec, err := c.cutWithRetries(ctx)
		if err != nil {
			return nil, err
		}
		return c.Coord.Commit(ctx, mut, object.Control, &namespace.Command{Catalog: &namespace.CatalogOp{Bucket: c.root, Commit: &rec}})
	})
	if c.pending != 0 && (err != nil || r.Snapshot == nil || r.Snapshot.ID != c.pending) {
		c.Background.LogFailure("aborting a snapshot", c.abort(c.root, c.pending))
	}
	if err != nil {
		return namespace.SnapshotRec{}, err
	}
	if r.Snapshot == nil {
		return namespace.SnapshotRec{}, object.Errorf(object.KindInvalid, "the idempotency token was used for another request")
	}
	return *r.Snapshot, nil
}

// abort gives up a pending snapshot, unless it was committed.
func (svc *Service) abort(root object.InodeID, id uint64) error {
	ctx, cancel := svc.Background.Detached()
	defer cancel()
	_, err := svc.Coord.Apply(ctx, object.Control, &namespace.Command{Catalog: &namespace.CatalogOp{Bucket: root, Abort: id}})
	return err
}

func (c *creation) cutWithRetries(ctx context.Context) (rec namespace.SnapshotRec, err error) {
	for attempt, start := 0, time.Now(); ; {
		if err := c.begin(ctx); err != nil {
			return rec, notCreated(err)
		}
		if err := c.makeRoom(ctx); err != nil { // other creations may have come first
			return rec, err
		}
		if rec, err = c.cut(ctx, freezeTimeout<<attempt); err != nil {
			c.endRecall(namespace.SnapshotRef{Bucket: c.root, ID: c.pending})
		}
		switch {
		case errors.Is(err, errCrossed):
			simhook.Reach(simhook.WideSnapshot)
			c.wide = true
		case object.IsKind(err, object.KindConflict) && attempt+1 < maxAttempts:
			attempt++
		case object.IsKind(err, object.KindBusy) && time.Since(start) < c.Coord.Timeout() && wait.Sleep(ctx, busyPause) == nil:
		default:
			return rec, notCreated(err)
		}
	}
}

// notCreated makes the failure of a step before the commit a certain one.
func notCreated(err error) error {
	if object.IsKind(err, object.KindTimeout) || object.IsKind(err, object.KindConflict) {
		return object.Errorf(object.KindUnavailable, "no snapshot was created, because a partition did not respond in time: try again: %w", err)
	}
	return err
}

// begin allocates the attempt's ID, once no other creation in the bucket is running.
func (c *creation) begin(ctx context.Context) error {
	begin := &namespace.BeginSnapshot{Nonce: types.RandomID(), Name: c.name, Supersedes: c.pending}
	var other uint64
	var since time.Time
	for {
		r, err := c.Coord.Apply(ctx, object.Control, &namespace.Command{Named: bucketNamed(c.bucket, c.root),
			Catalog: &namespace.CatalogOp{Bucket: c.root, Begin: begin}})
		if err == nil {
			c.pending = r.Snapshot.ID
			return nil
		}
		if object.IsKind(err, object.KindQuota) {
			if c.displaceExpiring(ctx) {
				continue
			}
			return errLimit()
		}
		if !object.IsKind(err, object.KindBusy) || r == nil || r.Snapshot == nil {
			return err
		}
		if other != r.Snapshot.ID {
			other, since = r.Snapshot.ID, time.Now()
		} else if time.Since(since) > pendingGrace {
			begin.Supersedes = other
		}
		if err := background.Backoff(ctx, 6); err != nil {
			return err
		}
	}
}

// cut makes the attempt's cut in every partition, and returns the record to commit.
func (c *creation) cut(ctx context.Context, timeout time.Duration) (rec namespace.SnapshotRec, err error) {
	earlier, _, err := c.records(ctx, c.root)
	if err != nil {
		return rec, err
	}
	ref, base := namespace.SnapshotRef{Bucket: c.root, ID: c.pending}, baseOf(earlier)
	wide := c.wide // a freeze says if labels suffice
	last := c.Coord.LastAnnounced()
	if err := c.recall(ctx, ref, wide); err != nil {
		return rec, err
	}

	// Writers are waiting from here on, so the caller cannot interrupt the thaw.
	ctx, cancel := c.Background.Detached()
	defer cancel()
	frozen := make([]namespace.FreezeResult, last+1)
	err = eachUpTo(last, func(id object.PartitionID) error {
		return c.freeze(ctx, id, namespace.CutOp{Snapshot: ref, Wide: wide, Freeze: &namespace.Freeze{Base: base, Timeout: timeout}}, &frozen[id])
	})
	simhook.Stall(ctx, simhook.StallWhileFrozen, time.Second)
	if err == nil && c.Coord.LastAnnounced() != last { // a frozen name may lead to a partition that is not frozen
		err = object.Errorf(object.KindConflict, "partitions were added meanwhile")
	}
	now := c.Cluster.Now()
	if c.scheduled { // it stands for a period, and does not expire by its age
		now = c.Cluster.Clock.Read().Best
	}
	walking := slices.ContainsFunc(frozen, func(f namespace.FreezeResult) bool { return f.Walking })
	crossed := slices.ContainsFunc(frozen, func(f namespace.FreezeResult) bool { return f.Crossed })
	if err == nil && !wide && (walking || crossed) {
		err = errCrossed
	}
	thawErr := eachUpTo(last, func(id object.PartitionID) error {
		if frozen[id].Index == 0 {
			return nil
		}
		_, thawErr := c.changeCut(ctx, id, namespace.CutOp{Snapshot: ref, Thaw: &namespace.Thaw{Index: frozen[id].Index, Cut: err == nil, Track: true}})
		return thawErr
	})
	if err == nil {
		err = thawErr
	}
	rec = c.record(earlier, now)
	rec.ID, rec.Wide, rec.Mixed = ref.ID, wide, walking
	return rec, err
}

// record returns the snapshot's record, without what depends on its cuts.
func (c *creation) record(earlier []namespace.SnapshotRec, now time.Time) namespace.SnapshotRec {
	rec := namespace.SnapshotRec{Name: c.name, Created: now.UnixNano(), Scheduled: c.scheduled, Backup: c.forBackup, User: c.user}
	switch {
	case c.undoOf != 0:
		rec.Name, rec.Restored = freeName(earlier, undoPrefix, now), rec.Created
	case c.forMirror && c.prefix == "":
		rec.Name, rec.Mirror = freeName(earlier, "mirror-", now), true
	case rec.Name == "":
		rec.Name = freeName(earlier, c.prefix, now)
	}
	return rec
}

// freeze freezes a partition, and resolves the renames that have intents there.
func (c *creation) freeze(ctx context.Context, id object.PartitionID, op namespace.CutOp, result *namespace.FreezeResult) error {
	for {
		r, err := c.changeCut(ctx, id, op)
		if err != nil {
			return err
		}
		if *result = *r.Freeze; len(result.Renames) == 0 {
			return nil
		}
		for _, tx := range result.Renames {
			if err := c.Coord.ResolveFor(ctx, tx, id, op.Snapshot); err != nil {
				return err
			}
		}
	}
}

// baseOf returns the latest snapshot that a narrow one can build on, or 0.
func baseOf(list []namespace.SnapshotRec) uint64 {
	for _, rec := range slices.Backward(list) {
		if !rec.Wide && !rec.Mixed {
			return rec.ID
		}
	}
	return 0
}

// freeName returns an unused name for a snapshot of that time.
func freeName(list []namespace.SnapshotRec, prefix string, at time.Time) string {
	stem := prefix + at.UTC().Format("20060102T150405Z")
	for n, name := 2, stem; ; n++ {
		if !slices.ContainsFunc(list, func(rec namespace.SnapshotRec) bool { return rec.Name == name }) {
			return name
		}
		name = fmt.Sprintf("%s-%d", stem, n)
	}
}
