package clusterconfig

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// Revival names the removed users, access keys and buckets that are to return. "*" names all.
type Revival []string

// Has reports whether a name is among them.
func (r Revival) Has(name string) bool { return slices.Contains(r, name) || slices.Contains(r, "*") }

// includes reports whether a user returns, which it does with any of its keys.
func (r Revival) includes(name string, u User) bool {
	return r.Has(name) || slices.ContainsFunc(namesIn(u.Keys, nil), r.Has)
}

// Check refuses a name that stands for nothing in a document.
func (r Revival) Check(d *Document, buckets bool) (err error) {
	for _, name := range r {
		switch bucket, isBucket := strings.CutPrefix(name, BucketPrefix); {
		case name == "*", has(d.Users, name), has(d.holders(), name), buckets && isBucket && has(d.Buckets, bucket):
		case buckets && has(d.Buckets, name):
			err = errors.Join(err, invalid("--revive names the bucket %q: write %s%s", name, BucketPrefix, name))
		default:
			err = errors.Join(err, invalid("--revive names %q, which the configuration does not have", name))
		}
	}
	return err
}

// BucketPrefix precedes the name of a bucket in a Revival, since a user may have the same.
const BucketPrefix = "bucket:"

const wasRemoved = "it was removed"

func revivalHint(name string) string {
	return fmt.Sprintf("--revive %s brings it back", configtext.Quoted(name))
}

// removals are removed keys, by fingerprint.
type removals map[string]api.Removal

func removalsOf(list []api.Removal) removals {
	r := removals{}
	for _, one := range list {
		r[one.Key] = one
	}
	return r
}

func (r removals) hasKey(id, secret string) bool { return has(r, control.Fingerprint(id, secret)) }

// hasUser reports whether a user was removed. Any key that it ever had identifies it.
func (r removals) hasUser(name string, u User) bool {
	return r.some(u, func(one api.Removal) bool { return one.WithUser && one.User == name })
}

// some reports whether the removal of one of a user's keys matches. Without its secret, a key is known by
// its ID.
func (r removals) some(u User, matches func(api.Removal) bool) bool {
	for id, secret := range u.Keys {
		if one, found := r[control.Fingerprint(id, secret)]; found && matches(one) {
			return true
		}
	}
	if !slices.Contains(slices.Collect(maps.Values(u.Keys)), Hidden) {
		return false
	}
	for _, one := range r {
		if u.Keys[one.ID] == Hidden && matches(one) {
			return true
		}
	}
	return false
}

// learn adds another cluster's removals to those that the plan knows. It returns the ones that the cluster
// is to remember, which are not those that are revived in a document.
func (p *planner) learn(list []api.Removal, d *Document) (unknown []api.Removal) {
	revived := map[string]bool{}
	for name, u := range d.Users {
		for id, secret := range u.Keys {
			revived[control.Fingerprint(id, secret)] = p.revive.Has(name) || p.revive.Has(id)
		}
	}
	for _, one := range list {
		known, found := p.removed[one.Key]
		if (!found || one.WithUser && !known.WithUser) && (control.Removal{Key: one.Key, ID: one.ID, User: one.User}).Validate() == nil {
			p.removed[one.Key] = one
			if !revived[one.Key] {
				unknown = append(unknown, one)
			}
		}
	}
	return unknown
}

func (p *planner) remember(unknown []api.Removal) {
	if len(unknown) == 0 {
		return
	}
	p.add(Change{Subject: "cluster", Setting: "removed keys to remember", New: fmt.Sprint(len(unknown)), prepares: true,
		take: func(ctx context.Context, c *api.Client) error {
			for part := range slices.Chunk(unknown, api.MaxRemovals) {
				if err := c.RememberRemovals(ctx, part); err != nil {
					return err
				}
			}
			return nil
		}})
}
