// Package policy parses and evaluates Amazon S3 bucket policies.
// It rejects anything unsupported when the policy is set, because an ignored statement could be a
// Deny.
//
// This package is an implementation detail of BucketDB and is not meant to be used as an API.
package policy

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Policy is that of one bucket. It does not change, and is safe for concurrent use.
type Policy struct{ statements []statement }

type statement struct {
	allow      bool
	everyone   bool // also who has no credentials
	users      []string
	actions    patterns // in lower case
	resources  patterns // keys; see bucketItself
	withBucket bool     // resources begin with a bucket's name, as in a session policy
	conditions []condition
}

// patterns are texts with wildcards; except: all but those are meant.
type patterns struct {
	any    []string
	except bool
}

func (p patterns) fit(r *Request, s string) bool {
	return slices.ContainsFunc(p.any, func(pattern string) bool {
		pattern, ok := r.expand(pattern, true)
		return ok && like(pattern, s)
	}) != p.except
}

// Decision is what a policy says of a request.
type Decision uint8

// The decisions.
const (
	Silent Decision = iota // what else is known of who asks decides
	Allowed
	Denied // whatever else allows it
)

// Request is what somebody wants to do with a bucket or an object in it.
type Request struct {
	Action string // as Amazon calls it: s3:GetObject
	Bucket string
	Key    string // "": the bucket itself
	User   string // "": nobody who is known
	// Alias is the key, or the prefix of a listing, under which the request reaches a snapshot. Only a Deny
	// applies to it. A snapshot has what was deleted, so no public grant admits a request with an Alias.
	Alias string
	// HTTP and its Query are where the values for conditions come from; there are none without.
	HTTP  *http.Request
	Query url.Values
	// REST: it came through a door that does not heed S3's headers, so no condition may go by them.
	REST bool
	// DenyOnly: what a policy allows does not count. It is for requests that do more than Action says.
	DenyOnly bool
	// List reads the object's access list, where nothing else lets anybody in; nil: those of objects do not count.
	List func() []byte
	// Version is the ID of the object's version that the request names, or "".
	Version string
	// Tags reads the object's tags, encoded as a query; nil: it has none.
	Tags func() ([]byte, error)
	// Operation is the name of S3's operation, such as UploadPart; "" for other APIs.
	Operation string
	// Stated returns the headers that conditions test, with what the body says in place of headers;
	// nil: those of HTTP.
	Stated func() http.Header
	// Now is the clock for conditions; nil: time.Now.
	Now func() time.Time
}

// aliased returns the request as it would be for its alias.
func (r Request) aliased() *Request {
	if r.Action == "s3:ListBucket" {
		query := url.Values{}
		maps.Copy(query, r.Query)
		query.Set("prefix", r.Alias)
		r.Query = query
	} else {
		r.Key = r.Alias
	}
	r.Alias = ""
	return &r
}

// Decide judges a request. One statement that denies is stronger than all that allow.
func (p *Policy) Decide(r *Request) Decision {
	if p == nil {
		return Silent
	}
	if r.Alias != "" && p.Decide(r.aliased()) == Denied {
		return Denied
	}
	out := Silent
	plain := *r // a version is the object, too: what is denied of that is denied of this
	plain.Action = strings.Replace(r.Action, "ObjectVersion", "Object", 1)
	for i := range p.statements {
		s := &p.statements[i]
		if !s.fits(r) && (s.allow || !s.fits(&plain)) {
			continue
		}
		if !s.allow {
			return Denied
		}
		if r.Alias == "" || !s.fitsAnonymous(*r) {
			out = Allowed
		}
	}
	return out
}

// fitsAnonymous reports whether a statement of a bucket's policy would fit a request without its user.
func (s *statement) fitsAnonymous(r Request) bool {
	r.User = ""
	return !s.withBucket && s.fits(&r)
}

func (s *statement) fits(r *Request) bool {
	resource := bucketItself
	if r.Key != "" {
		resource = "/" + r.Key
	}
	if s.withBucket {
		resource = r.Bucket + resource
	}
	return (s.everyone || r.User != "" && slices.Contains(s.users, r.User)) && s.actions.fit(r, strings.ToLower(r.Action)) && s.resources.fit(r, resource) &&
		!slices.ContainsFunc(s.conditions, func(c condition) bool { return !c.holds(r, s.allow) })
}

// Public reports whether the policy lets in whoever comes, from wherever.
func (p *Policy) Public() bool {
	return p != nil && slices.ContainsFunc(p.statements, func(s statement) bool {
		return s.allow && s.everyone && !slices.ContainsFunc(s.conditions, condition.narrows)
	})
}

// AllowsEveryone reports whether an Allow has the principal "*". Unlike Public it disregards
// conditions, since a list of networks can cover all addresses.
func (p *Policy) AllowsEveryone() bool {
	return p != nil && slices.ContainsFunc(p.statements, allowsEveryone)
}

// WithoutEveryone returns the policy without the statements that AllowsEveryone finds.
func (p *Policy) WithoutEveryone() *Policy {
	if !p.AllowsEveryone() {
		return p
	}
	named := *p
	named.statements = slices.DeleteFunc(slices.Clone(p.statements), allowsEveryone)
	return &named
}

func allowsEveryone(s statement) bool { return s.allow && s.everyone }

// Denies reports whether the policy denies anybody anything.
func (p *Policy) Denies() bool {
	return p != nil && slices.ContainsFunc(p.statements, func(s statement) bool { return !s.allow })
}

// MayDeny reports whether the policy denies a request one of these actions on some object, whichever
// that is. Only conditions on the user and the connection can rule a statement out.
func (p *Policy) MayDeny(r *Request, actions []string) bool {
	return p != nil && slices.ContainsFunc(p.statements, func(s statement) bool {
		return !s.allow && (s.everyone || slices.Contains(s.users, r.User)) &&
			slices.ContainsFunc(actions, func(action string) bool { return s.actions.fit(r, strings.ToLower(action)) }) &&
			!slices.ContainsFunc(s.conditions, func(c condition) bool { return c.isAboutCaller() && !c.holds(r, false) })
	})
}

// DeniesSome reports whether the policy denies something on some objects and not on all. A directory that is renamed takes what is below it out of such a rule.
func (p *Policy) DeniesSome() bool {
	return p != nil && slices.ContainsFunc(p.statements, func(s statement) bool {
		return !s.allow && (s.resources.except || slices.ContainsFunc(s.conditions, condition.selectsObjects) ||
			slices.ContainsFunc(s.resources.any, func(r string) bool { return r != bucketItself && r != "/*" }))
	})
}

// like reports whether s is what a pattern says, in which * stands for anything and ? for one character. It takes at most the product of the two
// lengths, so both are bounded: maxText, object.MaxPath, maxValue.
func like(pattern, s string) bool {
	p, i := 0, 0
	star, taken := -1, 0 // the last * and where what it takes ends
	for i < len(s) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			star, taken = p, i
			p++
		case p < len(pattern) && pattern[p] == '?':
			p, i = p+1, i+runeLen(s[i:])
		case p+1 < len(pattern) && pattern[p] == quoteByte && pattern[p+1] == s[i]:
			p, i = p+2, i+1
		case p < len(pattern) && pattern[p] != quoteByte && pattern[p] == s[i]:
			p, i = p+1, i+1
		case star >= 0:
			taken += runeLen(s[taken:])
			p, i = star+1, taken
		default:
			return false
		}
	}
	return strings.Trim(pattern[p:], "*") == ""
}
