package clusterconfig

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// Owners, policies and ACLs name users. So a user from the other cluster must keep its name, and a user of
// this cluster who has that name gets another, here and in this cluster's own buckets. Its keys and its
// roles stay, so its programs notice nothing.

// separateNames renames what has a name that the configuration uses for something else. It changes have as
// if that had been done. The ACLs of objects may still name the users who were removed there.
func (m *merger) separateNames(removed []api.Removal) {
	if m.original {
		return
	}
	used := m.namesInUse()
	for _, r := range removed {
		if r.WithUser {
			used[r.User] = true
		}
	}
	for name := range sorted(used) {
		switch {
		case name == rootUser || m.fixed[subject("user", name)]:
		case m.have.Origin.OwnUsers[name]:
			m.renameUser(name, freeName(name, 64, func(n string) bool { return used[n] || has(m.have.Users, n) }))
		case has(m.From.Users, name) && !has(m.have.Users, name):
			m.disown(name, freeName(name, 64, func(n string) bool { return used[n] || has(m.have.Users, n) }))
		}
	}
	m.separateProviders()
}

// separateProviders has each of the configuration's providers get its name, and its issuer no other.
func (m *merger) separateProviders() {
	issuers := map[string]string{}
	maps.Copy(issuers, m.have.Origin.FormerProviders)
	for name, p := range m.have.Providers {
		issuers[name] = p.Settings.Issuer
	}
	rename := func(name, newName string) {
		m.renameProvider(name, newName)
		issuers = renamed(issuers, map[string]string{name: newName})
	}
	for name, from := range sorted(m.From.Providers) {
		if has(issuers, name) && issuers[name] != from.Settings.Issuer {
			rename(name, freeName(name, 32, func(n string) bool { return has(issuers, n) || has(m.From.Providers, n) }))
		}
	}
	for name, from := range sorted(m.From.Providers) {
		for other, issuer := range sorted(issuers) {
			if issuer == from.Settings.Issuer && !has(issuers, name) {
				rename(other, name)
			}
		}
	}
}

// namesInUse returns the users of the configuration, and those that its buckets name and did not name here.
func (m *merger) namesInUse() map[string]bool {
	used := map[string]bool{}
	for name := range m.From.Users {
		used[name] = true
	}
	for source, name := range m.Arrived {
		earlier := usersIn(m.have.Buckets[name])
		for user := range usersIn(m.From.Buckets[source]) {
			if !earlier[user] || m.restores { // a restore has written the owner and the policy itself
				used[user] = true
			}
		}
	}
	return used
}

func usersIn(b Bucket) map[string]bool {
	users := map[string]bool{}
	bucketsettings.RenameUsers(&b, func(user string) string {
		users[user] = true
		return user
	})
	return users
}

// freeName returns NAME-own, or with a number after it the first such name that is not taken.
func freeName(name string, longest int, taken func(string) bool) string {
	for n := 1; ; n++ {
		suffix := "-own" + when(n > 1, fmt.Sprint(n))
		if free := name[:min(len(name), longest-len(suffix))] + suffix; !taken(free) {
			return free
		}
	}
}

// renameInOwnBuckets changes have, and returns the requests that change the cluster likewise.
func (m *merger) renameInOwnBuckets(rename func(user string) string) (requests []request) {
	for name, old := range sorted(m.have.Buckets) {
		if !m.isOwnBucket(name) {
			continue
		}
		b := old
		bucketsettings.RenameUsers(&b, rename)
		m.have.Buckets[name] = b
		for _, s := range bucketsettings.All() {
			if d := s.Compare(old, b); d.Old != d.New {
				requests = append(requests, writing(s, name, b))
			}
		}
	}
	return requests
}

// inTurn returns the request that makes some others, and stops at the first that fails.
func inTurn(requests ...request) request {
	return func(ctx context.Context, c *api.Client) (err error) {
		for i := 0; i < len(requests) && err == nil; i++ {
			err = requests[i](ctx, c)
		}
		return err
	}
}

// renameUser changes the buckets first, so that a repetition still finds the user in the way.
func (m *merger) renameUser(name, newName string) {
	requests := m.renameInOwnBuckets(func(user string) string {
		if user == name {
			return newName
		}
		return user
	})
	names, have := map[string]string{name: newName}, m.have.Document
	have.Users, have.Limits = renamed(have.Users, names), renamed(have.Limits, names)
	have.Origin.OwnUsers, have.Origin.Disabled = renamed(have.Origin.OwnUsers, names), renamed(have.Origin.Disabled, names)
	m.disabled = renamed(m.disabled, names)
	for _, follower := range []*string{&m.have.Caller, &m.Ignored} {
		if *follower == name {
			*follower = newName
		}
	}
	m.add(Change{Subject: subject("user", name), Setting: "name of this cluster's own", Old: configtext.Quoted(name), New: configtext.Quoted(newName), prepares: true,
		Warning: "that name stands for another user at the other cluster; its keys and roles stay",
		take: inTurn(append(requests, func(ctx context.Context, c *api.Client) error {
			return c.ChangeUser(ctx, name, api.UserChange{Name: newName})
		})...)})
}

// disown keeps a user who arrives from getting the own buckets of a former user of that name.
func (m *merger) disown(user, newOwner string) {
	for name, b := range sorted(m.have.Buckets) {
		if b.Owner == user && m.isOwnBucket(name) && !(m.restores && m.From.Buckets[name].Owner == user) {
			b.Owner = newOwner
			m.have.Buckets[name] = b
			m.add(Change{Subject: BucketSubject(name), Setting: "owner", Old: configtext.Quoted(user), New: configtext.Quoted(newOwner), prepares: true,
				take: writing(bucketsettings.Owner, name, b)})
		}
	}
}

func (m *merger) renameProvider(name, newName string) {
	rename := func(user string) string {
		if subject, found := strings.CutPrefix(user, name+":"); found {
			return newName + ":" + subject
		}
		return user
	}
	change := Change{Subject: subject("provider", name), Setting: "name of this cluster's own", Old: configtext.Quoted(name), New: configtext.Quoted(newName), prepares: true,
		Warning: "its users sign in again"}
	if m.signsCallerIn(name) {
		m.addUnless(locksOut, change)
		return
	}
	change.take = inTurn(append(m.renameInOwnBuckets(rename), func(ctx context.Context, c *api.Client) error { return c.RenameProvider(ctx, name, newName) })...)
	names, have := map[string]string{name: newName}, m.have.Document
	have.Providers, have.Origin.OwnProviders = renamed(have.Providers, names), renamed(have.Origin.OwnProviders, names)
	users := map[string]string{}
	for user := range have.Limits {
		users[user] = rename(user)
	}
	have.Limits = renamed(have.Limits, users)
	m.add(change)
}
