package mirror

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lagSlack is how far the lag may exceed two intervals before a mirror counts as behind.
const lagSlack = 30 * time.Second

// sourceSilence is for how long a promoted bucket is failing after its source has contacted it.
const sourceSilence = 2 * upkeepEvery

var stateNames = map[namespace.MirrorState]api.MirrorState{
	namespace.MirrorSending:   api.MirrorSending,
	namespace.MirrorDemoting:  api.MirrorDemoting,
	namespace.MirrorAttaching: api.MirrorAttaching,
	namespace.MirrorReceiving: api.MirrorReceiving,
	namespace.MirrorReverting: api.MirrorReverting,
	namespace.MirrorPromoting: api.MirrorPromoting,
	namespace.MirrorOpening:   api.MirrorPromoting,
	namespace.MirrorPromoted:  api.MirrorPromoted,
}

func (svc *Service) describe(stored *record, site *namespace.Site) api.Mirror {
	m, confirmed := *stored, confirmedAt(site, stored)
	m.Base.At, m.Succeeded = max(m.Base.At, confirmed), max(m.Succeeded, confirmed)
	if svc.isIdle(site, stored) && site.Outbound.Unreachable != "" {
		m.Error, m.Failed, m.Failing = site.Outbound.Unreachable, site.Outbound.Checked, true
	}
	if m.State == namespace.MirrorSending && !m.Failing {
		if err := svc.Jobs.CheckResumed(jobs.Mirrors); err != nil {
			m.Error, m.Failed, m.Failing = err.Error(), svc.now(), true
		}
	}
	at := func(unixNano int64) time.Time {
		if unixNano == 0 {
			return time.Time{}
		}
		return time.Unix(0, unixNano).UTC()
	}
	out := api.Mirror{Bucket: m.Name, State: stateNames[m.State], Transferring: m.Next != nil, SourceDemoted: m.SourceDemoted,
		MirrorSettings: api.MirrorSettings{EverySeconds: m.Every.Seconds()},
		LastSuccess:    at(m.Succeeded), LastError: m.Error, LastErrorAt: at(m.Failed), Failing: m.Failing, Saved: m.Saved}
	if m.Remote != "" && !m.State.ShowsBase() { // a target only remembers these
		out.Remote, out.RemoteBucket, out.Rate, out.AllowUnencrypted = m.Remote, m.RemoteBucket, m.Rate, m.AllowUnencrypted
	}
	if !m.Failing && strings.HasPrefix(m.Error, promotedText) { // following its advice would do harm now
		out.LastError = "the target had been promoted"
	}
	if m.State == namespace.MirrorPromoted && m.Failing && svc.since(m.Failed) > sourceSilence {
		out.Failing = false
	}
	if !out.Failing && strings.Contains(m.Error, stillSendingText) {
		out.LastError = "both sites had been writable"
	}
	if !m.Base.ID.IsZero() {
		out.Snapshot = m.Base.Snapshot
	}
	out.SentBytes, out.LeftOut = m.Sent, describeLeftOut(m.Base.LeftOut)
	out.History, out.HasHistory = sendsHistory(&m), m.Base.History
	if m.State.ShowsBase() {
		out.MaxRetentionDays = maxRetentionDays(&m, site)
	}
	out.OfSite, out.Origin = m.OfSite, m.Origin
	out.SourceGone = isTarget(&m) && m.Origin != "" && site.Inbound != nil && site.Inbound.Confirmed[m.Base.SnapshotID].Gone
	if m.OfSite && m.State.ShowsBase() && m.Origin == "" {
		out.SourceBucket = sourceNameOf(&m)
	} else if m.Origin != "" {
		out.SourceBucket = m.Target.SourceName
	}
	out.AtSource = api.MirrorAtSource{MirrorLeftOut: describeLeftOut(m.AtSource.LeftOut), RetainedObjects: m.AtSource.Retained}
	if m.State != namespace.MirrorPromoted { // also after its source's demotion, since the switch may never be completed
		lag := svc.since(cmp.Or(m.Base.At, m.Since))
		out.LagSeconds, out.Behind = lag.Round(time.Millisecond).Seconds(), lag > 2*m.Every+lagSlack
	}
	if m.Target.Deleted { // nothing is expected of it
		out.Deleted, out.SourceGone, out.Behind, out.Failing = true, true, false, false
	}
	return out
}

func describeLeftOut(l namespace.MirrorLeftOut) api.MirrorLeftOut {
	return api.MirrorLeftOut{CustomerKeyObjects: l.CustomerKeys, NoncurrentVersions: l.Versions}
}

// Status describes a bucket's mirror, or fails with KindNotFound.
func (svc *Service) Status(ctx context.Context, bucket string) (api.Mirror, error) {
	m, err := svc.open(ctx, bucket)
	if err == nil && m.State == 0 {
		err = errNoMirror(m)
	}
	if err != nil {
		return api.Mirror{}, err
	}
	return svc.describeNow(ctx, m)
}

func (svc *Service) describeNow(ctx context.Context, m *record) (out api.Mirror, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		site, err := v.Site()
		if out = svc.describe(m, &site); err == nil {
			out.CustomerKeySnapshot, err = customerKeySnapshot(v, m)
		}
		return err
	})
	return out, err
}

// customerKeySnapshot returns the latest snapshot that keeps displaced SSE-C objects, or "".
func customerKeySnapshot(v *namespace.View, m *record) (string, error) {
	list, err := v.Snapshots(m.Bucket)
	for _, rec := range slices.Backward(list) {
		if strings.HasPrefix(rec.Name, customerKeyPrefix) && !rec.Backup {
			return rec.Name, err
		}
	}
	return "", err
}

func errNoMirror(m *record) error {
	return object.Errorf(object.KindNotFound, "bucket %s has no mirror", m.Name)
}

// List describes all mirrors, by bucket name.
func (svc *Service) List(ctx context.Context) (list []api.Mirror, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		list, err = svc.describeAll(v)
		return err
	})
	return list, err
}

// ListLocal is List by this node's replica of the control group. If that is cut off, the lags grow.
func (svc *Service) ListLocal(ctx context.Context) (list []api.Mirror) {
	svc.readLocally(ctx, func(v *namespace.View) (err error) {
		list, err = svc.describeAll(v)
		return err
	})
	return list
}

// Failing returns how many mirrors were failing at the last change of a record, or up to a minute ago. It
// never waits.
func (svc *Service) Failing() int { return int(svc.failing.Load()) }

// countFailing counts the mirror of all buckets as one, if only that is failing.
func (svc *Service) countFailing(site *namespace.Site, records []record) {
	var failing int64
	for i := range records {
		if svc.describe(&records[i], site).Failing {
			failing++
		}
	}
	if site.Outbound != nil && site.Outbound.Error != "" {
		failing = max(failing, 1)
	}
	svc.failing.Store(failing)
}

func (svc *Service) describeAll(v *namespace.View) (list []api.Mirror, _ error) {
	site, records, err := readAll(v)
	for i := 0; i < len(records) && err == nil; i++ {
		out := svc.describe(&records[i], &site)
		out.CustomerKeySnapshot, err = customerKeySnapshot(v, &records[i])
		list = append(list, out)
	}
	slices.SortFunc(list, func(a, b api.Mirror) int { return cmp.Compare(a.Bucket, b.Bucket) })
	return list, err
}
