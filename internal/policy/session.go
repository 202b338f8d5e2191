package policy

import (
	"slices"
	"strings"
)

// listAllBuckets is an action that only a session policy can name.
const listAllBuckets = "s3:ListAllMyBuckets"

// Limits are the session policies of temporary credentials. A request needs an Allow and no Deny in
// each of them, besides whatever it needs without them, so they can only narrow. nil limits nothing.
type Limits []*Policy

// ParseSession reads a session policy: it has no Principal, and its resources may be in any bucket.
// KindInvalid: it is none, or says what is not understood here.
func ParseSession(raw []byte) (*Policy, error) {
	return parseDocument(raw, (*statement).readSessionScope)
}

func (s *statement) readSessionScope(w *writtenStatement) error {
	if w.Principal != nil {
		return invalid("a session policy has no Principal")
	}
	s.everyone, s.withBucket = true, true
	for i, arn := range s.resources.any {
		rest, is := strings.CutPrefix(arn, arnS3)
		if arn != "*" && (!is || rest == "") {
			return invalid("the resource %q is neither * nor %sBUCKET nor %sBUCKET/KEY", arn, arnS3, arnS3)
		}
		if err := checkVariables(rest); err != nil {
			return invalid("the resource %q: %w", arn, err)
		}
		s.resources.any[i] = rest
	}
	for _, pattern := range s.actions.any {
		if !matchesAction(pattern) {
			return invalid("the action %q is not an S3 action such as s3:GetObject or s3:ListBucket", pattern)
		}
	}
	return nil
}

// matchesAction reports whether a pattern of a session policy matches an action of S3.
func matchesAction(pattern string) bool {
	pattern = strings.ToLower(pattern)
	for name := range actions {
		if like(pattern, "s3:"+strings.ToLower(name)) {
			return true
		}
	}
	return like(pattern, strings.ToLower(listAllBuckets))
}

// Allow reports whether every policy allows a request. One for which S3 has no action needs s3:*.
func (l Limits) Allow(r Request) bool {
	if r.Action == "" {
		r.Action = "s3:"
	}
	return !slices.ContainsFunc(l, func(p *Policy) bool { return p.Decide(&r) != Allowed })
}

// Show reports whether a listing of buckets may include one.
func (l Limits) Show(user, bucket string) bool {
	return l.Allow(Request{Action: listAllBuckets, User: user}) || l.Allow(Request{Action: "s3:ListBucket", Bucket: bucket, User: user})
}

// Cover reports whether every policy allows these actions in the request's bucket, whatever the key.
// It errs towards false.
func (l Limits) Cover(r *Request, names []string) bool {
	for _, p := range l {
		for _, name := range names {
			allows := func(s statement) bool { return s.allow && s.coversAll(r, name) }
			denies := func(s statement) bool { return !s.allow && s.mayCover(r, name) }
			if !slices.ContainsFunc(p.statements, allows) || slices.ContainsFunc(p.statements, denies) {
				return false
			}
		}
	}
	return true
}

// coversAll reports whether a session's statement applies to an action on every key of a bucket.
func (s *statement) coversAll(r *Request, action string) bool {
	onObjects := actions[strings.TrimPrefix(action, "s3:")]
	whole := func(written string) bool {
		pattern, ok := r.expand(written, true)
		if onObjects { // a pattern that ends in * also matches whatever follows a match
			return ok && strings.HasSuffix(written, "*") && like(pattern, r.Bucket+"/")
		}
		return ok && like(pattern, r.Bucket)
	}
	return s.actions.fit(r, strings.ToLower(action)) && !s.resources.except && slices.ContainsFunc(s.resources.any, whole) &&
		!slices.ContainsFunc(s.conditions, func(c condition) bool { return !c.isAboutCaller() || !c.holds(r, true) })
}

// mayCover reports whether a session's statement may apply to an action, or to the same on tags,
// somewhere in a bucket.
func (s *statement) mayCover(r *Request, action string) bool {
	inBucket := func(pattern string) bool {
		literal := pattern
		if i := strings.IndexAny(pattern, "*?$"); i >= 0 {
			literal = pattern[:i]
		}
		return strings.HasPrefix(r.Bucket+"/", literal) || strings.HasPrefix(literal, r.Bucket+"/")
	}
	action = strings.ToLower(action)
	return (s.actions.fit(r, action) || !s.actions.except && s.actions.fit(r, action+"tagging")) &&
		(s.resources.except || slices.ContainsFunc(s.resources.any, inBucket)) &&
		!slices.ContainsFunc(s.conditions, func(c condition) bool { return c.isAboutCaller() && !c.holds(r, false) })
}
