package clusterconfig

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
)

// Takeover applies the configuration of another cluster, whose buckets have arrived here by a mirror or
// from a backup. That cluster may have had an intruder, so it gets no say over what is this one's own.
type Takeover struct {
	// From is the other cluster's configuration.
	From *Document
	// Arrived has the name here of each of its buckets that is to be configured.
	Arrived map[string]string
	// Foreign has all buckets that have come from there, also those that From does not describe.
	Foreign map[string]bool
	// Prune also removes the users and providers of an earlier takeover that From lacks.
	Prune bool
	// Ignored is a user of this cluster whom the default limits do not concern.
	Ignored string
}

// merger builds the document that a cluster is to match after a takeover.
type merger struct {
	planner
	Takeover
	here map[string]bool // the values of Arrived
}

// TakeOver returns the plan of a takeover. The cluster's Origin says which users and providers are its own.
func (c Cluster) TakeOver(t Takeover) *Plan {
	m := &merger{planner: planner{have: c, want: c.Clone(), prune: true}, Takeover: t, here: map[string]bool{}}
	for _, name := range t.Arrived {
		m.here[name] = true
	}
	m.mergeBuckets()
	m.mergeUsers()
	m.mergeProviders()
	m.mergeLimits()
	m.checkRootsBuckets()
	dropMissing(m, "user", m.want.Users, t.From.Users, c.Origin.OwnUsers)
	dropMissing(m, "provider", m.want.Providers, t.From.Providers, c.Origin.OwnProviders)
	noteUnsent(m, "user", t.From.Users, t.From.Origin.OwnUsers)
	noteUnsent(m, "provider", t.From.Providers, t.From.Origin.OwnProviders)
	return m.plan()
}

func noteUnsent[V any](m *merger, kind string, sent map[string]V, own map[string]bool) {
	for name := range sorted(own) {
		if !has(sent, name) {
			m.note("%s is the other site's own, and stays there", subject(kind, name))
		}
	}
}

func dropMissing[V any](m *merger, kind string, want, from map[string]V, own map[string]bool) {
	for _, name := range namesIn(want, nil) {
		switch {
		case own[name] || has(from, name):
		case m.Prune:
			delete(want, name)
		default:
			m.Withheld = append(m.Withheld, Change{Subject: subject(kind, name), Old: exists})
		}
	}
}

// isOwn reports whether a user is one of this cluster's, or signs in through one of its providers.
func (m *merger) isOwn(user string) bool {
	provider, _, federated := strings.Cut(user, ":")
	return user == rootUser || m.have.Origin.OwnUsers[user] || federated && m.have.Origin.OwnProviders[provider]
}

// isNamesake reports whether a name stands for one user at the other cluster, and for another here.
func (m *merger) isNamesake(user string) bool {
	if provider, _, federated := strings.Cut(user, ":"); federated {
		return m.isOwn(user) && m.have.Providers[provider].Settings.Issuer != m.From.Providers[provider].Settings.Issuer
	}
	return m.have.Origin.OwnUsers[user] && !sharesKey(m.have.Users[user], m.From.Users[user])
}

func sharesKey(a, b User) bool {
	return slices.ContainsFunc(namesIn(a.Keys, nil), func(id string) bool { return a.Keys[id] == b.Keys[id] && a.Keys[id] != Hidden })
}

// contains reports whether a map has all entries of another.
func contains(all, some map[string]string) bool {
	return !slices.ContainsFunc(namesIn(some, nil), func(name string) bool { return all[name] != some[name] })
}

func (m *merger) mergeBuckets() {
	leftOff := map[string][]string{}
	for source, name := range sorted(m.Arrived) {
		b, own := m.From.Buckets[source], m.have.Buckets[name]
		for _, s := range bucketsettings.All() {
			if title := s.About().Title; s.TakeOver(&b, own) {
				leftOff[title] = append(leftOff[title], configtext.Quoted(name))
			}
		}
		if m.isNamesake(b.Owner) {
			b.Owner = own.Owner
		}
		if name != source {
			m.note("%s of the other cluster is %s here, so its applications need that name", subject("bucket", source), configtext.Quoted(name))
			b.Policy = renameInPolicy(b.Policy, source, name)
		}
		m.want.Buckets[name] = b
	}
	for setting, buckets := range sorted(leftOff) {
		m.note("%s differ at the other cluster, and are not taken over, in: %s", setting, strings.Join(buckets, ", "))
	}
}

// mergeGrants returns the other cluster's roles in what has arrived, and this one's in the rest.
func (m *merger) mergeGrants(have, from map[string]string) map[string]string {
	merged := map[string]string{}
	for bucket, role := range have {
		if !m.here[bucket] && bucket != api.AllBuckets {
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

// ownedHere returns the owners of the buckets that have not arrived. A user of such a name would get them.
func (m *merger) ownedHere() map[string]string {
	owned := map[string]string{}
	for name, b := range sorted(m.have.Buckets) {
		if !m.here[name] && !m.Foreign[name] {
			owned[b.Owner] = name
		}
	}
	return owned
}

func (m *merger) mergeUsers() {
	owned := m.ownedHere()
	for name, from := range sorted(m.From.Users) {
		have := m.have.Users[name]
		merged := User{Keys: from.Keys, Grants: m.mergeGrants(have.Grants, from.Grants)}
		switch {
		case m.isOwn(name):
			if !contains(have.Keys, merged.Keys) || !contains(have.Grants, merged.Grants) {
				m.obstacle(subject("user", name), "it is this cluster's own, so it does not get the other cluster's keys and roles: remove it, or add them with 'bucketdb cluster apply'")
			}
		case len(have.Keys) == 0 && len(from.Keys) > 0 && owned[name] != "":
			m.obstacle(subject("user", name), "it gets no key, because that name owns this cluster's "+subject("bucket", owned[name]))
		default:
			m.want.Users[name] = merged
		}
	}
}

func (m *merger) mergeProviders() {
	for name, from := range sorted(m.From.Providers) {
		have := m.have.Providers[name]
		merged, covered := Provider{Settings: from.Settings}, have.Settings.Issuer == from.Settings.Issuer
		for _, r := range slices.Concat(from.Rules, have.Rules) {
			old := have.rule(r.Claims)
			r.Grants = m.mergeGrants(old.Grants, from.rule(r.Claims).Grants)
			if covered = covered && contains(old.Grants, r.Grants); len(r.Grants) > 0 && merged.rule(r.Claims).Claims == nil {
				merged.Rules = append(merged.Rules, r)
			}
		}
		if !m.have.Origin.OwnProviders[name] {
			m.want.Providers[name] = merged
		} else if !covered {
			m.obstacle(subject("provider", name), "it is this cluster's own, so it does not get the other cluster's rules: add them with 'bucketdb cluster apply'")
		}
	}
}

// checkRootsBuckets reports a public bucket of root that only one of the clusters lets be public.
func (m *merger) checkRootsBuckets() {
	allows := func(d *Document) bool {
		return *cmp.Or(d.Limits[rootUser].Public, d.Limits[api.AllUsers].Public, new(true))
	}
	if allows(m.From) == allows(m.want) {
		return
	}
	text := fmt.Sprintf("its limit public is %t here, and %t at the other cluster: set it with 'bucketdb user limit'", allows(m.want), allows(m.From))
	for name := range m.here {
		if b := m.want.Buckets[name]; b.Owner == rootUser && (policy.Kept([]byte(b.Policy)).AllowsEveryone() || (&policy.List{Grants: b.ACL}).Public()) {
			m.obstacle(subject("user", rootUser), text)
			return
		}
	}
	m.note("%s: %s", subject("user", rootUser), text)
}

// mergeLimits takes the default limits over only if nothing of this cluster's own would inherit them.
// Otherwise each user who arrives gets them as its own.
func (m *merger) mergeLimits() {
	own := maps.Clone(m.have.Origin.OwnUsers)
	delete(own, m.Ignored)
	defaults, inherited := m.From.Limits[api.AllUsers], api.Limits{}
	switch {
	case configtext.Show(defaults) == "", configtext.Show(defaults) == configtext.Show(m.have.Limits[api.AllUsers]):
	case len(own)+len(m.have.Origin.OwnProviders)+len(m.ownedHere()) == 0 && !has(m.have.Limits, api.AllUsers) && !has(m.From.Limits, rootUser):
		m.want.Limits[api.AllUsers] = defaults
	default:
		inherited = defaults
		m.note("the default limits stay this cluster's; the other cluster's hold only for its local users: %s", configtext.Show(defaults))
	}
	for _, name := range slices.Concat(namesIn(m.From.Users, nil), namesIn(m.From.Limits, m.have.Limits)) {
		provider, _, federated := strings.Cut(name, ":")
		switch l := m.From.Limits[name]; {
		case m.isOwn(name) || name == api.AllUsers:
		case federated && has(m.From.Providers, provider):
			m.want.Limits[name] = l
		case has(m.From.Users, name) && has(m.want.Users, name):
			admin, here := m.From.Users[name].Grants[api.AllBuckets] == "owner", m.want.Limits[api.AllUsers]
			if l = inherit(l, inherited, admin); !has(m.have.Users, name) || configtext.Show(inherit(l, here, admin)) != configtext.Show(inherit(m.have.Limits[name], here, admin)) {
				m.want.Limits[name] = l
			}
		}
	}
}

func inherit(l, from api.Limits, isAdministrator bool) api.Limits {
	if l.Public = cmp.Or(l.Public, from.Public); !isAdministrator {
		l.Buckets, l.QuotaBytes, l.QuotaFiles = cmp.Or(l.Buckets, from.Buckets), cmp.Or(l.QuotaBytes, from.QuotaBytes), cmp.Or(l.QuotaFiles, from.QuotaFiles)
		l.QuotaSnapshotBytes = cmp.Or(l.QuotaSnapshotBytes, from.QuotaSnapshotBytes)
		l.RequestsPerSecond, l.BytesPerSecond = cmp.Or(l.RequestsPerSecond, from.RequestsPerSecond), cmp.Or(l.BytesPerSecond, from.BytesPerSecond)
	}
	return l
}

// Restore is TakeOver for a backup, of which a cluster has no record. All its users and providers are its
// own, except those that an interrupted restore can have left: they have nothing that the backup lacks.
func (c Cluster) Restore(t Takeover) *Plan {
	// covers allows for the roles in buckets that an earlier run has restored, and this one does not.
	covers := func(from, have map[string]string) bool {
		all := (&merger{Takeover: t}).mergeGrants(nil, from)
		maps.Copy(all, from)
		return contains(all, have)
	}
	original := c.Origin.Cluster == t.From.Origin.Cluster // there, a user who has less has been deprived of it
	c.Document = c.Clone()
	c.Origin.OwnUsers, c.Origin.OwnProviders = map[string]bool{}, map[string]bool{}
	for name, u := range c.Users {
		if from, found := t.From.Users[name]; original || !found || !contains(from.Keys, u.Keys) || !covers(from.Grants, u.Grants) {
			c.Origin.OwnUsers[name] = true
		}
	}
	for name, p := range c.Providers {
		from := t.From.Providers[name]
		if original || configtext.Show(from.Settings) != configtext.Show(p.Settings) ||
			slices.ContainsFunc(p.Rules, func(r Rule) bool { return !covers(from.rule(r.Claims).Grants, r.Grants) }) {
			c.Origin.OwnProviders[name] = true
		}
	}
	return c.TakeOver(t)
}

func renameInPolicy(text, source, name string) string {
	return regexp.MustCompile(`(:s3:::)`+regexp.QuoteMeta(source)+`([/\\"*])`).ReplaceAllString(text, "${1}"+name+"${2}")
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
	for name, u := range d.Users {
		d.Users[name] = User{u.Keys, m.mergeGrants(nil, u.Grants)}
	}
	for name, p := range d.Providers {
		for i := range p.Rules {
			p.Rules[i].Grants = m.mergeGrants(nil, p.Rules[i].Grants)
		}
		d.Providers[name] = Provider{p.Settings, slices.DeleteFunc(p.Rules, func(r Rule) bool { return len(r.Grants) == 0 })}
	}
}
