package protect_test

import (
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file is the model of the rules in docs/operate/sites.md, for TestSwitchesAndRestoresNeverLetAnyoneBackIn.
// It knows users, keys and buckets by numbers that are never used twice, and never by their names.

const allBuckets = -1

type modelUser struct {
	id    int
	keys  []int
	roles map[int]string // by bucket, or allBuckets
}

type modelBucket struct {
	id     int
	public bool
	// Its owner and the user whom its policy admits are names, as in the product.
	owner, reader string
}

// modelConfiguration is what travels.
type modelConfiguration struct {
	users   map[string]modelUser
	buckets map[string]modelBucket
}

func (c modelConfiguration) clone() modelConfiguration {
	users := map[string]modelUser{}
	for name, u := range c.users {
		users[name] = modelUser{u.id, slices.Clone(u.keys), maps.Clone(u.roles)}
	}
	return modelConfiguration{users, maps.Clone(c.buckets)}
}

// holder returns the user who has a key.
func (c modelConfiguration) holder(key int) (name string, u modelUser, found bool) {
	for name, u := range c.users {
		if slices.Contains(u.keys, key) {
			return name, u, true
		}
	}
	return "", modelUser{}, false
}

// without returns a configuration without the removed users and keys.
func (c modelConfiguration) without(removed map[int]bool) modelConfiguration {
	c = c.clone()
	for name, u := range c.users {
		u.keys = slices.DeleteFunc(u.keys, func(key int) bool { return removed[key] })
		c.users[name] = u
		if removed[u.id] {
			delete(c.users, name)
		}
	}
	return c
}

// among returns a configuration for the buckets that exist now. Those that it lacks are private.
func (c modelConfiguration) among(now map[string]modelBucket) modelConfiguration {
	c = c.clone()
	earlier := c.buckets
	c.buckets = map[string]modelBucket{}
	for name, b := range now {
		c.buckets[name] = modelBucket{id: b.id}
		if earlier[name].id == b.id {
			c.buckets[name] = earlier[name]
		}
	}
	return c
}

// modelSite is what one site knows.
type modelSite struct {
	serves bool
	// served is the configuration with which it serves, or has last served.
	served  modelConfiguration
	removed map[int]bool // users and keys
	// own has the role in all buckets of each own user, by key. The first of them owns the bucket local.
	own        map[int]string
	localOwner int
	// granted has the buckets in which a user was given a role during this standby.
	granted map[[2]int]bool
}

// mayRead reports whether a key, or for 0 an anonymous client, may read a bucket. live is zero for one that the
// other site has deleted, and for the site's own.
func (s *modelSite) mayRead(key int, live modelBucket, isLocal bool) bool {
	name, u, travels := s.served.holder(key)
	role, isOwn := s.own[key]
	switch {
	case key != 0 && !travels && !isOwn:
		return false
	case role != "", isLocal && key == s.localOwner:
		return true
	case !s.serves && !isLocal:
		return travels && s.granted[[2]int{u.id, live.id}]
	case u.roles[allBuckets] != "":
		return true
	}
	return live.id != 0 && (live.public || travels && (u.roles[live.id] != "" || name == live.owner || name == live.reader))
}

func (s *modelSite) mayAdminister(key int) bool {
	_, u, _ := s.served.holder(key)
	return s.own[key] == "owner" || s.serves && u.roles[allBuckets] == "owner"
}

// modelKeys has every key that has ever existed, by its number.
type modelKeys map[int]api.Credentials
