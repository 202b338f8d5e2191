package snapshots

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// restoreGrace is how long a snapshot does not expire after a restore from it has begun.
const restoreGrace = 24 * time.Hour

// Schedule returns the schedule that is in force in a bucket.
func (svc *Service) Schedule(ctx context.Context, bucket string) (s types.SnapshotSchedule, err error) {
	err = svc.inCatalog(ctx, bucket, func(v *namespace.View, root object.InodeID) error {
		cat, err := v.Catalog(root)
		if err == nil {
			s, err = v.ScheduleInForce(cat)
		}
		return err
	})
	return s, object.WithOp(err, "get snapshot schedule", bucket, "")
}

// scheduled is records with the schedule that is in force.
func (svc *Service) scheduled(ctx context.Context, root object.InodeID) (list []namespace.SnapshotRec, cat namespace.Catalog, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		if cat, err = v.Catalog(root); err == nil {
			cat.Schedule, err = v.ScheduleInForce(cat)
		}
		if err == nil {
			list, err = v.Snapshots(root)
		}
		return err
	})
	return list, cat, err
}

// SetSchedule sets a bucket's schedule. The zero schedule ends it, and keeps its snapshots.
func (svc *Service) SetSchedule(ctx context.Context, mut txn.Mutation, bucket string, s types.SnapshotSchedule) error {
	if err := bucketsettings.CheckSchedule(api.SnapshotSchedule(s)); err != nil {
		return err
	}
	_, root, err := svc.Paths.Root(ctx, bucket)
	if err == nil {
		_, err = svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
			return svc.Coord.Commit(ctx, mut, object.Control, &namespace.Command{Named: bucketNamed(bucket, root),
				Catalog: &namespace.CatalogOp{Bucket: root, Schedule: &s}})
		})
	}
	return object.WithOp(err, "set snapshot schedule", bucket, "")
}

// tier is one line of a schedule: it keeps the first snapshot of each of the last periods that have
// one. Truncating a time gives periods that begin on the hour, at midnight and on Monday, in UTC.
type tier struct {
	period time.Duration
	keep   int
}

// tiersOf returns the tiers that keep anything, the shortest period first.
func tiersOf(s namespace.Schedule) []tier {
	all := []tier{{time.Hour, s.Hourly}, {24 * time.Hour, s.Daily}, {7 * 24 * time.Hour, s.Weekly}}
	return slices.DeleteFunc(all, func(t tier) bool { return t.keep == 0 })
}

func (t tier) periodOf(unixNano int64) int64 { return time.Unix(0, unixNano).Truncate(t.period).Unix() }

// isDue reports whether the schedule lacks a snapshot of the current period.
func isDue(s namespace.Schedule, list []namespace.SnapshotRec, now time.Time) bool {
	tiers := tiersOf(s)
	return len(tiers) > 0 && !slices.ContainsFunc(list, func(rec namespace.SnapshotRec) bool {
		return rec.Scheduled && tiers[0].periodOf(rec.Created) == tiers[0].periodOf(now.UnixNano())
	})
}

// expired returns the scheduled snapshots that no tier keeps. The list is oldest first. Only newer
// snapshots displace older ones, so a clock that jumps or a long outage expires none.
func expired(s namespace.Schedule, list []namespace.SnapshotRec) []namespace.SnapshotRec {
	tiers := tiersOf(s)
	if len(tiers) == 0 {
		return nil
	}
	list = slices.DeleteFunc(slices.Clone(list), func(rec namespace.SnapshotRec) bool { return !rec.Scheduled })
	kept := map[string]bool{}
	for _, t := range tiers {
		for i, rec := range slices.Backward(list) {
			if t.keep > 0 && (i == 0 || t.periodOf(list[i-1].Created) != t.periodOf(rec.Created)) {
				kept[rec.Name] = true
				t.keep--
			}
		}
	}
	return slices.DeleteFunc(list, func(rec namespace.SnapshotRec) bool { return kept[rec.Name] })
}

// displacedAt returns the snapshots that one taken at now would expire, except the newest scheduled
// one: there is no certainty that it gets a successor.
func displacedAt(s namespace.Schedule, list []namespace.SnapshotRec, now time.Time) []namespace.SnapshotRec {
	var newest uint64
	for _, rec := range list {
		if rec.Scheduled {
			newest = rec.ID
		}
	}
	list = expired(s, append(slices.Clip(list), namespace.SnapshotRec{Created: now.UnixNano(), Scheduled: true}))
	return slices.DeleteFunc(list, func(rec namespace.SnapshotRec) bool { return rec.ID == 0 || rec.ID == newest })
}

// Reprieve keeps for restoreGrace the snapshots that a bucket's stored schedule would expire, and its site's
// terms have kept. After an intrusion the operator promotes the site, and then restores from them.
func (svc *Service) Reprieve(ctx context.Context, root object.InodeID) error {
	list, cat, err := svc.records(ctx, root)
	for _, rec := range expired(cat.Schedule, list) {
		if err == nil {
			err = svc.changeCatalog(ctx, txn.Mutation{}, &namespace.CatalogOp{Bucket: root, Restoring: &rec})
		}
		if object.IsKind(err, object.KindNotFound) { // the terms have just expired it
			err = nil
		}
	}
	return err
}

// followSchedule creates the snapshot that is due, and deletes those that have expired.
func (svc *Service) followSchedule(ctx context.Context, root object.InodeID) error {
	list, cat, err := svc.scheduled(ctx, root)
	if err != nil {
		return err
	}
	// A snapshot that a wrong clock has dated in the future would take the place of a real day and week.
	date := svc.Cluster.Clock.Read()
	list = slices.DeleteFunc(list, func(rec namespace.SnapshotRec) bool { return rec.Created > date.Best.Add(time.Hour).UnixNano() })
	var failed error
	old := expired(cat.Schedule, list)
	if now := date.Best; isDue(cat.Schedule, list, now) {
		if waits, err := svc.awaitsFirstPoint(ctx, root); waits || err != nil { // it would stand for its hour and its day
			return err
		}
		bucket, err := svc.Paths.BucketAt(ctx, cat.Bucket)
		if err != nil {
			return types.IgnoreStale(err)
		}
		// The name keeps a second leader from taking another.
		c := &creation{Service: svc, bucket: bucket, root: cat.Bucket, name: now.UTC().Format("auto-20060102T15Z"), scheduled: true}
		rec, err := c.run(ctx, txn.Mutation{})
		if failed = object.WithOp(err, "create snapshot", bucket, ""); err == nil {
			old = expired(cat.Schedule, append(list, rec))
		} else if object.IsKind(err, object.KindQuota) { // make space by expiring what it would displace
			old = displacedAt(cat.Schedule, list, now)
		}
	}
	if date.Doubt != "" {
		return failed
	}
	for _, rec := range old {
		if rec.Restored != 0 && date.Earliest.Sub(time.Unix(0, rec.Restored)) < restoreGrace {
			continue
		}
		if err := svc.deleteUnchanged(ctx, cat.Bucket, rec); err != nil {
			return err
		}
	}
	return failed
}
