package sites

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Demotion is what demoting a site will do.
type Demotion struct {
	operator Operator
	site     api.Site
	// Buckets are to become targets. After Run they are described as that.
	Buckets []api.Mirror
	// Unsent are those whose latest changes may move into a snapshot, because both sites were writable.
	Unsent []string

	// Promoters name who can administer the site while it stands by.
	Promoters []string

	targetPromoted bool
	// stranded are the sources whose targets that promoted site no longer has.
	stranded []string
}

// Sends reports whether the site is a source. Otherwise the demotion undoes a promotion.
func (d *Demotion) Sends() bool { return d.site.Outbound != nil && !d.site.Outbound.Demoted }

// PlanDemotion has a source send its configuration and add its latest buckets, and changes nothing else.
func (o Operator) PlanDemotion(ctx context.Context) (d *Demotion, err error) {
	d = &Demotion{operator: o}
	if d.site, err = o.Site(ctx); err == nil && d.site.Outbound == nil && d.site.Inbound == nil {
		err = errNoSite()
	}
	if err == nil {
		d.Buckets, err = d.remaining(ctx)
	}
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex // guards d
	err = o.each(ctx, d.Buckets, func(m *api.Mirror) error {
		preview, err := o.PreviewMirrorDemotion(ctx, m.Bucket)
		if err == nil && d.Sends() && !d.targetPromoted && !preview.RollsBack {
			err = o.awaitFirstPoint(ctx, m.Bucket)
		}
		mu.Lock()
		defer mu.Unlock()
		if preview.TargetError != "" && (d.targetPromoted || !d.Sends()) {
			d.stranded = append(d.stranded, m.Bucket)
		} else if preview.Unsent {
			d.Unsent = append(d.Unsent, m.Bucket)
		}
		return err
	})
	slices.Sort(d.Unsent)
	d.Buckets = slices.DeleteFunc(d.Buckets, func(m api.Mirror) bool { return slices.Contains(d.stranded, m.Bucket) })
	return d, err
}

// awaitFirstPoint keeps a site writable for as long as a source has a whole copy to send, or cannot send.
func (o Operator) awaitFirstPoint(ctx context.Context, bucket string) error {
	well := time.Now()
	return poll(ctx, func() (bool, error) {
		m, err := o.Mirror(ctx, bucket)
		if m.State != api.MirrorSending || !m.Failing {
			well = time.Now()
		} else if time.Since(well) > failingFor {
			err = object.Errorf(object.KindBusy, "the site cannot be demoted while the mirror of bucket %s fails: %s", bucket, m.LastError)
		}
		return m.State != api.MirrorSending || m.Snapshot != "" && !m.Failing, err
	})
}

// remaining returns the buckets that are not targets yet. It fails if the other site could take over
// without the configuration, or without a bucket.
func (d *Demotion) remaining(ctx context.Context) ([]api.Mirror, error) {
	own := d.site.Outbound
	if d.Sends() {
		out, err := d.operator.Send(ctx, own.Settings)
		if d.targetPromoted = out.TargetPromoted; err == nil && out.Error != "" && !out.TargetPromoted {
			err = object.Errorf(object.KindBusy, "the site cannot be demoted while its mirror fails: %s", out.Error)
		}
		if err != nil {
			return nil, err
		}
	}
	return d.operator.members(ctx, func(m api.Mirror) bool {
		stays := m.State == api.MirrorPromoted && own != nil && own.Settings.Excludes(m.Bucket)
		return m.State != api.MirrorReceiving && !stays && !slices.Contains(d.stranded, m.Bucket)
	})
}

// Run demotes the site, and calls progress as Promotion.Run does.
func (d *Demotion) Run(ctx context.Context, progress func(left int)) error {
	o, next := Operator{d.operator.Client, progress}, d.Buckets
	for d.Buckets = nil; len(next) > 0; { // the configuration and the buckets may change while the rest is sent
		err := o.each(ctx, next, func(m *api.Mirror) error { return d.demote(ctx, m) })
		if d.Buckets = append(d.Buckets, next...); err == nil {
			next, err = d.remaining(ctx)
		}
		if err != nil {
			return err
		}
	}
	var uncovered error
	if d.Sends() || len(d.stranded) > 0 { // first, because the caller may have no access afterwards
		uncovered = d.checkCoverage(ctx)
	}
	if uncovered != nil && !errors.As(uncovered, new(PartialError)) {
		return uncovered
	}
	if err := d.findPromoters(ctx); err != nil {
		return err
	}
	if err := o.ChangeSite(ctx, api.SiteChange{Step: api.SiteDemote}); err != nil || !d.Sends() && len(d.stranded) == 0 {
		return err
	}
	if err := d.checkCoverage(ctx); !object.IsKind(err, object.KindPermission) {
		return err
	}
	return uncovered
}

// findPromoters sets Promoters. All users of a site that has served from its start travel.
func (d *Demotion) findPromoters(ctx context.Context) error {
	here, err := clusterconfig.Read(ctx, d.operator.Client, false)
	if err != nil {
		return err
	}
	d.Promoters = []string{"root"}
	if d.site.Outbound != nil && !d.site.Switched {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(here.Origin.OwnUsers)) {
		if here.Users[name].Grants[api.AllBuckets] == "owner" {
			d.Promoters = append(d.Promoters, "user "+name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(here.Origin.OwnProviders)) {
		if slices.ContainsFunc(here.Providers[name].Rules, func(r clusterconfig.Rule) bool { return r.Grants[api.AllBuckets] == "owner" }) {
			d.Promoters = append(d.Promoters, "the administrators of provider "+name)
		}
	}
	return nil
}

// checkCoverage fails if a bucket is stranded, or was created too late to be demoted.
func (d *Demotion) checkCoverage(ctx context.Context) error {
	own := cmp.Or(d.site.Outbound, new(api.SiteOutbound)).Settings
	mirrors, err := d.operator.Mirrors(ctx)
	if err != nil {
		return err
	}
	covered := map[string]bool{}
	for _, m := range mirrors {
		covered[m.Bucket] = !isWritable(m) || m.State == api.MirrorSending && m.Remote != own.Remote
	}
	buckets, err := d.operator.Buckets(ctx)
	var writable []string
	for _, b := range buckets {
		if name := string(b.Name); !covered[name] && !own.Excludes(name) {
			writable = append(writable, name)
		}
	}
	if len(writable) > 0 {
		return PartialError{fmt.Errorf("the other site does not have these buckets, so they stay writable here: %s", strings.Join(writable, ", "))}
	}
	return err
}

func (d *Demotion) demote(ctx context.Context, m *api.Mirror) (err error) {
	o := d.operator
	if in := d.site.Inbound; in != nil && hasWrittenTerms(*m) { // a promotion has given it the source's settings
		err = cmp.Or(o.impose(ctx, m.Bucket, in.Terms, in.Terms), o.voidACLs(ctx, m.Bucket))
	}
	if err == nil {
		err = o.await(ctx, m, api.MirrorPromoting)
	}
	if err == nil {
		_, err = o.DemoteMirror(ctx, m.Bucket)
	}
	if err == nil {
		err = o.await(ctx, m, api.MirrorDemoting, api.MirrorReverting)
	}
	if err == nil && m.State != api.MirrorReceiving {
		return errOvertaken(m)
	}
	return err
}

func (o Operator) voidACLs(ctx context.Context, bucket string) error {
	root, err := o.Resolve(ctx, bucket, "")
	if err != nil {
		return err
	}
	return o.SetXattr(ctx, root.ID, policy.OwnershipAttribute, bucketsettings.OwnershipXML(policy.OwnerEnforced), false, false)
}
