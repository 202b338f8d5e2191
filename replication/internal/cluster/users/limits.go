package users

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SetLimits changes the limits of a user, of a provider's rules, or the default.
func (svc *Service) SetLimits(ctx context.Context, mut txn.Mutation, c control.SetLimits) error {
	return svc.change(ctx, mut, "set limits", &control.Command{SetLimits: &c})
}

// QuotaEvaders returns who can create buckets without a quota of bytes although some bucket has a
// quota, in order: users, and "PROVIDER:*" for some of a provider's. It leaves administrators out,
// and reads only cached state.
func (svc *Service) QuotaEvaders() []string {
	users, state := svc.Cached(), svc.Cluster.State()
	if users == nil || state == nil || len(state.Quotas) == 0 {
		return nil
	}
	evaders := map[string]bool{}
	for name, u := range users.ByName {
		if name != control.RootUser && u.Role(object.RootInode) != control.RoleOwner && evades(users.LimitsOf(u, nil)) {
			evaders[name] = true
		}
	}
	federated := slices.Collect(maps.Keys(users.Limits))
	for name := range users.Providers {
		federated = append(federated, name+":*")
	}
	for _, name := range federated {
		if provider, _, ok := strings.Cut(name, ":"); ok && mayEvade(users, users.Providers[provider], name) {
			evaders[name] = true
		}
	}
	return slices.Sorted(maps.Keys(evaders))
}

func evades(l control.EffectiveLimits) bool {
	return l[control.LimitBuckets] > 0 && l[control.LimitQuotaBytes] == control.Unlimited
}

// mayEvade tries a federated user with each rule alone, and with all of them together.
func mayEvade(users *control.Users, p *control.Provider, name string) bool {
	if p == nil {
		return false
	}
	admin := map[uint64]bool{}
	for _, r := range p.Rules {
		admin[r.Condition] = admin[r.Condition] || r.Grant.Bucket == object.RootInode && r.Grant.Role == control.RoleOwner
	}
	maps.DeleteFunc(admin, func(_ uint64, is bool) bool { return is })
	user, conditions := &control.User{Name: name}, slices.Collect(maps.Keys(admin))
	return len(conditions) > 0 && evades(users.LimitsOf(user, conditions)) ||
		slices.ContainsFunc(conditions, func(c uint64) bool { return evades(users.LimitsOf(user, []uint64{c})) })
}
