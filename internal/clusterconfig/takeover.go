package clusterconfig

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// Takeover applies the configuration of another cluster, whose buckets have arrived here by a mirror or
// from a backup. The rule is that everyone from there gets exactly the access that the configuration
// gives, except what was removed, and that this cluster's own users keep theirs. That cluster may have
// had an intruder, so it gets no other say over what is this one's own.
type Takeover struct {
	// From is the other cluster's configuration.
	From *Document
	// Removed are the removals that it has made since, as far as they are known.
	Removed []api.Removal
	// Arrived has the name here of each of its buckets that is to be configured.
	Arrived map[string]string
	// Foreign has all buckets that have come from there. Those that have not Arrived become private.
	Foreign map[string]bool
	// Deleted has the names here of those that have Arrived, but were deleted since. They are not public.
	Deleted map[string]bool
	// Options.Prune removes the users and providers of an earlier takeover that From lacks. Otherwise
	// they are disabled.
	Options
	// Ignored is a user of this cluster who does not count as one that it has.
	Ignored string
}

// merger builds the document that a cluster is to match after a takeover.
type merger struct {
	planner
	Takeover
	here map[string]bool // the values of Arrived
	// restores means that From is a backup's, and original that it is of this very cluster.
	restores, original bool
	// fixed has the users and providers of From that this cluster has, and does not let it change.
	fixed map[string]bool
}

func (c Cluster) newMerger(t Takeover) *merger {
	c.Document, t.From = c.Clone(), t.From.Clone()
	m := &merger{Takeover: t, here: map[string]bool{}, fixed: map[string]bool{}}
	m.planner = planner{have: c, prune: true, exact: true, revive: t.Revive, removed: removalsOf(c.Origin.Removed), disabled: map[string]bool{}}
	m.resilient = true
	for _, name := range t.Arrived {
		m.here[name] = true
	}
	for name := range c.Origin.Disabled {
		m.disabled[name] = true
	}
	return m
}

// TakeOver returns the plan of a promotion. The cluster's Origin says which users and providers are its own.
func (c Cluster) TakeOver(t Takeover) *Plan { return c.newMerger(t).merge() }

// Close returns the plan of a promotion without a configuration. It disables all users and providers but
// the cluster's own, and makes the Foreign buckets private.
func (c Cluster) Close(foreign map[string]bool, prune bool) *Plan {
	from := New()
	from.Limits[api.AllUsers], from.Limits[rootUser] = c.Limits[api.AllUsers], c.Limits[rootUser]
	return c.TakeOver(Takeover{From: from, Foreign: foreign, Options: Options{Prune: prune}})
}

// Prune returns the plan that removes the users and providers that a promotion has disabled.
func (c Cluster) Prune() *Plan {
	m := c.newMerger(Takeover{From: New()})
	m.want = m.have.Clone()
	for name, u := range c.Users {
		if has(c.Origin.Disabled, name) || !c.Origin.Remembers && !c.Origin.OwnUsers[name] && len(u.Keys) == 0 {
			delete(m.want.Users, name)
			delete(m.want.Limits, name)
		}
	}
	maps.DeleteFunc(m.want.Providers, func(name string, p Provider) bool { return !c.Origin.OwnProviders[name] && len(p.Rules) == 0 })
	return m.plan()
}

// Restore is TakeOver for a backup, of which a cluster has no record. All its users and providers are its
// own, except those that an interrupted restore can have left: they have nothing that the backup lacks.
func (c Cluster) Restore(t Takeover) *Plan {
	m := c.newMerger(t)
	m.restores, m.original = true, c.Origin.Cluster == t.From.Origin.Cluster
	// covers allows for the roles in buckets that an earlier run has restored, and this one does not.
	covers := func(from, have map[string]string) bool {
		all := m.mergeGrants(nil, from)
		maps.Copy(all, from)
		return contains(all, have)
	}
	own := &m.have.Origin
	own.OwnUsers, own.OwnProviders = map[string]bool{}, map[string]bool{}
	for name, u := range c.Users { // in the original cluster, a user who has less has been deprived of it
		from, found := t.From.Users[name]
		own.OwnUsers[name] = m.original || !found || m.disabled[name] || !contains(from.Keys, u.Keys) || !covers(from.Grants, u.Grants) ||
			len(u.Keys) > 0 && u.Grants[api.AllBuckets] != from.Grants[api.AllBuckets] // a restore gives the roles before the keys
	}
	for name, p := range c.Providers {
		from := t.From.Providers[name]
		own.OwnProviders[name] = m.original || configtext.Show(from.Settings) != configtext.Show(p.Settings) ||
			slices.ContainsFunc(p.Rules, func(r Rule) bool { return !covers(ruleWith(from.Rules, r.Claims).Grants, r.Grants) }) ||
			len(p.Rules) > 0 && slices.ContainsFunc(from.Rules, func(r Rule) bool {
				return r.Grants[api.AllBuckets] != ruleWith(p.Rules, r.Claims).Grants[api.AllBuckets]
			})
	}
	maps.DeleteFunc(own.OwnUsers, func(_ string, is bool) bool { return !is })
	maps.DeleteFunc(own.OwnProviders, func(_ string, is bool) bool { return !is })
	return m.merge()
}

func (m *merger) merge() *Plan {
	delete(m.From.Users, rootUser)
	m.identify()
	unknown := m.learn(slices.Concat(m.From.Origin.Removed, m.Removed), m.From)
	unknown = append(unknown, m.learn(m.successorsOfRemoved(), m.From)...)
	m.dropRemoved()
	m.separateNames(unknown)
	m.remember(unknown)
	takesDefault := m.takesDefaultLimits()
	if takesDefault {
		m.pinOwnLimits()
	}
	m.want = m.have.Clone()
	m.mergeUsers()
	m.mergeProviders()
	m.mergeLimits(takesDefault)
	m.mergeBuckets()
	noteUnsent(m, "user", m.From.Users, m.From.Origin.OwnUsers)
	noteUnsent(m, "provider", m.From.Providers, m.From.Origin.OwnProviders)
	return m.plan()
}

func noteUnsent[V any](m *merger, kind string, sent map[string]V, own map[string]bool) {
	for name := range sorted(own) {
		if !has(sent, name) && !m.restores {
			m.note("%s is the other site's own, and stays there", subject(kind, name))
		}
	}
}

// isOwn reports whether a user is one of this cluster's, or signs in through one of its providers.
func (m *merger) isOwn(user string) bool {
	provider, _, federated := strings.Cut(user, ":")
	return user == rootUser || m.have.Origin.OwnUsers[user] || federated && m.have.Origin.OwnProviders[provider]
}

// isOwnBucket reports whether a bucket has not come from the other cluster.
func (m *merger) isOwnBucket(name string) bool { return !m.here[name] && !m.Foreign[name] }

// contains reports whether a map has all entries of another.
func contains(all, some map[string]string) bool {
	return !slices.ContainsFunc(namesIn(some, nil), func(name string) bool { return all[name] != some[name] })
}

// identify finds the own users that are the other cluster's too, because they have or had one of its keys.
// After a promotion such a user travels, and a restore leaves it as it is.
func (m *merger) identify() {
	for name, from := range sorted(m.From.Users) {
		have := m.have.Users[name]
		sharesKey := slices.ContainsFunc(namesIn(have.Keys, nil), func(id string) bool { return have.Keys[id] == from.Keys[id] && have.Keys[id] != Hidden })
		hadKey := m.restores && m.removed.some(from, func(r api.Removal) bool { return r.User == name && !r.WithUser })
		switch {
		case !m.have.Origin.OwnUsers[name] || !sharesKey && !hadKey && !m.original:
		case m.restores || !m.have.Origin.Remembers || name == m.Ignored:
			m.fixed[subject("user", name)] = true
		default:
			delete(m.have.Origin.OwnUsers, name)
			m.add(Change{Subject: subject("user", name), Old: "this site's own", New: "of both sites, because it has the other's key",
				run: func(ctx context.Context, c *api.Client) error {
					return c.ChangeUser(ctx, name, api.UserChange{Travels: true})
				}})
		}
	}
}

// successorsOfRemoved returns removals for all keys of the configuration's removed users. One that was
// removed here may have replaced its keys there since, and is then known by its earlier ones.
func (m *merger) successorsOfRemoved() (list []api.Removal) {
	removed := map[string]bool{}
	for _, earlier := range m.From.Origin.Removed {
		if known := m.removed[earlier.Key]; !earlier.WithUser && known.WithUser && known.User == earlier.User {
			removed[earlier.User] = true
		}
	}
	for name, u := range sorted(m.From.Users) {
		if (removed[name] || m.removed.hasUser(name, u)) && !m.Revive.includes(name, u) {
			for id, secret := range sorted(u.Keys) {
				list = append(list, api.Removal{Key: control.Fingerprint(id, secret), ID: id, User: name, WithUser: true})
			}
		}
	}
	return list
}

// dropRemoved takes what was removed out of the configuration. The cluster that a backup came from has
// removed whatever it lacks, whether it remembers that or not.
func (m *merger) dropRemoved() {
	for name, u := range sorted(m.From.Users) {
		if (m.removed.hasUser(name, u) || m.original && !has(m.have.Users, name)) && !m.Revive.includes(name, u) {
			m.note("%s was removed, and does not return: %s", subject("user", name), revivalHint(name))
			delete(m.From.Users, name)
			continue
		}
		for id, secret := range sorted(u.Keys) {
			removed := m.removed.hasKey(id, secret) || m.original && m.have.Users[name].Keys[id] == ""
			if removed && !m.Revive.Has(name) && !m.Revive.Has(id) {
				m.note("%s of %s was removed, and does not return: %s", subject("key", id), subject("user", name), revivalHint(id))
				delete(u.Keys, id)
			}
		}
	}
	for name := range sorted(m.From.Providers) {
		if m.original && !has(m.have.Providers, name) {
			m.note("%s was removed, and does not return: 'bucketdb provider add' brings it back", subject("provider", name))
			delete(m.From.Providers, name)
		}
	}
}

// mergeGrants returns the other cluster's roles in what has come from there, and this one's in the rest.
func (m *merger) mergeGrants(have, from map[string]string) map[string]string {
	merged := map[string]string{}
	for bucket, role := range have {
		if bucket != api.AllBuckets && (m.isOwnBucket(bucket) || m.restores && !m.here[bucket]) {
			merged[bucket] = role
		}
	}
	for bucket, role := range from {
		if name := cmp.Or(m.Arrived[bucket], when(bucket == api.AllBuckets, bucket)); name != "" {
			merged[name] = role
		}
	}
	return merged
}

func (m *merger) mergeUsers() {
	for _, name := range namesIn(m.have.Users, m.From.Users) {
		have := m.want.Users[name]
		from, arrives := m.From.Users[name]
		if arrives && m.removed.hasUser(name, have) && !m.Revive.Has(name) { // its successor inherits nothing
			have.Grants = nil
		}
		maps.DeleteFunc(have.Keys, func(id, secret string) bool {
			return m.removed.hasKey(id, secret) && !m.Revive.Has(name) && !m.Revive.Has(id)
		})
		merged := User{Keys: from.Keys, Grants: m.mergeGrants(have.Grants, from.Grants)}
		switch {
		case m.isOwn(name) && arrives:
			m.keepOwnUser(name, merged)
		case m.isOwn(name):
		case arrives:
			m.want.Users[name], m.disabled[name] = merged, false
		case m.Prune:
			delete(m.want.Users, name)
			delete(m.want.Limits, name)
		default:
			m.disable(name)
		}
	}
}

// keepOwnUser gives an own user only the keys that are revived, and reports what else it does not get.
func (m *merger) keepOwnUser(name string, merged User) {
	have := m.want.Users[name]
	for id, secret := range merged.Keys {
		if m.fixed[subject("user", name)] && (m.Revive.Has(name) || m.Revive.Has(id)) {
			have.Keys = with(have.Keys, id, secret)
		}
	}
	m.want.Users[name] = have
	switch {
	case contains(have.Keys, merged.Keys) && contains(have.Grants, merged.Grants):
	case m.original:
		m.note("%s keeps the roles that it has now, since it may have lost the backup's on purpose: 'bucketdb grant' gives it others", subject("user", name))
	default:
		m.obstacle(subject("user", name), "it is this cluster's own, so it does not get the other cluster's keys and roles: add them with 'bucketdb cluster apply'")
	}
}

// disable keeps a user that the configuration lacks from doing anything. Before formats.Standby, only the
// loss of its keys does that.
func (m *merger) disable(name string) {
	moved := m.From.holders()
	maps.DeleteFunc(m.want.Users[name].Keys, func(id, _ string) bool { return has(moved, id) })
	if m.have.Origin.Remembers {
		m.disabled[name] = true
	} else {
		m.want.Users[name] = User{Grants: m.want.Users[name].Grants}
	}
	m.Withheld = append(m.Withheld, Change{Subject: subject("user", name), Old: exists})
}

func (m *merger) mergeProviders() {
	for _, name := range namesIn(m.have.Providers, m.From.Providers) {
		have := m.have.Providers[name]
		from, arrives := m.From.Providers[name]
		switch {
		case m.have.Origin.OwnProviders[name]:
			m.shareProvider(name, have, from)
		case arrives:
			if m.From.Origin.Shared[name] && have.Settings.Issuer == from.Settings.Issuer {
				from.Settings = have.Settings
			} else if m.From.Origin.Shared[name] {
				m.note("%s comes without its client secret, which is the other site's own", subject("provider", name))
			}
			m.want.Providers[name] = Provider{Settings: from.Settings, Rules: m.mergeRules(have.Rules, slices.Concat(from.Rules, from.Arrived))}
		case m.Prune:
			delete(m.want.Providers, name)
		default: // without rules it admits nobody
			m.want.Providers[name] = Provider{Settings: have.Settings}
			m.Withheld = append(m.Withheld, Change{Subject: subject("provider", name), Old: exists})
		}
	}
}

// shareProvider has the other site's rules stand beside those of an own provider with the same issuer.
func (m *merger) shareProvider(name string, have, from Provider) {
	arrived := m.mergeRules(have.Arrived, from.Rules)
	if from.Settings.Issuer == "" {
		arrived = nil
	}
	sameIssuer := from.Settings.Issuer == "" || from.Settings.Issuer == have.Settings.Issuer
	covered := !slices.ContainsFunc(arrived, func(r Rule) bool { return !contains(ruleWith(have.Rules, r.Claims).Grants, r.Grants) })
	switch {
	case sameIssuer && !m.restores && m.have.Origin.Remembers:
		have.Arrived = arrived
		m.want.Providers[name] = have
	case !sameIssuer || !covered:
		m.obstacle(subject("provider", name), "it is this cluster's own, so it does not get the other cluster's rules: add them with 'bucketdb cluster apply'")
		return
	}
	for _, audience := range from.Settings.Audiences {
		if audience != have.Settings.ClientID && !slices.Contains(have.Settings.Audiences, audience) {
			m.obstacle(subject("provider", name), "its settings are this cluster's own, and lack the other cluster's "+subject("audience", audience))
		}
	}
}

// mergeRules is mergeGrants for each of some rules. Of two with the same claims, the higher role counts.
func (m *merger) mergeRules(have, from []Rule) (merged []Rule) {
	for _, r := range slices.Concat(from, have) {
		grants := map[string]string{}
		for _, same := range from {
			for bucket, role := range same.Grants {
				if maps.Equal(same.Claims, r.Claims) && !includesRole(grants[bucket], role) {
					grants[bucket] = role
				}
			}
		}
		r.Grants = m.mergeGrants(ruleWith(have, r.Claims).Grants, grants)
		if len(r.Grants) > 0 && ruleWith(merged, r.Claims).Claims == nil {
			merged = append(merged, r)
		}
	}
	return merged
}

func (m *merger) mergeBuckets() {
	leftOff := map[string][]string{}
	for source, name := range sorted(m.Arrived) {
		b, own := m.From.Buckets[source], m.have.Buckets[name]
		theirs := b.Lifecycle
		for _, s := range bucketsettings.All() {
			if title := s.About().Title; s.TakeOver(&b, own) {
				leftOff[title] = append(leftOff[title], configtext.Quoted(name))
			}
		}
		m.noteHeld(name, theirs, b.Lifecycle)
		if m.isNamesake(b.Owner) && !m.original {
			b.Owner = own.Owner
		}
		if name != source {
			m.note("%s of the other cluster is %s here, so its applications need that name", subject("bucket", source), configtext.Quoted(name))
			b.Policy = renameInPolicy(b.Policy, source, name)
		}
		m.keepClosed(name, &b, m.From.Origin.Closed[source] || !m.From.mayBePublic(m.From.Buckets[source].Owner))
		m.want.Buckets[name] = b
	}
	for setting, buckets := range sorted(leftOff) {
		m.note("the other cluster has another setting for %s, which is not taken over, in: %s", setting, strings.Join(buckets, ", "))
	}
	for name, b := range sorted(m.have.Buckets) {
		if m.Foreign[name] && !m.here[name] && !m.restores {
			bucketsettings.Disarm(&b)
			b.Owner = when(b.Owner == rootUser || m.have.Origin.OwnUsers[b.Owner], b.Owner)
			m.want.Buckets[name] = b
			delete(m.want.Origin.Held, name)
		}
	}
}

// isNamesake reports whether a name still stands for an own user here, and for another one at the other cluster.
func (m *merger) isNamesake(user string) bool {
	return m.have.Origin.OwnUsers[user] && !m.fixed[subject("user", user)]
}

// noteHeld records which of the other cluster's lifecycle rules are off only here.
func (m *merger) noteHeld(bucket string, theirs, merged api.LifecycleRules) {
	var ids []string
	for i, r := range theirs {
		if merged[i].Off && !r.Off {
			ids = append(ids, r.ID)
		}
	}
	if len(theirs) == 0 && len(merged) > 0 {
		ids = []string{""}
	}
	m.want.Origin.Held = with(m.want.Origin.Held, bucket, ids)
}

// keepClosed keeps a bucket from becoming public that was not so at the other cluster.
func (m *merger) keepClosed(name string, b *Bucket, wasClosed bool) {
	switch {
	case m.Deleted[name]:
		bucketsettings.Unpublish(b)
	case m.original:
	case wasClosed && m.want.mayBePublic(b.Owner):
		bucketsettings.Unpublish(b)
		m.note("%s is not public, because the other cluster's limits did not let it be", subject("bucket", name))
	case !wasClosed && !m.want.mayBePublic(b.Owner) && bucketsettings.IsPublic(*b):
		m.obstacle(subject("bucket", name), "this cluster's limits do not let it be public: allow that with 'bucketdb user limit'")
	}
}

func renameInPolicy(text, source, name string) string {
	return regexp.MustCompile(`(:s3:::)`+regexp.QuoteMeta(source)+`([/\\"*])`).ReplaceAllString(text, "${1}"+name+"${2}")
}

// RenameBuckets gives some buckets other names, also in the roles.
func (d *Document) RenameBuckets(names map[string]string) {
	d.Buckets, d.Origin.Roots, d.Origin.Held = renamed(d.Buckets, names), renamed(d.Origin.Roots, names), renamed(d.Origin.Held, names)
	d.eachGrants(func(grants map[string]string) map[string]string { return renamed(grants, names) })
}

func renamed[V any](m map[string]V, names map[string]string) map[string]V {
	out := map[string]V{}
	for name, value := range m {
		out[cmp.Or(names[name], name)] = value
	}
	return out
}

// eachGrants replaces the roles of each user and rule. A rule that is left without any goes.
func (d *Document) eachGrants(replace func(map[string]string) map[string]string) {
	for name, u := range d.Users {
		d.Users[name] = User{u.Keys, replace(u.Grants)}
	}
	replaceIn := func(rules []Rule) []Rule {
		for i := range rules {
			rules[i].Grants = replace(rules[i].Grants)
		}
		return slices.DeleteFunc(rules, func(r Rule) bool { return len(r.Grants) == 0 })
	}
	for name, p := range d.Providers {
		d.Providers[name] = Provider{p.Settings, replaceIn(p.Rules), replaceIn(p.Arrived)}
	}
}

// Localize limits a document to the buckets that have arrived, and gives them the names that they have here.
func (d *Document) Localize(arrived map[string]string) {
	m, buckets := &merger{Takeover: Takeover{Arrived: arrived}}, map[string]Bucket{}
	for source, name := range arrived {
		b := d.Buckets[source]
		b.Policy = renameInPolicy(b.Policy, source, name)
		buckets[name] = b
	}
	d.Buckets = buckets
	d.eachGrants(func(grants map[string]string) map[string]string { return m.mergeGrants(nil, grants) })
}
