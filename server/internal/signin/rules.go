package signin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/openid"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxConditions bounds the conditions that a session carries, so that its token fits into a cookie.
const maxConditions = 128

// admission is what the rules have made of a user's claims. Its field numbers are a format.
type admission struct {
	Subject    string   `cbor:"1,keyasint"`
	Person     string   `cbor:"2,keyasint,omitempty"`
	Conditions []uint64 `cbor:"3,keyasint"`
	// Confirmed is when the provider last showed the claims for all conditions, in seconds since 1970.
	Confirmed int64 `cbor:"4,keyasint"`
}

// unmet returns the first claim of a rule that a token lacks, or nil.
func unmet(r control.Rule, t *openid.Token) *control.Claim {
	for _, c := range r.Claims {
		if !matches(c, t) {
			return &c
		}
	}
	return nil
}

func matches(c control.Claim, t *openid.Token) bool {
	prefix, wild := strings.CutSuffix(c.Value, "*")
	return slices.ContainsFunc(t.Values(c.Name), func(v string) bool { return v == c.Value || wild && strings.HasPrefix(v, prefix) })
}

// complete asks the provider for further claims, if the grant lacks one that a rule needs.
func (p provider) complete(ctx context.Context, g *openid.Grant) {
	lacks := func(c control.Claim) bool { return !g.Has(c.Name) || c.Name == "email" && !g.Has("email_verified") }
	if slices.ContainsFunc(p.Rules, func(r control.Rule) bool { return slices.ContainsFunc(r.Claims, lacks) }) {
		p.client.Complete(ctx, g)
	}
}

// admit finds the conditions that a grant meets. If it is partial, those of the last admission remain
// unless a claim contradicts them, for as long as the longest session. KindPermission: they grant no
// role in any bucket.
func (s *Service) admit(ctx context.Context, p *control.Provider, g openid.Grant, last admission) (admission, error) {
	t, lacking, outdated := g.Token, map[string]bool{}, false
	a := admission{Subject: t.Subject, Person: cmp.Or(t.Person(), last.Person), Confirmed: s.node.Now().Unix()}
	contradicts := func(c control.Claim) bool { return t.Has(c.Name) && !matches(c, t) }
	for _, r := range p.Rules {
		if c := unmet(r, t); c != nil {
			remains := g.Partial && slices.Contains(last.Conditions, r.Condition) && !slices.ContainsFunc(r.Claims, contradicts)
			if !remains || s.node.Now().Sub(time.Unix(last.Confirmed, 0)) >= control.LongestSession {
				lacking[c.Name], outdated = true, outdated || remains
				continue
			}
			a.Confirmed = last.Confirmed
		}
		if !slices.Contains(a.Conditions, r.Condition) {
			a.Conditions = append(a.Conditions, r.Condition)
		}
	}
	user := control.FederatedUser(p.Name, t.Subject)
	if len(a.Conditions) > maxConditions {
		return a, object.Errorf(object.KindPermission, "%s matches %d different sets of claims; up to %d are allowed", user, len(a.Conditions), maxConditions)
	}
	for _, grant := range auth.GrantsOf(p, a.Conditions) {
		if _, err := s.node.GetAttr(replication.WithoutRecall(ctx), grant.Bucket); !object.IsKind(err, object.KindStale) { // else the bucket was deleted
			return a, nil // also in an outage: a renewal has spent its refresh token by now
		}
	}
	if outdated {
		return a, object.Errorf(object.KindUnauthenticated, "provider %s has not confirmed the claims of %s for %v: sign in again", p.Name, user, control.LongestSession)
	}
	var has strings.Builder
	for _, name := range slices.Sorted(maps.Keys(lacking)) {
		has.WriteString("; " + describe(t, name))
	}
	if g.Partial {
		has.WriteString("; the provider has not sent all claims")
	}
	return a, object.Errorf(object.KindPermission, "no rule of provider %s gives %s a role%.1000s", p.Name, user, has.String())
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
	out := api.Rule{Claims: map[string]string{}, Bucket: api.Name(name), Role: r.Grant.Role.String(), Arrived: r.Arrived}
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
	a, err := s.admit(ctx, v.provider.Provider, openid.Grant{Token: v.Token}, admission{})
	if err != nil {
		return err
	}
	for _, g := range auth.GrantsOf(v.provider.Provider, a.Conditions) {
		if name, exists := buckets[g.Bucket]; exists {
			out.Grants = append(out.Grants, api.Grant{Bucket: api.Name(name), Role: g.Role.String()})
		}
	}
	return nil
}
