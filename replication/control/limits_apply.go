package control

import (
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SetLimits changes some limits of a User, who may be AllUsers, or of the rules of a Provider that
// have exactly these Claims. It needs formats.UserLimits.
type SetLimits struct {
	User     string  `cbor:"1,keyasint,omitempty"`
	Provider string  `cbor:"2,keyasint,omitempty"`
	Claims   []Claim `cbor:"3,keyasint,omitempty"` // sorted by name

	Set     Limits  `cbor:"4,keyasint,omitempty"`
	Inherit []Limit `cbor:"5,keyasint,omitempty"`
	// Conditions, if there are any, replace those in UserLimits.
	Conditions []uint64 `cbor:"6,keyasint,omitempty"`
}

// Validate reports what is wrong with the limits, as KindInvalid.
func (limits Limits) Validate() error {
	least := [limitCount]int64{LimitQuotaBytes: 1, LimitQuotaFiles: 1, LimitQuotaSnapshotBytes: 1, LimitRequests: 1, LimitBytes: LeastRate}
	for _, l := range slices.Sorted(maps.Keys(limits)) {
		switch {
		case l >= limitCount:
			return object.Errorf(object.KindInvalid, "there is no limit with the number %d", l)
		case limits[l] < least[l]:
			return object.Errorf(object.KindInvalid, "the limit %s is %d: give at least %d, or make it unlimited", l, limits[l], least[l])
		}
	}
	return nil
}

// ValidateFederated is Validate for the limits of a provider's rule, or of one of its users.
func (limits Limits) ValidateFederated() error {
	if _, set := limits[LimitRotateKeys]; set {
		return object.Errorf(object.KindInvalid, "the users of a provider have no access keys, so the limit %s does not apply to them", LimitRotateKeys)
	}
	return limits.Validate()
}

// Needs returns the newest feature that the change depends on.
func (c *SetLimits) Needs() formats.Feature {
	if _, set := c.Set[LimitRotateKeys]; set {
		return formats.KeyRotation
	}
	return formats.UserLimits
}

func (c *SetLimits) check() *Result {
	if (c.User == "") == (c.Provider == "") || c.User != "" && len(c.Claims) > 0 {
		return failf(object.KindInvalid, "limits need either a user, which is * for the default, or a provider and claims")
	}
	validate := c.Set.Validate
	if c.Provider != "" || strings.Contains(c.User, ":") {
		validate = c.Set.ValidateFederated
	}
	if err := validate(); err != nil {
		return failed(err)
	}
	for _, l := range slices.Sorted(maps.Keys(c.Set)) {
		switch {
		case slices.Contains(c.Inherit, l):
			return failf(object.KindInvalid, "the limit %s cannot be both set and inherited", l)
		case c.User == RootUser && l != LimitPublic:
			return failf(object.KindInvalid, "root has no limits, except whether its buckets may be public")
		}
	}
	return nil
}

func (c *SetLimits) applyTo(old Limits) Limits {
	limits := Limits{}
	maps.Copy(limits, old)
	maps.Copy(limits, c.Set)
	for _, l := range c.Inherit {
		delete(limits, l)
	}
	return limits
}

func (s *change) setLimits(c *SetLimits) *Result {
	if bad := c.check(); bad != nil {
		return bad
	}
	users := load(s, usersKey(), decodeUsersRecord)
	if users == nil {
		users = &usersRecord{}
	}
	users.Generation++
	s.store(usersKey(), users)
	if c.Provider != "" {
		return s.limitRule(c)
	}
	return s.limitUser(c)
}

func (s *change) limitUser(c *SetLimits) *Result {
	if c.User != AllUsers {
		if bad := s.checkUserName(c.User); bad != nil {
			return bad
		}
	}
	key := accessKeyOf(accessLimits, c.User)
	r := load(s, key, decodeUserLimits)
	if r == nil {
		r = &UserLimits{}
	}
	if r.Limits = c.applyTo(r.Limits); len(c.Conditions) > 0 {
		r.Conditions = c.Conditions
	}
	if len(r.Limits)+len(r.Conditions) == 0 {
		s.put(key, nil, nil)
	} else {
		s.store(key, r)
	}
	return done()
}

func (s *change) limitRule(c *SetLimits) *Result {
	p, bad := s.existingProvider(c.Provider)
	if bad != nil {
		return bad
	}
	i := slices.IndexFunc(p.Rules, func(r Rule) bool { return slices.Equal(r.Claims, c.Claims) })
	if i < 0 {
		return failf(object.KindNotFound, "provider %s has no rule with exactly these claims: 'bucketdb provider list' lists the rules", p.Name)
	}
	if p.Limits == nil {
		p.Limits = map[uint64]Limits{}
	}
	p.Limits[p.Rules[i].Condition] = c.applyTo(p.Limits[p.Rules[i].Condition])
	p.pruneLimits()
	s.store(accessKeyOf(accessProvider, c.Provider), p)
	return done()
}

// pruneLimits drops the limits that are empty, or whose last rule is gone.
func (p *Provider) pruneLimits() {
	maps.DeleteFunc(p.Limits, func(condition uint64, l Limits) bool {
		return len(l) == 0 || !slices.ContainsFunc(p.Rules, func(r Rule) bool { return r.Condition == condition })
	})
}

// AdmitBucket applies a user's limits within the entry that gives a new bucket its name. It needs
// formats.UserLimits. See "Limits of users" in DESIGN.md.
type AdmitBucket struct {
	Bucket object.InodeID `cbor:"1,keyasint,omitempty"`
	Quota  Quota          `cbor:"2,keyasint"`
	// Creator, if set, makes the command KindConflict unless Creations still returns Seen.
	Creator string `cbor:"3,keyasint,omitempty"`
	Seen    uint64 `cbor:"4,keyasint,omitempty"`
}

// Users share 256 counters, so that none has to be deleted. A collision costs a retry.
func creationsKey(user string) []byte {
	return []byte{keyAccess, accessCreations, byte(crc32.ChecksumIEEE([]byte(user)))}
}

// Creations returns a number that rises whenever a user creates a bucket under LimitBuckets.
func Creations(r Reader, user string) (n uint64, err error) {
	b, found, err := r.Get(creationsKey(user))
	if err == nil && found {
		err = decode("count of created buckets", b, &n)
	}
	return n, err
}

func (s *change) admitBucket(c *AdmitBucket) *Result {
	if c.Creator != "" && s.err == nil {
		var n uint64
		if n, s.err = Creations(s.txn, c.Creator); n != c.Seen {
			return failf(object.KindConflict, "user %s created another bucket concurrently: try again", c.Creator)
		}
		s.store(creationsKey(c.Creator), n+1)
	}
	if c.Quota == (Quota{}) {
		return done()
	}
	s.bumpForSettings()
	return s.setQuota(&SetQuota{Bucket: c.Bucket, Quota: c.Quota})
}
