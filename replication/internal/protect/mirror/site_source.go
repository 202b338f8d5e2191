package mirror

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/bucketname"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the site rounds, in which the control leader gives every bucket a mirror, and sends the
// configuration.

const (
	// offerFor is how long a site round adds mirrors, before the next one looks at the others again.
	offerFor = 10 * time.Second
	// maxNamed bounds the refused buckets, and the own users, that the site's record names.
	maxNamed = 20
)

func siteInterval(o *namespace.Outbound) time.Duration { return min(o.Every, upkeepEvery) }

// siteRound is the state of one round.
type siteRound struct {
	*Service
	site    namespace.Site
	out     *namespace.Outbound // as the round has found it
	records []record
	peer    *peer
	target  *siteResponse // to the confirmation, or nil
	refused map[string]string
}

// runSite runs rounds for one request of an administrator, until ctx ends.
func (svc *Service) runSite(ctx context.Context, requested uint64) {
	var tracked trackedCuts
	svc.Jobs.Work(ctx, jobs.Mirrors, jobs.Task{Every: time.Second, Step: func(ctx context.Context) (time.Duration, error) {
		start := time.Now()
		site, records, err := svc.readAll(ctx)
		out := site.Outbound
		if err != nil || out == nil || out.Requested != requested || out.Demoted {
			return 0, cmp.Or(err, jobs.ErrSkipped)
		}
		r := &siteRound{Service: svc, site: site, out: out, records: records, refused: map[string]string{}}
		failure := r.run(ctx, &tracked)
		if failure == errMore {
			return jobs.Now, jobs.ErrSkipped
		}
		if err := r.finish(ctx, failure); object.IsKind(err, object.KindBusy) {
			return 0, jobs.ErrSkipped
		} else if err != nil {
			return 0, err
		}
		return max(minPause, siteInterval(out)-time.Since(start)), failure
	}})
}

func (r *siteRound) run(ctx context.Context, tracked *trackedCuts) (err error) {
	if err := r.followSettings(ctx); err != nil {
		return err
	}
	if r.peer, err = r.dial(ctx, &record{Remote: r.out.Remote, AllowUnencrypted: r.out.AllowUnencrypted}, retryFor); err != nil {
		return err
	}
	defer r.peer.close()
	if err := r.confirm(ctx, tracked); err != nil {
		return err
	}
	if err := r.followRenames(ctx); err != nil {
		return err
	}
	if r.target.Promoted {
		return errSitePromoted()
	}
	d, err := r.Configuration(ctx)
	if err != nil {
		return err
	}
	unsent := r.sendConfiguration(ctx, d) // the data must not wait for it
	if err = r.offerAll(ctx, d); unsent != nil && err != errMore {
		return errors.Join(fmt.Errorf("the configuration was not sent: %w", unsent), err)
	}
	return err
}

// updateOutbound changes the site's record, unless an administrator has changed the mirror.
func (r *siteRound) updateOutbound(ctx context.Context, change func(*namespace.Outbound)) error {
	return r.updateSite(ctx, txn.Mutation{}, func(put *namespace.PutSite) error {
		out := put.Site.Outbound
		if out == nil || out.Requested != r.out.Requested || out.Demoted {
			return namespace.Superseded().Err()
		}
		change(out)
		return nil
	})
}

// finish stores the round's outcome, if that is news.
func (r *siteRound) finish(ctx context.Context, failure error) error {
	text := errorText(failure)
	if ctx.Err() != nil || r.out.Completed == r.out.Requested && r.out.Error == text && maps.Equal(r.out.Refused, r.refused) {
		return ctx.Err()
	}
	return r.updateOutbound(ctx, func(out *namespace.Outbound) {
		out.Completed, out.Error, out.Refused, out.TargetPromoted = out.Requested, text, r.refused, r.target != nil && r.target.Promoted
	})
}

// sends reports whether a bucket is a source in the mirror of all buckets.
func (r *siteRound) sends(m *record) bool {
	return m.OfSite && m.State == namespace.MirrorSending && m.Remote == r.out.Remote
}

// giveSettings also makes a round due, which tells the target.
func (r *siteRound) giveSettings(m *record) {
	m.Base.At = cmp.Or(m.Base.At, m.Since) // the lag of a first copy goes on
	m.Remote, m.Every, m.Rate, m.AllowUnencrypted, m.Since = r.out.Remote, r.out.Every, r.out.Rate, r.out.AllowUnencrypted, r.now()
	m.History = m.History || r.out.History
}

// followSettings ends the mirrors of the excluded buckets, and updates the others.
func (r *siteRound) followSettings(ctx context.Context) (err error) {
	for i := 0; i < len(r.records) && err == nil; i++ {
		switch m := &r.records[i]; {
		case m.State == namespace.MirrorPromoted && m.Origin != "" && excludes(r.out, m.Name): // it stays here
			err = r.update(ctx, m, whileIn(m, func(m *record) { m.Origin = "" }))
		case !r.sends(m):
		case excludes(r.out, m.Name):
			if err = r.update(ctx, m, whileIn(m, func(m *record) { m.State = 0 })); err == nil {
				detached, cancel := r.Background.Detached() // no later round knows of them
				err = r.deleteSnapshots(detached, m)
				cancel()
			}
		case m.Every != r.out.Every || m.Rate != r.out.Rate || m.AllowUnencrypted != r.out.AllowUnencrypted || r.out.History && !m.History:
			err = r.update(ctx, m, whileIn(m, r.giveSettings))
		}
	}
	return err
}

// followRenames adopts the names that a promotion has given some targets. A demotion needs them, and a
// promoted site takes no offer that could return them.
func (r *siteRound) followRenames(ctx context.Context) (err error) {
	for i := 0; i < len(r.records) && err == nil; i++ {
		m := &r.records[i]
		if name := r.target.Renamed[m.Bucket]; name != m.RemoteBucket && bucketname.Check(name) == nil {
			err = r.update(ctx, m, whileIn(m, func(m *record) { m.RemoteBucket = name }))
		}
	}
	return err
}

// restrict takes out of a configuration the users that the other site must not know: after a switch, this
// site's own. It also notes which buckets will not arrive there.
func (r *siteRound) restrict(d *clusterconfig.Document) {
	if len(r.site.Tenures) == 0 {
		d.Origin.OwnUsers, d.Origin.OwnProviders = nil, nil
	}
	if in := r.site.Inbound; in != nil { // that user stands for the other site
		delete(d.Users, in.User)
		delete(d.Origin.OwnUsers, in.User)
	}
	d.DropOwn()
	d.PrepareToSend()
	d.Origin.Unsent = map[string]bool{}
	for name := range d.Buckets {
		if excludes(r.out, name) {
			d.Origin.Unsent[name] = true
		}
	}
	for _, m := range r.records {
		if m.State != 0 && m.State != namespace.MirrorPromoted && m.Remote != r.out.Remote {
			d.Origin.Unsent[m.Name] = true
		}
	}
}

// sendConfiguration sends the configuration, unless it is the target's latest.
func (r *siteRound) sendConfiguration(ctx context.Context, d *clusterconfig.Document) error {
	r.restrict(d)
	key := cmp.Or(r.out.Key, r.site.Key)
	digest := sha256.Sum256(append(d.JSON(), key...))
	if bytes.Equal(digest[:], r.out.Digest) && bytes.Equal(r.target.Receipt, r.out.Receipt) {
		return nil
	}
	sealed, err := d.Seal(key)
	if err = cmp.Or(err, checkConfiguration(sealed)); err == nil {
		_, err = r.callSite(ctx, r.peer, siteRequest{Configuration: sealed, Generation: d.Origin.Generation})
	}
	if err != nil {
		return err
	}
	receipt := sha256.Sum256(sealed)
	own := slices.Concat(slices.Sorted(maps.Keys(d.Origin.OwnUsers)), slices.Sorted(maps.Keys(d.Origin.OwnProviders)))
	return r.updateOutbound(ctx, func(out *namespace.Outbound) {
		out.Digest, out.Receipt, out.Own = digest[:], receipt[:], own[:min(len(own), maxNamed)]
	})
}

// needsOffer reports whether a bucket is to be sent, and has no target in the mirror of all buckets.
func (r *siteRound) needsOffer(m *record) bool {
	return !excludes(r.out, m.Name) && (m.State == 0 || m.State == namespace.MirrorPromoted ||
		m.State == namespace.MirrorSending && m.Remote == r.out.Remote && (!m.OfSite || r.target.Unconfirmed[m.Bucket]))
}

// offerAll offers the buckets of a configuration that need it, or returns errMore.
func (r *siteRound) offerAll(ctx context.Context, d *clusterconfig.Document) (first error) {
	known := map[object.InodeID]record{}
	for _, m := range r.records {
		known[m.Bucket] = m
	}
	start, count := time.Now(), 0
	for _, name := range slices.Sorted(maps.Keys(d.Buckets)) {
		root := object.InodeID(d.Origin.Roots[name])
		m := known[root]
		if m.Bucket, m.Name = root, name; !r.needsOffer(&m) {
			continue
		}
		err := r.offer(ctx, &m)
		switch {
		case err == nil && time.Since(start) > offerFor:
			return errMore
		case err == nil:
			continue
		case ctx.Err() != nil || object.IsKind(err, object.KindUnavailable) || object.IsKind(err, object.KindTimeout):
			return err
		}
		if deleted, _ := r.Coord.IsGone(ctx, root); deleted {
			continue
		}
		if count++; count <= maxNamed {
			r.refused[name], first = errorText(err), cmp.Or(first, fmt.Errorf("bucket %s is not mirrored: %w", name, err))
		}
	}
	if count > 1 {
		return fmt.Errorf("%w; nor are %d more", first, count-1)
	}
	return first
}

// offer gets a bucket its target, and makes it the source of that.
func (r *siteRound) offer(ctx context.Context, m *record) error {
	if err := cmp.Or(r.reload(ctx, m), r.Coord.ConfirmSettings(ctx)); err != nil || !r.needsOffer(m) {
		return err
	}
	if m.State == namespace.MirrorPromoted && !m.OfSite { // it would lose the point that it has in common with its source
		return object.Errorf(object.KindInvalid, "it was promoted in a mirror of its own: reverse that with \"bucketdb mirror add\", or end it with \"bucketdb mirror rm\"")
	}
	encrypted, err := r.peer.mustEncrypt(r.Cluster.Encrypts(m.Bucket))
	if err != nil {
		return err
	}
	points := pointsOf(m)
	target, err := r.callSite(ctx, r.peer, siteRequest{Offer: &offer{m.Bucket, m.Name, points, r.out.Every, encrypted}})
	if err == nil {
		err = bucketname.Check(target.Name)
	}
	if err != nil {
		return err
	}
	offered := append(points, m.Base.ID)
	return r.update(ctx, m, whileIn(m, func(m *record) {
		if !slices.Contains(offered, target.Base) && !slices.Contains(pointsOf(m), target.Base) { // the next point replaces whatever the target has
			m.Base, m.Next, m.Abandoned = namespace.MirrorPoint{ID: target.Base, At: r.now() - int64(target.Age)}, nil, namespace.MirrorPoint{}
		}
		r.giveSettings(m)
		m.State, m.RemoteBucket, m.Failing = namespace.MirrorSending, target.Name, false
		m.OfSite, m.Origin, m.AtSource = true, "", namespace.MirrorAtSource{}
	}))
}

// pointsOf returns the points from which a source can continue.
func pointsOf(m *record) []object.TxID {
	return slices.DeleteFunc([]object.TxID{m.Base.ID, m.Abandoned.ID, nextOf(m)}, object.TxID.IsZero)
}
