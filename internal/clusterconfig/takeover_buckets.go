package clusterconfig

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file has a takeover's buckets, and their names.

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
