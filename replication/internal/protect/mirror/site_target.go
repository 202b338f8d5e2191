package mirror

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/bucketname"
	"github.com/skshohagmiah/bucketdb/internal/keep"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/buckets"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file answers a source's messages about all buckets. It trusts nothing in them.

// keptConfigurations goes by the target's clock, so a flood displaces only the latest.
var keptConfigurations = keep.Policy{Last: 8, Hourly: 12, Daily: 14, Weekly: 12}

// IsAccepted reports whether a user is that of the accepted site, and a bucket, unless it is "", has come
// from there.
func (svc *Service) IsAccepted(ctx context.Context, user, bucket string) (bool, error) {
	s, err := svc.site(ctx)
	if accepted := s.Inbound != nil && s.Inbound.User == user; !accepted || bucket == "" {
		return accepted, err
	}
	m, err := svc.open(ctx, bucket)
	if object.IsKind(err, object.KindBucketNotFound) {
		return false, nil
	}
	return err == nil && m.Origin != "", err
}

func errNotAccepted() error {
	return object.Errorf(object.KindPermission, "the target accepts no site: run \"bucketdb mirror accept\" there")
}

// intake answers one message.
type intake struct {
	*Service
	terms   *namespace.Inbound
	records []record
	cluster control.ClusterID // the source's
	served  bool              // this site has been the active one
	sends   bool              // this site's own mirror of all buckets has not been demoted
	resp    siteResponse
}

// ReceiveSite answers a message from the accepted site.
func (svc *Service) ReceiveSite(ctx context.Context, message []byte) ([]byte, error) {
	req, err := decode[siteRequest](svc.codec, message)
	if err == nil {
		err = checkVersion(req.Version)
	}
	if err != nil {
		return nil, err
	}
	site, records, err := svc.readAll(ctx)
	if err != nil || site.Inbound == nil {
		return nil, cmp.Or(err, errNotAccepted())
	}
	in := &intake{svc, site.Inbound, records, req.Cluster, len(site.Tenures) > 0, site.Outbound != nil && !site.Outbound.Demoted,
		siteResponse{Promoted: site.Inbound.Promoted, History: true}}
	if n := len(site.Configurations); n > 0 {
		in.resp.Receipt = site.Configurations[n-1].SHA256
	}
	switch {
	case req.Cluster == svc.clusterID():
		err = object.Errorf(object.KindInvalid, "a cluster cannot be its own target")
	case in.terms.Cluster != control.ClusterID{} && in.terms.Cluster != req.Cluster:
		err = object.Errorf(object.KindExists, "the target stands by for another cluster. If that is lost, promote the target. "+
			"If this one is to replace it, as after a recovery, run \"bucketdb mirror accept\" there again")
	case req.Confirm != nil && !req.Confirm.Complete:
		err = errTooOld("source")
	case req.Confirm != nil:
		err = in.confirm(ctx, req.Confirm)
	case len(req.Configuration) > 0:
		err = in.keepConfiguration(ctx, req.Configuration, req.Generation)
	case req.Offer != nil:
		err = in.takeOffer(ctx, req.Offer)
	}
	if err != nil {
		return nil, err
	}
	return encode(svc.codec, &in.resp)
}

// confirm records in one entry which targets are as their sources are.
func (in *intake) confirm(ctx context.Context, req *confirmRequest) error {
	// The configuration follows this message, and its removals must not wait. The next one tries again.
	in.Background.LogFailure("renaming a bucket that the other site has deleted", in.retireDeleted(ctx, req))
	targets, confirmed := map[string]*record{}, namespace.Confirmations{}
	for i, m := range in.records {
		if m.Origin != "" {
			targets[m.Origin] = &in.records[i]
			confirmed[m.Base.SnapshotID] = namespace.Confirmation{At: in.terms.Confirmed[m.Base.SnapshotID].At, Gone: true}
		}
	}
	in.resp.Unconfirmed, in.resp.Renamed = map[object.InodeID]bool{}, map[object.InodeID]string{}
	for bucket, base := range req.Bases {
		m := targets[originOf(in.cluster, bucket)]
		if m == nil {
			in.resp.Unconfirmed[bucket] = true
			continue
		}
		if m.Target.Renamed && !m.Target.Deleted {
			in.resp.Renamed[bucket] = m.Name
		}
		at := confirmed[m.Base.SnapshotID].At
		switch {
		case in.needsOffer(m):
			in.resp.Unconfirmed[bucket] = true
		case base.IsZero():
		case m.State != namespace.MirrorReceiving || m.Base.ID != base || m.Failing || m.SourceDemoted || m.Source == "":
			in.resp.Unconfirmed[bucket] = false
		default:
			at = in.now() - int64(max(0, req.Age))
		}
		confirmed[m.Base.SnapshotID] = namespace.Confirmation{At: at}
	}
	if maps.Equal(confirmed, in.terms.Confirmed) && in.terms.Cluster == in.cluster {
		return nil
	}
	return in.updateSite(ctx, txn.Mutation{}, func(put *namespace.PutSite) error {
		if put.Site.Inbound == nil {
			return errNotAccepted()
		}
		put.Site.Inbound.Confirmed, put.Site.Inbound.Cluster = confirmed, in.cluster
		return nil
	})
}

// needsOffer reports whether a target lacks something that only an offer gives it.
func (in *intake) needsOffer(m *record) bool {
	return isTarget(m) && !in.terms.Promoted && (m.Target.Deleted || m.Target.Renamed || m.Target.SourceName == "")
}

// keepConfiguration stores a configuration, which this cluster cannot read, and expires earlier ones.
func (in *intake) keepConfiguration(ctx context.Context, sealed []byte, generation uint64) error {
	sum := sha256.Sum256(sealed)
	if err := checkConfiguration(sealed); err != nil || bytes.Equal(sum[:], in.resp.Receipt) {
		return err
	}
	return in.updateSite(ctx, txn.Mutation{}, func(put *namespace.PutSite) error {
		s := &put.Site
		if s.Inbound == nil || s.Inbound.Promoted {
			return errSitePromoted()
		}
		if generation < s.Inbound.Generation {
			return object.Errorf(object.KindExists, "the target has a later one of this cluster, which may have been restored from an old image: "+
				"promote the target, or run \"bucketdb mirror accept\" there again to take this one")
		}
		s.Inbound.Generation = generation
		latest := namespace.SiteConfiguration{ID: 1, Received: in.now(), Size: len(sealed), SHA256: sum[:]}
		if n := len(s.Configurations); n > 0 {
			latest.ID = s.Configurations[n-1].ID + 1
		}
		s.Configurations, put.Sealed = unexpired(append(s.Configurations, latest)), sealed
		return nil
	})
}

func checkConfiguration(sealed []byte) error {
	if len(sealed) > maxConfiguration {
		return object.Errorf(object.KindTooLarge, "the sealed configuration has %d bytes, and a mirror carries up to %d", len(sealed), maxConfiguration)
	}
	return nil
}

// unexpired returns the configurations to keep. With each it keeps the first of that hour, which nothing
// that is sent later can displace.
func unexpired(all []namespace.SiteConfiguration) (kept []namespace.SiteConfiguration) {
	times := make([]time.Time, len(all))
	for i, c := range all {
		times[i] = time.Unix(0, c.Received).Truncate(time.Hour)
	}
	reasons, hours := keptConfigurations.Reasons(times), map[time.Time]bool{}
	for i, hour := range times {
		hours[hour] = hours[hour] || len(reasons[i]) > 0
	}
	for i, c := range all {
		if len(reasons[i]) > 0 || hours[times[i]] && (i == 0 || !times[i-1].Equal(times[i])) {
			kept = append(kept, c)
		}
	}
	return kept
}

// takeOffer finds or creates a bucket's target, and gives it the terms. Only its last step lets the
// source send there.
func (in *intake) takeOffer(ctx context.Context, o *offer) error {
	if in.terms.Promoted {
		return errSitePromoted()
	}
	if err := bucketname.Check(o.Name); err != nil {
		return err
	}
	source := identityOf(in.cluster, o.Bucket)
	m, err := in.findTarget(ctx, source, o)
	if err == nil {
		err = in.admitOffer(ctx, m, o.Name)
	}
	if m == nil && err == nil {
		m, err = in.createTarget(ctx, source, o)
	} else if err == nil && isTarget(m) && m.OfSite {
		err = in.giveName(ctx, m, o.Name)
	}
	if err == nil {
		err = in.prepareEncryption(ctx, m, o.Encrypted)
	}
	if err == nil && (m.State == 0 || m.State == namespace.MirrorAttaching) {
		err = in.attach(ctx, m, source, &attachRequest{Every: o.Every, Encrypted: o.Encrypted})
	} else if err == nil {
		err = in.checkTargetSettings(ctx, m, o.Encrypted)
	}
	var terms namespace.SiteTarget
	var written bool
	if err == nil {
		terms, written, err = in.prepareTerms(ctx, m, o.Name)
	}
	if err != nil {
		return err
	}
	err = in.update(ctx, m, func(m *record) error {
		if !isTarget(m) {
			return errWritable(m)
		}
		follow(m, source)
		m.Target = terms
		m.OfSite, m.Origin, m.Every, m.SourceDemoted, m.AllowUnencrypted = true, originOf(in.cluster, o.Bucket), o.Every, false, !o.Encrypted
		in.resp.Name, in.resp.Base, in.resp.Age = m.Name, m.Base.ID, in.since(max(cmp.Or(m.Base.At, m.Since), in.terms.Confirmed[m.Base.SnapshotID].At))
		return nil
	})
	if err != nil || !written {
		return err
	}
	return in.eraseTerms(ctx, m)
}

func errWritable(m *record) error {
	which := "'*'"
	if m.State == namespace.MirrorPromoted {
		which = m.Name
	}
	return object.Errorf(object.KindExists, "bucket %s is writable at the target: \"bucketdb mirror demote %s\" there makes it a target, "+
		"and moves the changes that it has not sent into a snapshot", m.Name, which)
}

// findTarget returns the bucket that follows a source or has a point in common with it, or nil.
func (in *intake) findTarget(ctx context.Context, source string, o *offer) (*record, error) {
	origin := originOf(in.cluster, o.Bucket)
	isOffered := func(p namespace.MirrorPoint) bool { return !p.ID.IsZero() && slices.Contains(o.Points, p.ID) }
	i := slices.IndexFunc(in.records, func(m record) bool {
		return m.Origin == origin || m.Source == source || slices.ContainsFunc(m.Points(), isOffered)
	})
	if i < 0 {
		return nil, nil
	}
	m := &in.records[i]
	switch allowed, err := in.mayFollow(ctx, m); {
	case err != nil:
		return nil, err
	case !allowed:
		return nil, object.Errorf(object.KindPermission, "its target is not a part of the mirror of all buckets: give user %s the mirror role in it", in.terms.User)
	case !isTarget(m):
		return nil, errWritable(m)
	case m.OfSite && m.Remote != "" && in.sends:
		return nil, object.Errorf(object.KindBusy, "the target's site has not been demoted as a whole: run \"bucketdb mirror demote '*'\" there")
	case len(o.Points) == 0 && !m.Base.ID.IsZero():
		return m, in.keepReplaced(ctx, m)
	case len(o.Points) > 0 && !m.Base.ID.IsZero() && !isOffered(m.Base):
		return nil, object.Errorf(object.KindConflict, "its target %s has a state that the source never sent: \"bucketdb mirror rm %[1]s\" there keeps that, and starts a new copy", m.Name)
	}
	return m, nil
}

// keepReplaced gives a user's name to a base that its source is about to replace as a whole. That source
// may be an old image of the real one.
func (in *intake) keepReplaced(ctx context.Context, m *record) error {
	const prefix, most = "replaced-", 3
	list, err := in.Snapshots.List(ctx, m.Name)
	list = slices.DeleteFunc(list, func(s types.Snapshot) bool { return !strings.HasPrefix(s.Name, prefix) })
	switch {
	case err != nil, slices.ContainsFunc(list, func(s types.Snapshot) bool { return s.ID == m.Base.SnapshotID }):
	case len(list) >= most:
		err = object.Errorf(object.KindQuota, "its target %s keeps %d states that a new copy has replaced: delete the snapshot %s there", m.Name, most, list[0].Name)
	default:
		_, err = in.Snapshots.CreateForMirror(ctx, m, prefix)
	}
	return err
}

// mayFollow reports whether the accepted user may make a bucket with a mirror one of its targets.
func (in *intake) mayFollow(ctx context.Context, m *record) (bool, error) {
	b, err := in.Paths.Bucket(ctx, m.Name)
	if err != nil || m.OfSite || b.Creator == in.terms.User {
		return true, err
	}
	users, err := in.users(ctx)
	if err != nil {
		return false, err
	}
	u := users.ByName[in.terms.User]
	return u != nil && u.MayMirror(m.Bucket), nil
}

// admitOffer takes a name from the target that is in the way, and fails unless the site may have one more
// live bucket. m is the offered bucket's target, or nil.
func (in *intake) admitOffer(ctx context.Context, m *record, name string) error {
	if err := in.freeName(ctx, in.records, m, name); err != nil {
		return err
	}
	switch {
	case m != nil && !m.Target.Deleted:
		return nil
	case count(in.records, func(m *record) bool { return m.Origin != "" && !m.Target.Deleted }) >= in.terms.Buckets:
		return in.errNoSlot()
	case m != nil: // it counts in the budget already
		return nil
	}
	b := budgetOf(in.terms, in.records)
	return b.check(b.minimum)
}

func (in *intake) errNoSlot() error {
	return object.Errorf(object.KindQuota, "the target accepts %d buckets: exclude one and delete it there, or raise the number with \"bucketdb mirror accept\"", in.terms.Buckets)
}

func count(records []record, matches func(*record) bool) (n int64) {
	for i := range records {
		if matches(&records[i]) {
			n++
		}
	}
	return n
}

// createTarget returns an empty bucket with the source's name or, if that is taken, with a number after it.
func (in *intake) createTarget(ctx context.Context, source string, o *offer) (*record, error) {
	options := types.BucketOptions{Scheme: in.terms.Scheme, HasScheme: true, Allowance: types.Allowance{Creator: in.terms.User, Buckets: in.terms.Buckets}}
	options.Allowance.Buckets += count(in.records, func(m *record) bool { return m.Target.Deleted })
	for n := 1; ; n++ {
		name := numbered(o.Name, n)
		switch _, err := in.Buckets.MakeBucket(ctx, txn.Mutation{}, name, options); {
		case errors.Is(err, buckets.ErrLimit):
			return nil, in.errNoSlot()
		case err != nil && !object.IsKind(err, object.KindBucketExists):
			return nil, err
		}
		if m, err := in.unusedTarget(ctx, source, name); m != nil || err != nil {
			return m, err
		}
	}
}

// unusedTarget returns the record of a bucket that an offer has created and nothing has used, or nil.
func (in *intake) unusedTarget(ctx context.Context, source, name string) (*record, error) {
	b, err := in.Paths.Bucket(ctx, name)
	if err != nil || b.Creator != in.terms.User || b.Owner != "" {
		return nil, err
	}
	m := &record{Bucket: b.Root, Name: name}
	if err := in.reload(ctx, m); err != nil || m.Source == source {
		return m, err
	} else if m.State != 0 {
		return nil, nil
	}
	if list, err := in.Snapshots.List(ctx, name); err != nil || len(list) > 0 {
		return nil, err
	}
	if empty, err := in.Buckets.IsEmpty(ctx, name, b.Root); !empty {
		return nil, err
	}
	return m, nil
}

// prepareEncryption turns the encryption of a site's target on if its source needs that.
func (svc *Service) prepareEncryption(ctx context.Context, m *record, needed bool) error {
	if !needed || svc.Cluster.Encrypts(m.Bucket) {
		return nil
	}
	err := svc.Buckets.SetEncryption(ctx, txn.Mutation{}, m.Name, true)
	if object.IsKind(err, object.KindNotSupported) {
		return object.Errorf(object.KindInvalid, "the source is encrypted, but the target's nodes have no encryption keys: give them some, or pass --allow-unencrypted")
	}
	return err
}
