package policy

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// The functions in this file tell whether a request must fail for every key that begins with r.Key,
// or in every bucket. They decide nothing: they only let a client hide what cannot succeed, so they
// err towards "it may succeed".

// Depth selects some of the keys that begin with a folder's key.
type Depth uint8

// The depths.
const (
	AnyDepth     Depth = iota
	ChildFiles         // the keys with no further slash
	ChildFolders       // the keys whose only further slash is their end
)

// admits reports whether the part of a pattern that follows the folder may match a key of this depth.
func (d Depth) admits(rest string) bool {
	if d == ChildFolders {
		rest = strings.TrimSuffix(strings.TrimRight(rest, "*"), "/")
	}
	return d == AnyDepth || !strings.Contains(rest, "/")
}

// DeniesAllAt reports whether a bucket's policy denies the request for every key of a depth that begins with r.Key.
func (p *Policy) DeniesAllAt(r *Request, d Depth) bool {
	return p != nil && slices.ContainsFunc(p.statements, func(s statement) bool { return !s.allow && s.fitsAll(r, "/"+r.Key, d) })
}

// MayAllowAt reports whether the session policies may allow the request for some key of a depth that begins with r.Key.
func (l Limits) MayAllowAt(r *Request, d Depth) bool { return l.mayAllow(r, r.Bucket+"/"+r.Key, d) }

// MayAllowInSomeBucket reports whether the session policies may allow the request for some name of a bucket.
func (l Limits) MayAllowInSomeBucket(r *Request) bool {
	onBuckets := func(s statement) bool { // a pattern with a slash fits only objects
		return s.allow && s.concerns(r) && (s.resources.except || slices.ContainsFunc(s.resources.any, func(p string) bool { return !strings.Contains(p, "/") }))
	}
	return l.mayAllow(r, "", AnyDepth) && !slices.ContainsFunc(l, func(p *Policy) bool { return !slices.ContainsFunc(p.statements, onBuckets) })
}

// mayAllow is about the resources that begin with prefix.
func (l Limits) mayAllow(r *Request, prefix string, d Depth) bool {
	for _, p := range l {
		allows := func(s statement) bool { return s.allow && s.fitsSome(r, prefix, d) }
		denies := func(s statement) bool { return !s.allow && s.fitsAll(r, prefix, d) }
		if !slices.ContainsFunc(p.statements, allows) || slices.ContainsFunc(p.statements, denies) {
			return false
		}
	}
	return true
}

// fitsAll reports whether a statement certainly applies to every resource that begins with prefix.
func (s *statement) fitsAll(r *Request, prefix string, d Depth) bool {
	all, _ := s.resources.reach(r, prefix, d)
	return all && s.concerns(r) &&
		!slices.ContainsFunc(s.conditions, func(c condition) bool { return !c.isAboutCaller() || !c.holds(r, s.allow) })
}

// fitsSome reports whether a statement may apply to a resource that begins with prefix.
func (s *statement) fitsSome(r *Request, prefix string, d Depth) bool {
	_, some := s.resources.reach(r, prefix, d)
	return some && s.concerns(r) &&
		!slices.ContainsFunc(s.conditions, func(c condition) bool { return c.isAboutCaller() && !c.holds(r, s.allow) })
}

// concerns reports whether a statement names the request's user and action.
func (s *statement) concerns(r *Request) bool {
	return (s.everyone || slices.Contains(s.users, r.User)) && s.actions.fit(r, strings.ToLower(r.Action))
}

// reach reports whether the patterns certainly fit all texts that begin with prefix, and whether they may fit some.
func (p patterns) reach(r *Request, prefix string, d Depth) (all, some bool) {
	for _, written := range p.any {
		pattern, ok := r.expand(written, true)
		if !ok {
			continue
		}
		// A pattern that ends in * also matches whatever follows a match.
		all = all || strings.HasSuffix(written, "*") && like(pattern, prefix)
		literal, exact := pattern, true
		if i := strings.IndexFunc(pattern, isSpecial); i >= 0 {
			literal, exact = pattern[:i], false
		}
		some = some || strings.HasPrefix(literal, prefix) && d.admits(pattern[len(prefix):]) || !exact && strings.HasPrefix(prefix, literal)
	}
	if p.except {
		return !some, !all
	}
	return all, some
}

// isSpecial reports whether a character of a pattern is a wildcard or quoteByte, which is not UTF-8.
func isSpecial(c rune) bool { return c == '*' || c == '?' || c == utf8.RuneError }
