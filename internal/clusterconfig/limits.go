package clusterconfig

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// AllLimits lists the limits that a user can have.
func AllLimits() []control.Limit {
	return append(slices.Sorted(maps.Keys(numbersOf(new(api.Limits)))), control.LimitPublic, control.LimitRotateKeys)
}

// switchesOf returns the fields of the limits that are either yes or no.
func switchesOf(l *api.Limits) map[control.Limit]**bool {
	return map[control.Limit]**bool{control.LimitPublic: &l.Public, control.LimitRotateKeys: &l.RotateKeys}
}

// numbersOf returns the fields of the other limits.
func numbersOf(l *api.Limits) map[control.Limit]**int64 {
	return map[control.Limit]**int64{control.LimitBuckets: &l.Buckets, control.LimitQuotaBytes: &l.QuotaBytes,
		control.LimitQuotaFiles: &l.QuotaFiles, control.LimitQuotaSnapshotBytes: &l.QuotaSnapshotBytes,
		control.LimitRequests: &l.RequestsPerSecond, control.LimitBytes: &l.BytesPerSecond}
}

// ParseLimits converts limits to their stored form.
func ParseLimits(in api.Limits) control.Limits {
	out := control.Limits{}
	for l, field := range numbersOf(&in) {
		if value := *field; value != nil && *value == api.Unlimited {
			out[l] = control.Unlimited
		} else if value != nil {
			out[l] = *value
		}
	}
	for l, field := range switchesOf(&in) {
		if allowed := *field; allowed != nil && *allowed {
			out[l] = control.Unlimited
		} else if allowed != nil {
			out[l] = 0
		}
	}
	return out
}

// LimitsOf is the inverse of ParseLimits.
func LimitsOf(in control.Limits) (out api.Limits) {
	for l, field := range numbersOf(&out) {
		if value, set := in[l]; value == control.Unlimited {
			*field = new(api.Unlimited)
		} else if set {
			*field = &value
		}
	}
	for l, field := range switchesOf(&out) {
		if value, set := in[l]; set {
			*field = new(value != 0)
		}
	}
	return out
}

// DropUnusedLimits removes the limits of the users and providers that the document lacks.
func (d *Document) DropUnusedLimits() {
	maps.DeleteFunc(d.Limits, func(name string, _ api.Limits) bool {
		if provider, _, federated := strings.Cut(name, ":"); federated {
			return !has(d.Providers, provider)
		}
		return name != api.AllUsers && name != rootUser && !has(d.Users, name)
	})
}

// CanonicalUser returns a user's name. A subject may be escaped, as in that name, or written as the
// provider shows it.
func CanonicalUser(user string) string {
	if provider, subject, federated := strings.Cut(user, ":"); federated {
		if plain, err := url.PathUnescape(subject); err != nil || control.FederatedUser(provider, plain) != user {
			user = control.FederatedUser(provider, subject)
		}
	}
	return user
}

// ParseClaims converts the claims of a rule to their stored form.
func ParseClaims(in map[string]string) (claims []control.Claim) {
	for name, value := range sorted(in) {
		claims = append(claims, control.Claim{Name: name, Value: value})
	}
	return claims
}

// ParseProvider converts the settings of a provider to their stored form.
func ParseProvider(in api.ProviderSettings) *control.ProviderSettings {
	const tooLong = int64(1000 * time.Hour / time.Second) // and far from an overflow
	return &control.ProviderSettings{Issuer: in.Issuer, ClientID: in.ClientID, ClientSecret: in.ClientSecret, Audiences: in.Audiences,
		Scopes: in.Scopes, DashboardURLs: in.DashboardURLs, CA: in.CA,
		MaxSession: cmp.Or(time.Duration(max(-1, min(in.MaxSession, tooLong)))*time.Second, control.LongestSession)}
}
