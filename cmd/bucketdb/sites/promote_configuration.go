package sites

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file plans the part of a promotion that applies the other site's configuration.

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
	list, err := o.members(ctx, func(m api.Mirror) bool { return sources[m.Origin] != "" && !m.Deleted })
	for _, m := range list {
		arrived[sources[m.Origin]] = m.Bucket
	}
	return arrived, err
}

// chooseConfiguration returns the ID of the configuration to apply, or 0 if nothing is left of the one that
// was applied. A repeated promotion does not undo what was changed here since, unless it names another
// configuration, or the same with Prune.
func (p *Promotion) chooseConfiguration() (uint64, error) {
	o, applied := p.options, p.state.Applied
	switch n := len(p.site.Configurations); {
	case o.Configuration != 0 && (o.Configuration != applied || o.Prune):
		return o.Configuration, nil
	case slices.Contains(p.state.Pending, everything):
		return applied, nil
	case applied != 0 && len(p.state.Pending)+len(o.Revive) == 0:
		p.Resumed = true
		p.Plan.Notes = []string{fmt.Sprintf("configuration %d has been applied, and --configuration %[1]d --prune applies it again", applied)}
		return 0, nil
	case applied != 0:
		p.Resumed = true
		return applied, nil
	case n == 0:
		return 0, object.Errorf(object.KindNotFound, "no configuration has arrived: --no-configuration promotes only the buckets")
	default:
		return p.site.Configurations[n-1].ID, nil
	}
}

func (p *Promotion) planConfiguration(ctx context.Context) error {
	id, err := p.chooseConfiguration()
	if err != nil {
		return err
	} else if id == 0 {
		return p.planPruning(ctx)
	}
	t := clusterconfig.Takeover{Arrived: map[string]string{}, Options: p.options.Options, Ignored: p.site.Inbound.Terms.User}
	t.From, err = p.operator.OpenConfiguration(ctx, id, p.options.Key)
	if isUnreadable(err) {
		return fmt.Errorf("%w; --configuration chooses another than number %d, and --no-configuration promotes only the buckets", err, id)
	} else if err != nil {
		return err
	}
	if err := t.Revive.Check(t.From, true); err != nil {
		return err
	}
	p.Configuration.ID = id
	notes, err := p.readLater(ctx, &t)
	if err != nil {
		return err
	}
	here, err := clusterconfig.Inspect(ctx, p.operator.Client)
	if err != nil {
		return err
	}
	if !p.options.named {
		if err := p.planNames(here.Document, t.From); err != nil {
			return err
		}
	}
	p.takeOver(here, t, notes)
	chosen := p.options.Configuration != 0 || p.state.Applied != 0
	if !chosen && len(t.Arrived) == 0 && slices.ContainsFunc(p.members, func(m api.Mirror) bool { return m.Origin != "" && m.Snapshot != "" && !m.SourceGone }) {
		return object.Errorf(object.KindConflict, "configuration %d has none of the buckets that have arrived: choose one with --configuration", id)
	}
	if p.Resumed {
		return p.planPruning(ctx)
	}
	return nil
}

func isUnreadable(err error) bool {
	return object.IsKind(err, object.KindInvalid) || object.IsKind(err, object.KindVersion)
}

// readLater gives a takeover the removals in the configurations that have arrived after its own.
func (p *Promotion) readLater(ctx context.Context, t *clusterconfig.Takeover) (notes []string, _ error) {
	for _, c := range p.site.Configurations {
		if c.ID == p.Configuration.ID {
			p.Configuration = c
		}
		if c.ID <= p.Configuration.ID {
			continue
		}
		switch later, err := p.operator.OpenConfiguration(ctx, c.ID, p.options.Key); {
		case err == nil:
			t.Removed = append(t.Removed, later.Origin.Removed...)
		case isUnreadable(err):
			notes = append(notes, fmt.Sprintf("configuration %d cannot be read, so its removals are unknown: %v", c.ID, err))
		case !object.IsKind(err, object.KindNotFound): // it has just expired
			return nil, err
		}
	}
	return notes, nil
}

// planNames finds the targets that lack the name which the configuration has for them, or that it shows
// to be deleted. It changes here and the members as if they had been renamed.
func (p *Promotion) planNames(here, from *clusterconfig.Document) error {
	sources, byName, renames := map[string]string{}, map[string]*api.Mirror{}, map[string]string{}
	for name := range from.Buckets {
		sources[from.Identity(name)] = name
	}
	retire := func(m *api.Mirror) {
		delete(byName, m.Bucket)
		renames[m.Bucket], m.Deleted = m.Bucket+"-deleted", true
	}
	for i, m := range p.members {
		byName[m.Bucket] = &p.members[i]
		if m.State == api.MirrorReceiving && m.SourceGone && !m.Deleted && sources[m.Origin] == "" {
			p.names = append(p.names, api.TargetName{Root: here.Origin.Roots[m.Bucket]})
			retire(&p.members[i])
		}
	}
	for i := range p.members {
		m := &p.members[i]
		name := sources[m.Origin]
		holder := byName[name]
		_, taken := here.Buckets[name]
		switch {
		case name == "" || m.State != api.MirrorReceiving || name == m.Bucket:
			continue
		case m.Deleted && !p.options.Revive.Has(clusterconfig.BucketPrefix+name):
			continue
		case m.Deleted && holder != nil && holder.State == api.MirrorReceiving && sources[holder.Origin] == "":
			retire(holder)
		case m.Deleted && holder != nil && isWritable(*holder):
			return object.Errorf(object.KindBucketExists, "the bucket that has taken the name %s is writable, and so keeps it: delete it, or run \"bucketdb mirror demote '*'\" first", name)
		case !m.Deleted && taken && renames[name] == "":
			continue
		}
		p.names, m.Deleted = append(p.names, api.TargetName{Root: here.Origin.Roots[m.Bucket], Name: name}), false
		if !taken || renames[name] != "" {
			renames[m.Bucket] = name
		} else {
			renames[m.Bucket] = name + "-2"
		}
	}
	here.RenameBuckets(renames)
	for i, m := range p.members {
		p.members[i].Bucket = cmp.Or(renames[m.Bucket], m.Bucket)
	}
	return nil
}

// takeOver finds each of the configuration's buckets here, and makes the plan.
func (p *Promotion) takeOver(here clusterconfig.Cluster, t clusterconfig.Takeover, notes []string) {
	byOrigin, demoted := map[string]api.Mirror{}, map[string]api.Mirror{}
	for _, m := range p.members {
		if m.Origin != "" {
			byOrigin[m.Origin] = m
		} else if !m.Deleted && m.SourceBucket != "" {
			demoted[m.SourceBucket] = m
		}
	}
	var obstacles []clusterconfig.Obstacle
	for _, name := range slices.Sorted(maps.Keys(t.From.Buckets)) {
		m, found := byOrigin[t.From.Identity(name)]
		if !found && t.From.Origin.Unsent[name] { // the copy that this site had before is all that it has
			m, found = demoted[name]
		}
		switch {
		case found && m.Deleted:
			notes = append(notes, fmt.Sprintf("bucket %[1]s was deleted since this configuration: --revive %[2]s%[1]s brings it back", name, clusterconfig.BucketPrefix))
		case found && (m.Snapshot != "" || m.Origin == ""):
			t.Arrived[name] = m.Bucket
		case !found && !t.From.Origin.Unsent[name]:
			obstacles = append(obstacles, clusterconfig.Obstacle{Subject: clusterconfig.BucketSubject(name), Reason: "no complete copy of it has arrived, so it gets no settings and no roles"})
		}
	}
	t.Foreign = p.foreign()
	p.Plan = here.TakeOver(t)
	p.Plan.Obstacles = append(p.Plan.Obstacles, obstacles...)
	if p.Resumed {
		p.Plan.Narrow(slices.Concat(p.state.Pending, p.Plan.Revived(), p.waiting()))
		return
	}
	configured := slices.Collect(maps.Values(t.Arrived))
	slices.Sort(configured)
	for _, m := range p.members {
		if _, found := slices.BinarySearch(configured, m.Bucket); !found && t.Foreign[m.Bucket] && !m.Deleted && m.Snapshot != "" {
			notes = append(notes, fmt.Sprintf("the present bucket %s is not in this configuration, so it becomes private", m.Bucket))
		}
	}
	p.Plan.Notes = append(p.Plan.Notes, notes...)
}

// waiting returns the subjects of the buckets that are yet to become writable.
func (p *Promotion) waiting() (subjects []string) {
	for _, m := range p.members {
		if !isWritable(m) && !m.Deleted {
			subjects = append(subjects, clusterconfig.BucketSubject(m.Bucket))
		}
	}
	return subjects
}
