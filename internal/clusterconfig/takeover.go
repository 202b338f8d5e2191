package clusterconfig

import (
	"maps"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/configtext"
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
	for name := range c.Users {
		if has(c.Origin.Disabled, name) {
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
