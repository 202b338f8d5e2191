package clusterconfig

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file has a takeover's users and providers.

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
		case m.restores || name == m.Ignored:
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

// disable keeps a user that the configuration lacks from doing anything.
func (m *merger) disable(name string) {
	moved := m.From.holders()
	maps.DeleteFunc(m.want.Users[name].Keys, func(id, _ string) bool { return has(moved, id) })
	m.disabled[name] = true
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
	case sameIssuer && !m.restores:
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
