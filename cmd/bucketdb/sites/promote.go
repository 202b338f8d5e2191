package sites

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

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
	Configuration         uint64
	NoConfiguration       bool
	clusterconfig.Options // as in clusterconfig.Takeover

	named bool // the targets have got their names
}

// Promotion is what promoting a site will do.
type Promotion struct {
	operator Operator
	options  PromoteOptions
	// Buckets are to become writable. Unfinished have no complete point, and stay targets, as the Deleted do.
	Buckets    []api.Mirror
	Unfinished []string
	Deleted    []api.Mirror
	// AtSource counts what stays at the other site.
	AtSource api.MirrorAtSource
	// Configuration is zero if none is applied.
	Configuration api.SiteConfiguration
	// Resumed means that it has been applied, and that the plan has only what was left then.
	Resumed bool
	Plan    *clusterconfig.Plan
	// Resumes is this site's own mirror, if the switch is a planned one, or is being called off.
	Resumes *api.SiteMirror
	// LastSeen is how long ago the other site was last as this one has it, or negative if it never was.
	LastSeen time.Duration
	// OtherServes says why the other site seems to be writable too, if it does.
	OtherServes string

	site    api.Site
	members []api.Mirror
	names   []api.TargetName // that are yet to be given
	state   api.SitePromotion
	step    api.SiteStep
}

// PlanPromotion changes nothing.
func (o Operator) PlanPromotion(ctx context.Context, options PromoteOptions) (*Promotion, error) {
	p := &Promotion{operator: o, options: options}
	if err := p.plan(ctx); err != nil {
		return nil, err
	}
	p.findOtherSite(ctx)
	return p, nil
}

func (p *Promotion) plan(ctx context.Context) (err error) {
	*p = Promotion{operator: p.operator, options: p.options, LastSeen: p.LastSeen, OtherServes: p.OtherServes, Plan: new(clusterconfig.Plan)}
	if p.site, err = p.operator.Site(ctx); err != nil {
		return err
	}
	if p.members, err = p.operator.members(ctx, func(api.Mirror) bool { return true }); err != nil {
		return err
	}
	in, out := p.site.Inbound, p.site.Outbound
	if in == nil && out == nil {
		return errNoSite()
	} else if in != nil {
		p.state = in.Promotion
	}
	// Unless the other site has served since this one did, any configuration is from before that.
	followed := p.site.StandsBy && in != nil && in.Configured || slices.Contains(p.state.Pending, everything) && (out == nil || out.Demoted) ||
		slices.ContainsFunc(p.members, func(m api.Mirror) bool { return m.Origin != "" && m.Snapshot != "" && !m.Deleted })
	p.state.Planned = p.state.Planned || slices.ContainsFunc(p.members, func(m api.Mirror) bool { return m.SourceDemoted && !m.SourceGone })
	demoted := out != nil && (out.Demoted || p.site.StandsBy)
	if demoted && (!followed || p.state.Planned && !p.options.NoConfiguration) {
		p.Resumes = &out.Settings
	}
	if demoted || out == nil || followed { // otherwise it has not stopped being the active site
		p.step = api.SitePromote
	}
	defer p.sortBuckets()
	switch {
	case out != nil && !followed:
		return p.planWithoutSwitch(ctx, demoted)
	case in == nil || p.options.NoConfiguration:
		return p.planWithoutConfiguration(ctx)
	}
	return p.planConfiguration(ctx)
}

// sortBuckets sorts the members by what becomes of them.
func (p *Promotion) sortBuckets() {
	for _, m := range p.members {
		switch {
		case m.Deleted:
			p.Deleted = append(p.Deleted, m)
			continue
		case m.Origin != "" && m.Snapshot == "":
			p.Unfinished = append(p.Unfinished, m.Bucket)
			continue
		case !isWritable(m):
			p.Buckets = append(p.Buckets, m)
		}
		p.AtSource.NoncurrentVersions += m.AtSource.NoncurrentVersions
		p.AtSource.CustomerKeyObjects += m.AtSource.CustomerKeyObjects
		p.AtSource.RetainedObjects += m.AtSource.RetainedObjects
	}
}

// planWithoutSwitch plans to call a demotion off, or to repeat a promotion after the site has begun to send.
func (p *Promotion) planWithoutSwitch(ctx context.Context, demoted bool) error {
	waiting := slices.ContainsFunc(p.members, func(m api.Mirror) bool { return !isWritable(m) && !m.Deleted && (m.Origin == "" || m.Snapshot != "") })
	switch {
	case !demoted && !waiting && (p.site.Inbound == nil || !p.site.Inbound.Promoted):
		return object.Errorf(object.KindInvalid, "this site is the source of its mirror, and is writable: promote the target, at its own site")
	case p.options.Configuration != 0 && (p.options.Configuration != p.state.Applied || !p.options.Prune), len(p.options.Revive) > 0:
		return object.Errorf(object.KindInvalid, "no bucket here follows the other site any more: "+
			"print the configuration with \"bucketdb mirror configurations\", and use \"bucketdb cluster apply\"")
	}
	if err := p.planPruning(ctx); err != nil {
		return err
	}
	for _, subject := range p.state.Pending {
		p.Plan.Obstacles = append(p.Plan.Obstacles, clusterconfig.Obstacle{Subject: subject,
			Reason: "it was not applied before this site began to send: use 'bucketdb mirror configurations' and 'bucketdb cluster apply'"})
	}
	return nil
}

// planPruning adds the removal of what an earlier run has disabled, if that is asked for.
func (p *Promotion) planPruning(ctx context.Context) error {
	if !p.options.Prune {
		return nil
	}
	here, err := clusterconfig.Inspect(ctx, p.operator.Client)
	if err != nil {
		return err
	}
	pruning := here.Prune()
	for _, c := range pruning.Changes {
		if !slices.Contains(p.state.Pending, c.Subject) {
			p.Plan.Changes = append(p.Plan.Changes, c)
		}
	}
	p.Plan.Obstacles = append(p.Plan.Obstacles, pruning.Obstacles...)
	return nil
}

// planWithoutConfiguration closes the access that the site has from an earlier time, because the other one
// may have ended any of it.
func (p *Promotion) planWithoutConfiguration(ctx context.Context) error {
	if p.state.Applied != 0 && !p.site.StandsBy {
		return p.planPruning(ctx)
	}
	p.state.Applied, p.state.Pending = 0, []string{"the configuration"}
	if p.site.StandsBy {
		here, err := clusterconfig.Inspect(ctx, p.operator.Client)
		if err != nil {
			return err
		}
		p.Plan = here.Close(p.foreign(), p.options.Prune)
	} else if err := p.planPruning(ctx); err != nil {
		return err
	}
	p.Plan.Notes = append(p.Plan.Notes, "without the configuration, only root and this site's own users have access, and the buckets get none of the other site's settings")
	return nil
}

// foreign returns the buckets that the other site has served.
func (p *Promotion) foreign() map[string]bool {
	foreign := map[string]bool{}
	for _, m := range p.members {
		foreign[m.Bucket] = m.Origin != "" || !isWritable(m)
	}
	return foreign
}

// findOtherSite looks for signs that the other site serves. It may be lost, so nothing here fails.
func (p *Promotion) findOtherSite(ctx context.Context) {
	p.LastSeen = -1
	for _, m := range p.members {
		lag := time.Duration(m.LagSeconds * float64(time.Second))
		if m.Origin == "" || m.SourceGone || isWritable(m) {
			continue
		}
		if p.LastSeen < 0 || lag < p.LastSeen {
			p.LastSeen = lag
		}
		if !m.SourceDemoted && lag < min(time.Minute, time.Duration(m.EverySeconds*float64(time.Second)))+contactSlack && !p.state.Planned {
			p.OtherServes = fmt.Sprintf("it was serving %v ago, and has not been demoted", p.LastSeen.Round(time.Second))
		}
	}
	if p.site.Outbound != nil {
		if other, err := p.operator.OtherSite(ctx); err == nil && other.Promoted {
			p.OtherServes = "it has been promoted, and has not been demoted since"
		}
	}
}

// contactSlack is how much longer than its interval a source that serves may be silent.
const contactSlack = 5 * time.Second

// Run promotes the site. It takes access away while the site still stands by, and stops if that fails.
// After that, no bucket or change that fails holds up the others. It calls progress, if set, with the
// number of buckets that are left.
func (p *Promotion) Run(ctx context.Context, progress func(left int)) error {
	o := Operator{p.operator.Client, progress}
	if err := p.freeze(ctx); err != nil {
		return err
	}
	if err := p.Plan.TakeAway(ctx, o.Client); err != nil {
		return err
	}
	if err := o.ChangeSite(ctx, api.SiteChange{Step: p.step, Promotion: &p.state}); err != nil {
		return err
	}
	promoting := o.each(ctx, p.Buckets, func(m *api.Mirror) error {
		_, err := o.PromoteMirror(ctx, m.Bucket)
		if err == nil || object.IsKind(err, object.KindInvalid) { // a repetition finds a source that sends again
			err = o.await(ctx, m, api.MirrorPromoting)
		}
		if err == nil && !isWritable(*m) {
			return errOvertaken(m)
		}
		return err
	})
	return p.conclude(ctx, errors.Join(promoting, p.Plan.Finish(ctx, o.Client)))
}

// freeze keeps the other site from adding and renaming buckets, gives them their names, and plans again.
func (p *Promotion) freeze(ctx context.Context) error {
	if p.Configuration.ID == 0 && !p.options.NoConfiguration || p.site.Inbound == nil {
		return nil
	}
	if p.Configuration.ID != 0 && !p.Resumed { // a run that resumes this one must take the same, and all of it
		p.options.Configuration, p.state.Applied, p.state.Pending = p.Configuration.ID, p.Configuration.ID, []string{everything}
	}
	err := p.operator.ChangeSite(ctx, api.SiteChange{Step: api.SiteFreeze, Promotion: &p.state})
	if err == nil {
		err = p.plan(ctx)
	}
	if err != nil || len(p.names) == 0 {
		return err
	}
	for _, name := range p.names { // each may take a while
		if err := p.operator.ChangeSite(ctx, api.SiteChange{Rename: &name}); err != nil {
			return err
		}
	}
	p.options.named = true
	return p.plan(ctx)
}

// conclude records what is left after some steps have failed, or none.
func (p *Promotion) conclude(ctx context.Context, failed error) error {
	left, err := p.operator.members(ctx, func(m api.Mirror) bool { return !isWritable(m) && !m.Deleted })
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
	if err := errors.Join(failed, p.operator.ChangeSite(ctx, api.SiteChange{Promotion: &p.state, Mirror: p.Resumes})); err != nil {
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
