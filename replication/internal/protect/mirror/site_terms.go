package mirror

import (
	"context"
	"math"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A site's terms lie over the settings of its targets, and bound the space that they take together. See
// "Terms" in DESIGN.md.

// prepareTerms returns the SiteTarget of a bucket that has been offered under a name. written says that
// the bucket's settings may have the terms, as 0.4.0 stored them.
func (in *intake) prepareTerms(ctx context.Context, m *record, name string) (t namespace.SiteTarget, written bool, err error) {
	if !m.OfSite { // the ACLs of its objects admit nobody until a promotion applies the source's setting
		err = in.setSetting(ctx, m, policy.OwnershipAttribute, bucketsettings.OwnershipXML(policy.OwnerEnforced))
	}
	if err != nil {
		return t, false, err
	}
	stored, schedule, err := in.storedTerms(ctx, m)
	if err != nil {
		return t, false, err
	}
	used, err := in.usage(ctx, m)
	t, written = m.Target, m.Origin != "" && m.Target.SourceName == ""
	t.SourceName, t.Bytes = name, used.Bytes
	if !written && m.OfSite {
		return t, false, err
	}
	// What differs from the terms was set for this target, unless a promotion has brought it. Then only
	// a larger quota stays in force, because the mirror may need that.
	own := func(stored, term int64) int64 {
		if stored == term || m.OfSite && in.served && stored < term {
			return 0
		}
		return stored
	}
	q := in.terms.Quota
	t.Quota = control.Quota{Bytes: own(stored.Bytes, q.Bytes), Inodes: own(stored.Inodes, q.Inodes), SnapshotBytes: own(stored.SnapshotBytes, q.SnapshotBytes)}
	if schedule != (namespace.Schedule{}) && schedule != in.terms.Schedule {
		t.Schedule = &schedule
	}
	return t, written, err
}

// storedTerms returns a bucket's quota and schedule, whatever lies over them.
func (svc *Service) storedTerms(ctx context.Context, m *record) (q types.Quota, s namespace.Schedule, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		cat, err := v.Catalog(m.Bucket)
		s = cat.Schedule
		return err
	})
	return svc.Cluster.Quota(m.Bucket), s, err
}

// eraseTerms takes the terms out of a bucket's settings, once they lie over them.
func (in *intake) eraseTerms(ctx context.Context, m *record) error {
	old, schedule, err := in.storedTerms(ctx, m)
	unless := func(stored, term int64) int64 {
		if stored == term {
			return 0
		}
		return stored
	}
	terms := in.terms.Quota
	q := types.Quota{Bytes: unless(old.Bytes, terms.Bytes), Inodes: unless(old.Inodes, terms.Inodes), SnapshotBytes: unless(old.SnapshotBytes, terms.SnapshotBytes)}
	if err == nil && q != old {
		_, err = in.Buckets.SetQuota(ctx, txn.Mutation{}, m.Name, q)
	}
	if err != nil || schedule != in.terms.Schedule {
		return err
	}
	if isCopy, err := in.isCopy(ctx, m); !isCopy { // its own schedule may equal the terms
		return err
	}
	return in.Snapshots.SetSchedule(ctx, txn.Mutation{}, m.Name, namespace.Schedule{})
}

// AdoptQuota makes a quota that an administrator has given a site's target that bucket's own term.
func (svc *Service) AdoptQuota(ctx context.Context, b types.Bucket, q types.Quota) error {
	if !svc.Cluster.State().IsReadOnly(b.Root) {
		return nil
	}
	return svc.adopt(ctx, b.Name, func(t *namespace.SiteTarget) {
		t.Quota = control.Quota{Bytes: q.Bytes, Inodes: q.Inodes, SnapshotBytes: q.SnapshotBytes}
	})
}

// AdoptSchedule is AdoptQuota for a schedule.
func (svc *Service) AdoptSchedule(ctx context.Context, bucket string, s namespace.Schedule) error {
	return svc.adopt(ctx, bucket, func(t *namespace.SiteTarget) { t.Schedule = &s })
}

func (svc *Service) adopt(ctx context.Context, bucket string, change func(*namespace.SiteTarget)) error {
	m, err := svc.open(ctx, bucket)
	if err != nil || !m.HasTerms() {
		return err
	}
	if site, err := svc.site(ctx); err != nil || site.IsPromoted() { // the setting is the other site's
		return err
	}
	return svc.update(ctx, m, whileNamed(m, func(m *record) { change(&m.Target) }))
}

// budget is the space that a site's live and deleted buckets share. It is what the live ones may take at
// most, so only deleted ones can exhaust it.
type budget struct {
	api.SiteBudget
	minimum int64 // for which each bucket counts
}

// mostTargets bounds the live and deleted buckets together, through their minimum.
const mostTargets = 2 * maxSiteBuckets

func budgetOf(in *namespace.Inbound, records []record) (b budget) {
	each := in.Quota.Bytes
	slots := max(in.Buckets, count(records, func(m *record) bool { return m.HasTerms() && !m.Target.Deleted }))
	b.Bytes = min(each, math.MaxInt64/4/max(1, slots)) * slots
	b.minimum = max(1, b.Bytes/mostTargets, min(1<<20, each/16))
	for i := range records {
		switch m := &records[i]; {
		case !m.HasTerms():
		case m.Target.Deleted:
			b.Deleted += max(b.minimum, m.Target.Bytes)
		default:
			charge := max(b.minimum, m.Target.Bytes)
			b.Used += charge
			b.Bytes += min(max(0, charge-each, m.Target.Quota.Bytes-each), math.MaxInt64/4/slots) // it may be larger than the terms say
		}
	}
	b.Used += b.Deleted
	return b
}

// check fails unless the budget has so many bytes left.
func (b budget) check(more int64) error {
	if more <= 0 || b.Deleted == 0 || b.Used+more <= b.Bytes {
		return nil
	}
	return object.Errorf(object.KindQuota, "the target is full: the site's buckets have %d of the %d bytes that they may have together, %d of them in deleted ones: "+
		"delete those there with \"bucketdb rb --force\", or raise the terms with \"bucketdb mirror accept\"", b.Used, b.Bytes, b.Deleted)
}

// checkBudget fails if a target cannot have so many bytes.
func (svc *Service) checkBudget(ctx context.Context, m *record, bytes int64) error {
	if !m.HasTerms() || bytes <= m.Target.Bytes {
		return nil
	}
	site, records, err := svc.readAll(ctx)
	if err != nil || site.Inbound == nil {
		return err
	}
	b := budgetOf(site.Inbound, records)
	return b.check(max(b.minimum, bytes) - max(b.minimum, m.Target.Bytes))
}

// measureDeleted has a deleted bucket count with its snapshots, whenever their number has changed.
func (svc *Service) measureDeleted(ctx context.Context, m *record) error {
	list, err := svc.Snapshots.List(ctx, m.Name)
	if err != nil || len(list) == m.Target.Measured {
		return err
	}
	used, err := svc.usage(ctx, m)
	if err != nil {
		return err
	}
	retained, err := svc.Snapshots.Retained(ctx, m.Name)
	if err != nil {
		return err
	}
	return svc.update(ctx, m, whileNamed(m, func(m *record) { m.Target.Bytes, m.Target.Measured = used.Bytes+retained, len(list) }))
}

// Budget describes the budget of the accepted site, or returns nil. It reads this node's replica of the
// control group.
func (svc *Service) Budget(ctx context.Context) (described *api.SiteBudget) {
	svc.readLocally(ctx, func(v *namespace.View) error {
		site, records, err := readAll(v)
		if err == nil && site.Inbound != nil {
			described = new(budgetOf(site.Inbound, records).SiteBudget)
		}
		return err
	})
	return described
}
