package control

import (
	"math"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Limit is something that an administrator can bound for a user. The numbers are stored.
type Limit uint8

// The limits. For each, a higher value allows more.
const (
	LimitBuckets            Limit = iota // how many buckets the user may have
	LimitQuotaBytes                      // the Quota of each bucket that the user creates
	LimitQuotaFiles                      // likewise
	LimitQuotaSnapshotBytes              // likewise
	LimitPublic                          // 0: the user's buckets may not be public
	LimitRequests                        // per second and node
	LimitBytes                           // likewise
	LimitRotateKeys                      // not 0: the user may rotate its own keys. Since formats.KeyRotation
	limitCount
)

// String is the limit's name in the REST API.
func (l Limit) String() string {
	return name([]string{"buckets", "quota_bytes", "quota_files", "quota_snapshot_bytes", "public", "requests_per_second", "bytes_per_second",
		"rotate_keys"}, int(l))
}

// Unset returns the value that the limit has if nothing sets it. Only the rotation of keys is
// forbidden until an administrator allows it.
func (l Limit) Unset() int64 {
	if l == LimitRotateKeys {
		return 0
	}
	return Unlimited
}

const (
	// Unlimited is the value of a limit that bounds nothing.
	Unlimited int64 = math.MaxInt64
	// AllUsers, in place of a user's name, stands for the cluster's default.
	AllUsers = "*"
)

// Limits are those that were set for a user, for a provider's rule or as the default. A missing one
// is inherited.
type Limits map[Limit]int64

// UserLimits is key A l. Since formats.UserLimits.
type UserLimits struct {
	Limits Limits `cbor:"1,keyasint,omitempty"`
	// Conditions are those that a federated user met when last making something public. Anonymous
	// requests are authorized by them, because those come without the owner's session.
	Conditions []uint64 `cbor:"2,keyasint,omitempty"`
}

// EffectiveLimits has the value of each Limit for one caller. Its length is part of the released API, so
// Users.MayRotateKeys reports LimitRotateKeys.
type EffectiveLimits [LimitBytes + 1]int64

// OrZero returns a limit for code in which 0 bounds nothing.
func (e *EffectiveLimits) OrZero(l Limit) int64 {
	if e[l] == Unlimited {
		return 0
	}
	return e[l]
}

// LimitsOf returns the limits of a user, or for nil the default. conditions are those that a
// federated user has met. Each limit is the user's own, or else the highest that a matching rule
// sets, or else the default. It does not allocate.
//
// Administrators inherit only LimitPublic from the default, and set their buckets' quotas themselves.
func (u *Users) LimitsOf(user *User, conditions []uint64) (e EffectiveLimits) {
	var own Limits
	var provider *Provider
	admin, defaults := false, u.Limits[AllUsers].Limits
	if user != nil {
		own, provider = u.Limits[user.Name].Limits, u.providerOf(user.Name)
		admin = user.Name == RootUser || user.Role(object.RootInode) == RoleOwner
	}
	for l := range Limit(len(e)) {
		value, found := own[l]
		if !found && provider != nil {
			value, found = provider.highest(l, conditions)
		}
		if !found && (!admin || l == LimitPublic) {
			value, found = defaults[l]
		}
		if !found || admin && l >= LimitQuotaBytes && l <= LimitQuotaSnapshotBytes {
			value = Unlimited
		}
		e[l] = value
	}
	if user != nil && user.Guest && !admin {
		e[LimitBuckets] = 0
	}
	return e
}

// MayRotateKeys reports whether the limits let a local user rotate its own keys. user may be nil. The keys
// of a guest are managed at the site that serves, and an administrator inherits no such limit.
func (u *Users) MayRotateKeys(user *User) bool {
	if user == nil || user.Guest {
		return false
	}
	value, found := u.Limits[user.Name].Limits[LimitRotateKeys]
	if !found && user.Name != RootUser && user.Role(object.RootInode) != RoleOwner {
		value = u.Limits[AllUsers].Limits[LimitRotateKeys]
	}
	return value != 0
}

func (u *Users) providerOf(user string) *Provider {
	if provider, _, federated := strings.Cut(user, ":"); federated {
		return u.Providers[provider]
	}
	return nil
}

func (p *Provider) highest(l Limit, conditions []uint64) (value int64, found bool) {
	for _, condition := range conditions {
		if v, ok := p.Limits[condition][l]; ok {
			value, found = max(value, v), true
		}
	}
	return value, found
}

// MayBePublic reports whether the buckets of an owner may be public. A federated owner whose
// conditions were never recorded could match any rule, so the strictest counts.
func (u *Users) MayBePublic(owner string) bool {
	user, conditions := &User{Name: owner}, u.Limits[owner].Conditions
	if p := u.providerOf(owner); p != nil && conditions == nil {
		for condition := range p.Limits {
			if u.LimitsOf(user, []uint64{condition})[LimitPublic] == 0 {
				return false
			}
		}
	}
	return u.LimitsOf(user, conditions)[LimitPublic] != 0
}

func (u *Users) loadLimits(r Reader) error {
	u.Limits = map[string]UserLimits{}
	return r.Ascend([]byte{keyAccess, accessLimits}, []byte{keyAccess, accessLimits + 1}, func(k, v []byte) (bool, error) {
		l, err := decodeUserLimits(v)
		u.Limits[string(k[2:])] = *l
		return true, err
	})
}

func decodeUserLimits(b []byte) (*UserLimits, error) {
	l := &UserLimits{}
	return l, decode("limits of a user", b, l)
}
