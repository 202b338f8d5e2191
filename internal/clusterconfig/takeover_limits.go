package clusterconfig

import (
	"cmp"
	"context"
	"maps"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// The default limits travel, because they bound the other cluster's users, and close the buckets of its
// former ones. This cluster's own users first get what they have inherited so far as limits of their own.

// takesDefaultLimits reports whether the other cluster's default replaces this one's. In a restore it does
// so only if nothing is here that inherits it.
func (m *merger) takesDefaultLimits() bool {
	if !m.restores {
		return true
	}
	for name := range m.have.Buckets {
		if m.isOwnBucket(name) {
			return false
		}
	}
	return !m.original && len(m.have.Origin.OwnUsers)+len(m.have.Origin.OwnProviders) == 0 && !has(m.have.Limits, api.AllUsers)
}

// pinOwnLimits changes have as if that had been done.
func (m *merger) pinOwnLimits() {
	old, next := ParseLimits(m.have.Limits[api.AllUsers]), ParseLimits(m.From.Limits[api.AllUsers])
	pin := func(whose, prefix string, change api.LimitsChange, l *api.Limits, isAdministrator bool) {
		own, pinned := ParseLimits(*l), control.Limits{}
		for _, limit := range AllLimits() {
			if limit == control.LimitRotateKeys && change.Provider != "" {
				continue // a rule cannot have it
			}
			if _, set := own[limit]; !set && valueOf(old, limit) != valueOf(next, limit) && (!isAdministrator || limit == control.LimitPublic) {
				pinned[limit] = valueOf(old, limit)
			}
		}
		if len(pinned) == 0 {
			return
		}
		maps.Copy(own, pinned)
		*l, change.Set = LimitsOf(own), LimitsOf(pinned)
		m.add(Change{Subject: whose, Setting: prefix + "limits that it has inherited", New: configtext.Show(change.Set), prepares: true,
			take: func(ctx context.Context, c *api.Client) error { return c.SetLimits(ctx, change) }})
	}
	for name := range sorted(m.have.Origin.OwnUsers) {
		l := m.have.Limits[name]
		pin(subject("user", name), "", api.LimitsChange{User: name}, &l, m.have.Users[name].isAdministrator())
		if l != (api.Limits{}) {
			m.have.Limits[name] = l
		}
	}
	for name := range sorted(m.have.Origin.OwnProviders) {
		rules := m.have.Providers[name].Rules
		for i, r := range rules {
			pin(subject("provider", name), configtext.Show(r.Claims)+": ", api.LimitsChange{Provider: name, Claims: r.Claims}, &rules[i].Limits,
				User{Grants: r.Grants}.isAdministrator())
		}
	}
}

func valueOf(limits control.Limits, l control.Limit) int64 {
	if value, set := limits[l]; set {
		return value
	}
	return l.Unset()
}

func (u User) isAdministrator() bool { return u.Grants[api.AllBuckets] == "owner" }

func (m *merger) mergeLimits(takesDefault bool) {
	theirs, inherited := m.From.Limits[api.AllUsers], api.Limits{}
	if takesDefault {
		m.want.Limits[api.AllUsers], m.want.Limits[rootUser] = theirs, api.Limits{Public: m.From.Limits[rootUser].Public}
	} else if configtext.Show(theirs) != configtext.Show(m.have.Limits[api.AllUsers]) && configtext.Show(theirs) != "" && !m.original {
		inherited = theirs
		m.note("the default limits stay this cluster's; the other cluster's hold only for its local users: %s", configtext.Show(theirs))
	}
	for _, name := range append(namesIn(m.From.Users, nil), namesIn(m.From.Limits, m.have.Limits)...) {
		provider, _, federated := strings.Cut(name, ":")
		switch l := m.From.Limits[name]; {
		case name == api.AllUsers || name == rootUser:
		case federated && has(m.From.Providers, provider) && (!m.isOwn(name) || !has(m.have.Limits, name) && !m.restores):
			m.want.Limits[name] = l
		case has(m.From.Users, name) && !m.isOwn(name):
			m.want.Limits[name] = inherit(l, inherited, m.From.Users[name].isAdministrator())
		}
	}
	m.keepOwnBuckets()
}

// keepOwnBuckets does not let the limits of root, or the default, open or close an own bucket. keepClosed
// then sees to those that have arrived.
func (m *merger) keepOwnBuckets() {
	for name, b := range sorted(m.have.Buckets) {
		was := m.have.mayBePublic(b.Owner)
		switch {
		case !m.isOwnBucket(name) || was == m.want.mayBePublic(b.Owner) || has(m.From.Users, b.Owner):
		case bucketsettings.IsPublic(b) && (!was || b.Owner == rootUser):
			whose := cmp.Or(when(b.Owner == rootUser || has(m.want.Users, b.Owner), b.Owner), api.AllUsers)
			l := m.want.Limits[whose]
			l.Public = &was
			m.want.Limits[whose] = l
			if was {
				m.pinRoot()
			}
			m.note("the limit public of %s stays %t, for this cluster's %s", configtext.Quoted(whose), was, subject("bucket", name))
		case !was && b.Ownership != policy.OwnerEnforced: // its objects may have public ACLs
			block := *cmp.Or(b.PublicAccessBlock, new(bucketsettings.Block))
			block.IgnorePublicAcls = true
			b.PublicAccessBlock = &block
			m.want.Buckets[name] = b
		}
	}
}

// pinRoot lets root's buckets be public by a limit of its own, before the default can close them.
func (m *merger) pinRoot() {
	if m.have.Limits[rootUser].Public != nil {
		return
	}
	public := api.Limits{Public: new(true)}
	m.have.Limits[rootUser] = public
	m.add(Change{Subject: subject("user", rootUser), Setting: "limits that it has inherited", New: configtext.Show(public), prepares: true,
		take: func(ctx context.Context, c *api.Client) error {
			return c.SetLimits(ctx, api.LimitsChange{User: rootUser, Set: public})
		}})
}

// mayBePublic reports whether the limits let the buckets of an owner be public, rules of providers apart.
func (d *Document) mayBePublic(owner string) bool {
	return *cmp.Or(d.Limits[owner].Public, d.Limits[api.AllUsers].Public, new(true))
}

func inherit(l, from api.Limits, isAdministrator bool) api.Limits {
	l.Public = cmp.Or(l.Public, from.Public)
	if !isAdministrator {
		l.Buckets, l.QuotaBytes, l.QuotaFiles = cmp.Or(l.Buckets, from.Buckets), cmp.Or(l.QuotaBytes, from.QuotaBytes), cmp.Or(l.QuotaFiles, from.QuotaFiles)
		l.QuotaSnapshotBytes, l.RotateKeys = cmp.Or(l.QuotaSnapshotBytes, from.QuotaSnapshotBytes), cmp.Or(l.RotateKeys, from.RotateKeys)
		l.RequestsPerSecond, l.BytesPerSecond = cmp.Or(l.RequestsPerSecond, from.RequestsPerSecond), cmp.Or(l.BytesPerSecond, from.BytesPerSecond)
	}
	return l
}
