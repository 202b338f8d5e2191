package sites

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// everything is in api.SitePromotion.Pending until all changes have been tried.
const everything = "*"

// PromoteOptions say which configuration a promotion applies.
type PromoteOptions struct {
	Key *clusterconfig.Key
	// Configuration is its ID, or 0 for the latest.
	Configuration   uint64
	NoConfiguration bool
	Prune           bool // as in clusterconfig.Takeover
}

// Promotion is what promoting a site will do.
type Promotion struct {
	operator Operator
	// Buckets are to become writable. Unfinished have no complete point, and stay targets.
	Buckets    []api.Mirror
	Unfinished []string
	// AtSource counts what stays at the other site.
	AtSource api.MirrorAtSource
	// Configuration is zero if none is applied.
	Configuration api.SiteConfiguration
	// Resumed means that it has been applied, and that the plan has only what was left then.
	Resumed bool
	Plan    *clusterconfig.Plan
	// Resumes is this site's own mirror, if the switch is a planned one, or is being called off.
	Resumes *api.SiteMirror

	arrived map[string]api.Mirror // by origin
	state   api.SitePromotion
	step    api.SiteStep
}

// PlanPromotion changes nothing.
func (o Operator) PlanPromotion(ctx context.Context, options PromoteOptions) (*Promotion, error) {
	site, err := o.Site(ctx)
	if err != nil {
		return nil, err
	}
	all, err := o.members(ctx, func(api.Mirror) bool { return true })
	if err != nil {
		return nil, err
	}
	p := &Promotion{operator: o, Plan: new(clusterconfig.Plan), arrived: map[string]api.Mirror{}}
	for _, m := range all {
		p.add(m)
	}
	if site.Inbound != nil {
		p.state = site.Inbound.Promotion
	}
	p.state.Planned = p.state.Planned || slices.ContainsFunc(all, func(m api.Mirror) bool { return m.SourceDemoted && !m.SourceGone })
	demoted := site.Outbound != nil && (site.Outbound.Demoted || site.StandsBy)
	if demoted && (len(p.arrived) == 0 || p.state.Planned && !options.NoConfiguration) {
		p.Resumes = &site.Outbound.Settings
	}
	if demoted || site.Outbound == nil || len(p.arrived) > 0 { // otherwise it has not stopped being the active site
		p.step = api.SitePromote
	}
	switch {
	case site.Inbound == nil && site.Outbound == nil:
		return nil, errNoSite()
	case site.Outbound != nil && len(p.arrived) == 0: // any configuration is from before this site took over
		if !demoted && len(p.Buckets) == 0 && (site.Inbound == nil || !site.Inbound.Promoted) {
			return nil, object.Errorf(object.KindInvalid, "this site is the source of its mirror, and is writable: promote the target, at its own site")
		} else if options.Configuration == 0 {
			p.reportPending()
			return p, nil
		}
		return nil, object.Errorf(object.KindInvalid, "no bucket here follows the other site any more: "+
			"print the configuration with \"bucketdb mirror configurations\", and use \"bucketdb cluster apply\"")
	case site.Inbound == nil || options.NoConfiguration:
		if p.state.Applied == 0 {
			p.state.Pending = []string{"the configuration"}
			p.Plan.Notes = []string{"without the configuration, the buckets keep this site's quotas, roles and lifecycle rules, and their ACLs admit nobody"}
		}
		return p, nil
	}
	return p, p.planConfiguration(ctx, site, options)
}

// reportPending names what an earlier promotion has left, and can no longer do.
func (p *Promotion) reportPending() {
	for _, subject := range p.state.Pending {
		p.Plan.Obstacles = append(p.Plan.Obstacles, clusterconfig.Obstacle{Subject: subject,
			Reason: "it was not applied before this site began to send: use 'bucketdb mirror configurations' and 'bucketdb cluster apply'"})
	}
}

func (p *Promotion) add(m api.Mirror) {
	if m.Origin != "" && m.Snapshot == "" {
		p.Unfinished = append(p.Unfinished, m.Bucket)
		return
	}
	if !isWritable(m) {
		p.Buckets = append(p.Buckets, m)
	}
	if m.Origin != "" {
		p.arrived[m.Origin] = m
		p.AtSource.NoncurrentVersions += m.AtSource.NoncurrentVersions
		p.AtSource.CustomerKeyObjects += m.AtSource.CustomerKeyObjects
		p.AtSource.RetainedObjects += m.AtSource.RetainedObjects
	}
}

// OpenConfiguration returns a configuration that the other site has sent.
func (o Operator) OpenConfiguration(ctx context.Context, id uint64, key *clusterconfig.Key) (*clusterconfig.Document, error) {
	sealed, err := o.ReceivedConfiguration(ctx, id)
	if err != nil {
		return nil, err
	}
	return clusterconfig.Open(sealed, key)
}

// ArrivedBuckets returns the names here of those of a configuration's buckets that are targets, or were until
// their promotion.
func (o Operator) ArrivedBuckets(ctx context.Context, d *clusterconfig.Document) (map[string]string, error) {
	sources, arrived := map[string]string{}, map[string]string{}
	for name := range d.Buckets {
		sources[d.Identity(name)] = name
	}
	list, err := o.members(ctx, func(m api.Mirror) bool { return sources[m.Origin] != "" })
	for _, m := range list {
		arrived[sources[m.Origin]] = m.Bucket
	}
	return arrived, err
}

// planConfiguration does not undo what was changed here after a configuration had been applied, unless
// another is named, or the same with Prune.
func (p *Promotion) planConfiguration(ctx context.Context, site api.Site, o PromoteOptions) error {
	t := clusterconfig.Takeover{Arrived: map[string]string{}, Foreign: map[string]bool{}, Prune: o.Prune, Ignored: site.Inbound.Terms.User}
	named := o.Configuration != 0 || p.state.Applied != 0
	switch n := len(site.Configurations); {
	case o.Configuration != 0 && (o.Configuration != p.state.Applied || o.Prune):
	case slices.Contains(p.state.Pending, everything):
		o.Configuration = p.state.Applied
	case p.state.Applied != 0:
		applied := fmt.Sprintf("configuration %d has been applied, and --configuration %[1]d --prune applies it again", p.state.Applied)
		if o.Configuration, p.Resumed = p.state.Applied, true; o.Prune {
			return object.Errorf(object.KindInvalid, "%s", applied)
		} else if len(p.state.Pending) == 0 {
			p.Plan.Notes = []string{applied}
			return nil
		}
	case n == 0:
		return object.Errorf(object.KindNotFound, "no configuration has arrived: --no-configuration promotes only the buckets")
	default:
		o.Configuration = site.Configurations[n-1].ID
	}
	var err error
	if t.From, err = p.operator.OpenConfiguration(ctx, o.Configuration, o.Key); object.IsKind(err, object.KindInvalid) || object.IsKind(err, object.KindVersion) {
		return fmt.Errorf("%w; --configuration chooses another than number %d, and --no-configuration promotes only the buckets", err, o.Configuration)
	} else if err != nil {
		return err
	}
	p.Configuration.ID = o.Configuration
	for _, c := range site.Configurations {
		if c.ID == o.Configuration {
			p.Configuration = c
		}
	}
	here, err := clusterconfig.Inspect(ctx, p.operator.Client)
	if err != nil {
		return err
	}
	if p.takeOver(here, t); !named && len(t.Arrived) == 0 && len(p.arrived) > 0 {
		return object.Errorf(object.KindConflict, "configuration %d has none of the buckets that have arrived: choose one with --configuration", o.Configuration)
	}
	return nil
}

func (p *Promotion) takeOver(here clusterconfig.Cluster, t clusterconfig.Takeover) {
	unlisted := maps.Clone(p.arrived)
	for _, m := range unlisted {
		t.Foreign[m.Bucket] = true
	}
	for _, name := range p.Unfinished {
		t.Foreign[name] = true
	}
	var missing []string
	for _, name := range slices.Sorted(maps.Keys(t.From.Buckets)) {
		m, found := unlisted[t.From.Identity(name)]
		if delete(unlisted, m.Origin); found {
			t.Arrived[name] = m.Bucket
		} else if !t.From.Origin.Unsent[name] && !slices.Contains(p.Unfinished, name) {
			missing = append(missing, name)
		}
	}
	p.Plan = here.TakeOver(t)
	for _, name := range missing {
		p.Plan.Obstacles = append(p.Plan.Obstacles, clusterconfig.Obstacle{Subject: clusterconfig.BucketSubject(name), Reason: "no complete copy of it has arrived, so it gets no settings and no roles"})
	}
	if p.Resumed {
		p.Plan.Narrow(p.state.Pending)
		return
	}
	for _, origin := range slices.Sorted(maps.Keys(unlisted)) {
		m := unlisted[origin]
		p.Plan.Notes = append(p.Plan.Notes, fmt.Sprintf("bucket %s is not in this configuration, so it keeps its settings and roles", m.Bucket))
	}
}

// Run promotes the site. No bucket or change that fails holds up the others. It calls progress, if set,
// with the number of buckets that are left.
func (p *Promotion) Run(ctx context.Context, progress func(left int)) error {
	o := Operator{p.operator.Client, progress}
	if p.Configuration.ID != 0 && !p.Resumed { // a run that resumes this one must take the same, and all of it
		p.state.Applied, p.state.Pending = p.Configuration.ID, []string{everything}
	}
	if err := o.ChangeSite(ctx, api.SiteChange{Step: p.step, Promotion: &p.state}); err != nil {
		return err
	}
	promoting := o.each(ctx, p.Buckets, func(m *api.Mirror) error {
		if err := p.Plan.ApplyLifecycle(ctx, o.Client, m.Bucket); err != nil {
			return err
		}
		_, err := o.PromoteMirror(ctx, m.Bucket)
		if err == nil || object.IsKind(err, object.KindInvalid) { // a repetition finds a source that sends again
			err = o.await(ctx, m, api.MirrorPromoting)
		}
		if err == nil && !isWritable(*m) {
			return errOvertaken(m)
		}
		return err
	})
	failed := errors.Join(promoting, p.Plan.Apply(ctx, o.Client))
	left, err := o.members(ctx, func(m api.Mirror) bool { return !isWritable(m) })
	if err != nil {
		return cmp.Or(failed, err)
	}
	if p.Configuration.ID != 0 {
		p.state.Pending = p.Plan.Pending()
		for _, m := range left {
			p.state.Pending = append(p.state.Pending, clusterconfig.BucketSubject(m.Bucket))
		}
	}
	if failed != nil || p.Configuration.ID != 0 && len(p.state.Pending) > 0 { // a bucket that sends no longer knows its origin, which the rest of the plan needs
		p.Resumes = nil
	}
	if err := errors.Join(failed, o.ChangeSite(ctx, api.SiteChange{Promotion: &p.state, Mirror: p.Resumes})); err != nil {
		return err
	}
	if len(left) > 0 {
		err = fmt.Errorf("%d of the buckets, such as %s, had no complete point, and are still read-only: run the command again if their source is still sending, "+
			"or make one writable as it is with \"bucketdb mirror rm\"", len(left), left[0].Bucket)
	}
	if err = errors.Join(err, p.Plan.Incomplete()); err != nil {
		return PartialError{err}
	}
	return nil
}

// PartialError is that of a switch which has ended, but has left something out.
type PartialError struct{ error }
