package users

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// listLimits is GET /limits.
func (s *Service) listLimits(c *gin.Context) error {
	users, err := s.Node.UsersNow(c.Request.Context())
	if err != nil {
		return err
	}
	admin, err := s.Guard.Everywhere(c, auth.Own)
	if err != nil {
		return err
	}
	out := api.LimitsList{Stored: []api.StoredLimits{}}
	if s.Guard.Required(c) {
		caller := rest.Caller(c)
		out.Effective = effectiveLimits(auth.LimitsOf(users, caller), users.MayRotateKeys(users.ByName[caller.User]))
	}
	if admin {
		for _, name := range slices.Sorted(maps.Keys(users.Limits)) {
			if l := users.Limits[name].Limits; len(l) > 0 {
				out.Stored = append(out.Stored, api.StoredLimits{User: name, Limits: clusterconfig.LimitsOf(l)})
			}
		}
		for _, name := range slices.Sorted(maps.Keys(users.Providers)) {
			out.Stored = append(out.Stored, limitsOfRules(users.Providers[name])...)
		}
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// setLimits is PATCH /limits.
func (s *Service) setLimits(c *gin.Context) error {
	ctx, in, err := rest.JSONMutation[api.LimitsChange](c, s.IO)
	if err != nil {
		return err
	}
	change := control.SetLimits{User: clusterconfig.CanonicalUser(in.User), Provider: in.Provider, Claims: clusterconfig.ParseClaims(in.Claims), Set: clusterconfig.ParseLimits(in.Set)}
	all := clusterconfig.AllLimits()
	for _, name := range in.Inherit {
		i := slices.IndexFunc(all, func(l control.Limit) bool { return l.String() == name })
		if i < 0 {
			return object.Errorf(object.KindInvalid, "there is no limit %.100q: the limits are %v", name, all)
		}
		change.Inherit = append(change.Inherit, all[i])
	}
	if len(change.Set)+len(change.Inherit) == 0 {
		return object.Errorf(object.KindInvalid, "nothing to change: give set, inherit or both")
	}
	detail, err := json.Marshal(in)
	if err != nil {
		return err
	}
	s.IO.AuditDetail(c, "limits", string(detail))
	return s.IO.NoContent(c, s.Node.SetLimits(ctx, change))
}

// effectiveLimits leaves out each limit that has the value which it would have if nothing set it.
func effectiveLimits(in control.EffectiveLimits, mayRotateKeys bool) api.Limits {
	bounding := control.Limits{}
	if mayRotateKeys {
		bounding[control.LimitRotateKeys] = control.Unlimited
	}
	for l, value := range in {
		if value != control.Limit(l).Unset() {
			bounding[control.Limit(l)] = value
		}
	}
	return clusterconfig.LimitsOf(bounding)
}

// limitsOfRules returns the limits of each set of claims, in the order of the rules.
func limitsOfRules(p *control.Provider) (list []api.StoredLimits) {
	left := maps.Clone(p.Limits)
	for _, r := range p.Rules {
		if l, found := left[r.Condition]; found {
			delete(left, r.Condition)
			claims := map[string]string{}
			for _, c := range r.Claims {
				claims[c.Name] = c.Value
			}
			list = append(list, api.StoredLimits{Provider: p.Name, Claims: claims, Limits: clusterconfig.LimitsOf(l)})
		}
	}
	return list
}
