package mirror

import (
	"cmp"
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/bucketname"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These operations only store a state, whose work a leader then does. Each may be repeated.

// The bounds of a mirror's settings.
const (
	minEvery, maxEvery = time.Second, 366 * 24 * time.Hour
	minRate            = 16 << 10
)

// Add makes a bucket the source of a mirror, or changes the settings of the one that it has.
func (svc *Service) Add(ctx context.Context, bucket string, s api.MirrorSettings) (api.Mirror, error) {
	m, err := svc.open(ctx, bucket)
	if err == nil {
		err = cmp.Or(checkPace(s.EverySeconds, s.Rate), bucketname.Check(s.RemoteBucket))
	}
	if err == nil {
		err = mayAdd(m, s)
	}
	if err == nil {
		err = checkHistory(s.History, s.NoHistory, sendsHistory(m))
	}
	if err != nil {
		return api.Mirror{}, err
	}
	set := func(m *record) {
		m.History = s.History || sendsHistory(m) || m.State == 0 && !s.NoHistory
		m.Remote, m.RemoteBucket, m.Rate, m.AllowUnencrypted = s.Remote, s.RemoteBucket, s.Rate, s.AllowUnencrypted
		m.OfSite, m.Origin, m.AtSource, m.Target = false, "", namespace.MirrorAtSource{}, namespace.SiteTarget{}
		m.Every = time.Duration(s.EverySeconds * float64(time.Second))
	}
	planned := *m
	if set(&planned); m.State != namespace.MirrorSending {
		err = svc.attachTarget(ctx, &planned)
	}
	if err == nil {
		err = svc.update(ctx, m, func(m *record) error {
			err := mayAdd(m, s)
			if s.History && m.State == namespace.MirrorSending && !sendsHistory(m) {
				m.Since = svc.now() // a round is due
			}
			if set(m); m.State != namespace.MirrorSending {
				m.State, m.Since, m.Failing = namespace.MirrorSending, svc.now(), false
			}
			return err
		})
	}
	return svc.describe(m, new(namespace.Site)), err
}

// checkHistory refuses to turn history off for a mirror that has it.
func checkHistory(on, off, has bool) error {
	if off && (on || has) {
		return object.Errorf(object.KindInvalid, "a mirror that carries history cannot do without it: remove the mirror, and add a new one")
	}
	return nil
}

// mostRetentionDays keeps the end of a retention within what a lock can store.
const mostRetentionDays = 200 * 365

func checkMaxRetention(days int32) error {
	if days < 0 || days > mostRetentionDays {
		return object.Errorf(object.KindInvalid, "a target bounds retention to between 1 and %d days, or with 0 to its default", mostRetentionDays)
	}
	return nil
}

// Limit sets for how many days ahead a source may lock versions in a bucket, while that is its target.
func (svc *Service) Limit(ctx context.Context, bucket string, l api.MirrorLimits) (api.Mirror, error) {
	m, err := svc.open(ctx, bucket)
	if err = cmp.Or(err, checkMaxRetention(l.MaxRetentionDays)); err != nil {
		return api.Mirror{}, err
	}
	err = svc.update(ctx, m, func(m *record) error {
		if m.MaxRetentionDays = l.MaxRetentionDays; m.State == 0 {
			return errNoMirror(m)
		}
		return nil
	})
	if err != nil {
		return api.Mirror{}, err
	}
	return svc.describeNow(ctx, m)
}

func checkPace(everySeconds float64, rate int64) error {
	switch {
	case !(everySeconds >= minEvery.Seconds() && everySeconds <= maxEvery.Seconds()):
		return object.Errorf(object.KindInvalid, "a mirror's interval is from one second to one year")
	case rate != 0 && rate < minRate:
		return object.Errorf(object.KindInvalid, "a mirror's rate is at least %d bytes per second, or 0 for no limit", minRate)
	}
	return nil
}

func mayAdd(m *record, s api.MirrorSettings) error {
	switch {
	case m.State == namespace.MirrorSending && m.OfSite:
		return errOfSite(m)
	case m.State == namespace.MirrorSending && (m.Remote != s.Remote || m.RemoteBucket != s.RemoteBucket):
		return object.Errorf(object.KindExists, "bucket %s is mirrored to %s/%s already: \"bucketdb mirror rm\" ends that", m.Name, m.Remote, m.RemoteBucket)
	case m.State.ReadOnly():
		return object.Errorf(object.KindReadOnly, "bucket %s is the read-only side of a mirror: promote it first, with \"bucketdb mirror promote\"", m.Name)
	}
	return nil
}

func errOfSite(m *record) error {
	return object.Errorf(object.KindInvalid, "bucket %s is a part of the mirror of all buckets: an administrator takes it out with \"bucketdb mirror add '*' %s --exclude %[1]s\"", m.Name, m.Remote)
}

// attachTarget makes the remote bucket the target of m.
func (svc *Service) attachTarget(ctx context.Context, m *record) error {
	if err := svc.Coord.ConfirmSettings(ctx); err != nil {
		return err
	}
	p, err := svc.dial(ctx, m, probeFor)
	if err != nil {
		return err
	}
	defer p.close()
	attach := &attachRequest{Base: m.Base.ID, Every: m.Every}
	if attach.Encrypted, err = p.mustEncrypt(svc.Cluster.Encrypts(m.Bucket)); err != nil {
		return err
	}
	if _, err := p.call(ctx, request{Attach: attach}); err != nil {
		return refusedBy(m.Remote, err)
	}
	return nil
}

// change applies a change to the record of a bucket that has a mirror.
func (svc *Service) change(ctx context.Context, bucket string, change func(*record) error) (*record, error) {
	m, err := svc.open(ctx, bucket)
	if err != nil {
		return nil, err
	}
	return m, svc.update(ctx, m, func(m *record) error {
		if m.State == 0 {
			return errNoMirror(m)
		}
		m.Failing = false // a caller that waits for the new state must see only its failures
		return change(m)
	})
}

// Promote begins to make a target writable, at its last complete point. It also calls off a demotion, after
// which the bucket sends again, unless the mirror has been reversed.
func (svc *Service) Promote(ctx context.Context, bucket string) (api.Mirror, error) {
	if err := svc.closeIfOutdated(ctx, bucket); err != nil {
		return api.Mirror{}, err
	}
	m, err := svc.change(ctx, bucket, func(m *record) error {
		switch {
		case m.State == namespace.MirrorSending:
			return object.Errorf(object.KindInvalid, "bucket %s is the source of its mirror, and is writable: promote the target, at its own site", m.Name)
		case m.State == namespace.MirrorDemoting && m.Remote != "":
			m.State, m.Then = namespace.MirrorOpening, namespace.MirrorSending
		case m.State == namespace.MirrorDemoting:
			m.State, m.Then = namespace.MirrorOpening, namespace.MirrorPromoted
		case m.State == namespace.MirrorPromoting, m.State == namespace.MirrorOpening, m.State == namespace.MirrorPromoted:
		case m.Base.ID.IsZero():
			return object.Errorf(object.KindInvalid,
				"bucket %s has not received a complete point: \"bucketdb mirror rm\" makes it writable, with the part that has arrived", m.Name)
		case m.Remote != "" && m.Source == "":
			m.State, m.Then = namespace.MirrorPromoting, namespace.MirrorSending
		default:
			m.State, m.Then = namespace.MirrorPromoting, namespace.MirrorPromoted
		}
		return nil
	})
	if err != nil {
		return api.Mirror{}, err
	}
	return svc.describeNow(ctx, m)
}

// Demote begins to make a source, or a promoted bucket, a target.
func (svc *Service) Demote(ctx context.Context, bucket string) (api.Mirror, error) {
	m, err := svc.change(ctx, bucket, func(m *record) error {
		if err := svc.mayDemote(ctx, m); err != nil {
			return err
		}
		switch m.State {
		case namespace.MirrorSending, namespace.MirrorPromoted:
			m.State, m.Saved = namespace.MirrorDemoting, ""
		case namespace.MirrorPromoting, namespace.MirrorOpening:
			return object.Errorf(object.KindBusy, "bucket %s is being promoted: wait until that has ended", m.Name)
		}
		return nil
	})
	if err != nil {
		return api.Mirror{}, err
	}
	return svc.describeNow(ctx, m)
}

// Remove ends a bucket's part in a mirror, and deletes the mirror's snapshots. A read-only bucket keeps
// its record until it is writable. The other side stays as it is.
func (svc *Service) Remove(ctx context.Context, bucket string) error {
	site, err := svc.site(ctx)
	if err = cmp.Or(err, svc.closeIfOutdated(ctx, bucket)); err != nil {
		return err
	}
	m, err := svc.change(ctx, bucket, func(m *record) error {
		switch m.Then = 0; {
		case m.OfSite && m.State == namespace.MirrorSending && site.Outbound != nil && !site.Outbound.Demoted:
			return errOfSite(m)
		case !m.State.ReadOnly():
			m.State = 0
		case m.State.ShowsBase() && (!m.Base.ID.IsZero() || m.Next != nil && m.Next.History):
			m.State = namespace.MirrorPromoting
		default:
			m.State = namespace.MirrorOpening
		}
		return nil
	})
	if err != nil || m.State != 0 {
		return err
	}
	return svc.deleteSnapshots(ctx, m)
}

// deleteSnapshots deletes the snapshots of a mirror that has ended.
func (svc *Service) deleteSnapshots(ctx context.Context, m *record) error {
	return svc.Snapshots.PruneMirrored(ctx, &record{Bucket: m.Bucket}, 0, 0)
}
