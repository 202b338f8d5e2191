package signin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/openid"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxConditions bounds the conditions that a session carries, so that its token fits into a cookie.
const maxConditions = 128

// unmet returns the first claim of a rule that a token lacks, or nil.
func unmet(r control.Rule, t *openid.Token) *control.Claim {
	for _, c := range r.Claims {
		prefix, wild := strings.CutSuffix(c.Value, "*")
		if !slices.ContainsFunc(t.Values(c.Name), func(v string) bool { return v == c.Value || wild && strings.HasPrefix(v, prefix) }) {
			return &c
		}
	}
	return nil
}

// admit returns the conditions that a token meets. KindPermission: they grant no role in any bucket.
func (s *Service) admit(ctx context.Context, p *control.Provider, t *openid.Token) (conditions []uint64, _ error) {
	lacking := map[string]bool{}
	for _, r := range p.Rules {
		if c := unmet(r, t); c != nil {
			lacking[c.Name] = true
		} else if !slices.Contains(conditions, r.Condition) {
			conditions = append(conditions, r.Condition)
		}
	}
	user := control.FederatedUser(p.Name, t.Subject)
	if len(conditions) > maxConditions {
		return nil, object.Errorf(object.KindPermission, "%s matches %d different sets of claims; up to %d are allowed", user, len(conditions), maxConditions)
	}
	for _, g := range auth.GrantsOf(p, conditions) {
		if _, err := s.node.GetAttr(ctx, g.Bucket); !object.IsKind(err, object.KindStale) { // else the bucket was deleted
			return conditions, nil // also in an outage: a renewal has spent its refresh token by now
		}
	}
	var has strings.Builder
	for _, name := range slices.Sorted(maps.Keys(lacking)) {
		has.WriteString("; " + describe(t, name))
	}
	return nil, object.Errorf(object.KindPermission, "no rule of provider %s gives %s a role%.1000s", p.Name, user, has.String())
}

// describe says what a token has for a claim.
func describe(t *openid.Token, claim string) string {
	switch values := t.Values(claim); {
	case len(values) > 0:
		return fmt.Sprintf("the token has %s=%.300s", claim, strings.Join(values, ","))
	case claim == "email":
		return "the token has no verified email"
	}
	return "the token has no " + claim
}

// BucketNames returns the names of the buckets by their roots, for Rules.
func (s *Service) BucketNames(ctx context.Context) (map[object.InodeID]string, error) {
	buckets, err := s.node.Buckets(ctx)
	names := map[object.InodeID]string{object.RootInode: api.AllBuckets}
	for _, b := range buckets {
		names[b.Root] = b.Name
	}
	return names, err
}

// RuleOf describes a rule, unless its bucket was deleted.
func RuleOf(r control.Rule, buckets map[object.InodeID]string) (_ api.Rule, exists bool) {
	name, exists := buckets[r.Grant.Bucket]
	out := api.Rule{Claims: map[string]string{}, Bucket: api.Name(name), Role: r.Grant.Role.String()}
	for _, c := range r.Claims {
		out.Claims[c.Name] = c.Value
	}
	return out, exists
}

// Explain says what Exchange would make of a token, and why.
func (s *Service) Explain(ctx context.Context, raw string) (api.Explanation, error) {
	out := api.Explanation{Rules: []api.RuleOutcome{}, Grants: []api.Grant{}}
	err := s.explain(ctx, raw, &out)
	switch object.KindOf(err) {
	case object.KindUnauthenticated, object.KindPermission, object.KindTooLarge:
		out.Refusal, err = err.Error(), nil
	}
	return out, err
}

func (s *Service) explain(ctx context.Context, raw string, out *api.Explanation) error {
	v, err := s.Verify(ctx, raw)
	if v.provider.Provider != nil {
		out.Provider = v.provider.Name
	}
	if err != nil {
		return err
	}
	out.User, out.Person, out.Expires = control.FederatedUser(out.Provider, v.Subject), v.Person(), v.Expires.UTC()
	buckets, err := s.BucketNames(ctx)
	if err != nil {
		return err
	}
	for _, r := range v.provider.Rules {
		if rule, exists := RuleOf(r, buckets); exists {
			outcome := api.RuleOutcome{Rule: rule, Matches: true}
			if c := unmet(r, v.Token); c != nil {
				outcome.Matches, outcome.Reason = false, describe(v.Token, c.Name)
			}
			out.Rules = append(out.Rules, outcome)
		}
	}
	if err := v.checkIssueTime(); err != nil {
		return err
	}
	conditions, err := s.admit(ctx, v.provider.Provider, v.Token)
	for _, g := range auth.GrantsOf(v.provider.Provider, conditions) {
		if name, exists := buckets[g.Bucket]; exists {
			out.Grants = append(out.Grants, api.Grant{Bucket: api.Name(name), Role: g.Role.String()})
		}
	}
	return err
}
