package minioiam

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// Access is what gives the users of a translation their rights in one bucket.
//
// A user gets a role if its policies allow all that the role does, on all keys and without conditions, and deny it
// nothing in the bucket. The rest becomes statements of the bucket's policy. So a user with a Deny has its Allows in
// the same document, and loses both if that is replaced. It never gets the right to replace it.
type Access struct {
	Roles      map[string]string // by user
	Statements []json.RawMessage
	Findings   []Finding
	// Untagged are the users who may upload, but lack a right that tags need here. MinIO asks for none when it stores or
	// copies an object with tags. Granting them would also let the user read or change the tags of other objects.
	Untagged []string
	// Roleless are the users whom only statements admit. They cannot mount the bucket, or see it in the list of buckets.
	Roleless []string
	// Narrowed has, by action, the users who are refused it in some cases in which MinIO allows it.
	Narrowed map[string][]string
}

// In returns the access of some of the translation's users to a bucket. The statements take at most room bytes,
// with a comma each.
func (t *Translation) In(bucket string, users []string, room int) Access {
	a := Access{Roles: map[string]string{}, Narrowed: map[string][]string{}}
	type shared struct {
		rule  rule
		users []string
	}
	var statements []*shared
	byText := map[string]*shared{}
	for _, name := range users {
		subject := fmt.Sprintf("user %q", name)
		lacks := func(format string, args ...any) {
			f := Finding{Subject: subject, Reason: fmt.Sprintf(format, args...)}
			if !slices.Contains(a.Findings[max(0, len(a.Findings)-16):], f) {
				a.Findings = append(a.Findings, f)
			}
		}
		allows, denies := t.identities[name].rulesIn(bucket, lacks)
		narrowed := overruledDenies(allows, denies)
		narrowed |= listVersions(allows, denies)
		for _, action := range narrowed.names() {
			a.Narrowed[action] = append(a.Narrowed[action], name)
		}
		lost := removePolicyChanges(allows, denies)
		if lost != 0 {
			a.Findings = append(a.Findings, Finding{Subject: subject, PolicyChanges: true,
				Reason: fmt.Sprintf("it does not get %s, with which it could lift its Deny", strings.Join(lost.names(), " and "))})
		}
		if lacksTagging(allows, denies) {
			a.Untagged = append(a.Untagged, name)
		}
		granted, rules := withRole(allows, denies)
		if granted != noRole {
			a.Roles[name] = granted.String()
		}
		byOwnText, size := map[string]rule{}, 0
		var order []string
		for _, r := range rules {
			text := string(r.statementFor(bucket, nil))
			if has(byOwnText, text) {
				continue
			}
			byOwnText[text], order = r, append(order, text)
			if size += len(name) + len(`"",`); byText[text] == nil {
				size += len(text)
			}
		}
		if size > room { // it gets all of its statements or none, so that no Deny is left out
			lacks("the bucket's policy has no room for its statements")
			continue
		}
		room -= size
		if granted == noRole && slices.ContainsFunc(rules, func(r rule) bool { return r.allow }) {
			a.Roleless = append(a.Roleless, name)
		}
		for _, text := range order {
			if byText[text] == nil {
				byText[text] = &shared{rule: byOwnText[text]}
				statements = append(statements, byText[text])
			}
			byText[text].users = append(byText[text].users, name)
		}
	}
	for _, s := range statements {
		a.Statements = append(a.Statements, s.rule.statementFor(bucket, s.users))
	}
	return a
}

// rulesIn returns what the identity is allowed and denied in a bucket, and reports what is left out.
func (who *identity) rulesIn(bucket string, lacks func(format string, args ...any)) (allows, denies []rule) {
	var broadened []func()
	for i, list := range who.lists {
		var own []rule
		for _, s := range list {
			r, inexact := s.in(bucket, who)
			switch {
			case inexact == nil:
			case s.allows():
				lacks("an Allow of %s is left out: %v", s.policy, inexact)
			default:
				broadened = append(broadened, func() { lacks("a Deny of %s denies more here: %v", s.policy, inexact) })
			}
			switch {
			case r.actions == 0:
			case r.allow:
				own = append(own, r)
			default:
				denies = append(denies, r)
			}
		}
		if i > 0 {
			own = intersect(bucket, allows, own, lacks)
		}
		allows = own
	}
	if len(allows) == 0 {
		return nil, nil
	}
	for _, report := range broadened {
		report()
	}
	return allows, denies
}

func anyRule(rules []rule, with, without actionSet) bool {
	return slices.ContainsFunc(rules, func(r rule) bool { return r.actions&with != 0 && r.actions&without == 0 })
}

// overruledDenies returns the actions on versions whose Deny has no effect in MinIO, which is content with an Allow of their
// plain counterpart. Here such a Deny holds, as its author meant it to.
func overruledDenies(allows, denies []rule) (set actionSet) {
	for _, names := range [][2]string{{"GetObjectVersion", "GetObject"}, {"ListBucketVersions", "ListBucket"},
		{"GetObjectVersionTagging", "GetObjectTagging"}, {"PutObjectVersionTagging", "PutObjectTagging"}, {"DeleteObjectVersionTagging", "DeleteObjectTagging"}} {
		if versioned, plain := actionsNamed(names[0]), actionsNamed(names[1]); anyRule(denies, versioned, plain) && anyRule(allows, plain, 0) {
			set |= versioned
		}
	}
	return set
}

// listVersions makes some rules list versions as MinIO does: if they allow ListBucketVersions, or else ListBucket. It returns
// the first if that cannot be exact.
func listVersions(allows, denies []rule) (narrowed actionSet) {
	plain, versioned := actionsNamed("ListBucket"), actionsNamed("ListBucketVersions")
	if !anyRule(allows, versioned, 0) || !anyRule(denies, plain, versioned) {
		for _, rules := range [][]rule{allows, denies} {
			for i := range rules {
				rules[i].actions = withVersionListing(rules[i].actions)
			}
		}
		return 0
	}
	// A Deny of ListBucket must not reach what ListBucketVersions allows, so an Allow of ListBucket cannot count.
	always := func(rules []rule, action actionSet) bool {
		return slices.ContainsFunc(rules, func(r rule) bool { return r.actions&action != 0 && len(r.conditions) == 0 })
	}
	if anyRule(allows, plain, versioned) && !always(denies, plain) && !always(allows, versioned) {
		return versioned
	}
	return 0
}

// removePolicyChanges takes the right to change the bucket's policy from a user with a Deny, and returns what that loses.
// MinIO keeps the Deny out of the user's reach, whereas here it is a statement of that policy.
func removePolicyChanges(allows, denies []rule) (lost actionSet) {
	if len(denies) == 0 {
		return 0
	}
	changes := actionsNamed("PutBucketPolicy", "DeleteBucketPolicy")
	for i := range allows {
		lost |= allows[i].actions & changes
		allows[i].actions &^= changes
	}
	for _, r := range denies {
		if len(r.conditions) == 0 {
			lost &^= r.actions
		}
	}
	return lost
}

// lacksTagging reports whether some rules allow an upload or a copy that fails here if the object has tags.
func lacksTagging(allows, denies []rule) bool {
	var allowed actionSet
	for _, r := range allows {
		allowed |= r.actions
	}
	for _, r := range denies {
		if len(r.conditions) == 0 && slices.Contains(r.keys, "*") {
			allowed &^= r.actions
		}
	}
	may := func(name string) bool { return allowed&actionsNamed(name) != 0 }
	return may("PutObject") && (!may("PutObjectTagging") || may("GetObject") && !may("GetObjectTagging"))
}

// intersect returns the rules that allow what both a service account's parent and its own policy allow.
func intersect(bucket string, parent, own []rule, lacks func(string, ...any)) (rules []rule) {
	for _, p := range parent {
		for _, o := range own {
			both, exact := p.and(o)
			if both.actions != 0 && both.check(bucket) != nil {
				both, exact = rule{}, false
			}
			if !exact {
				lacks("an Allow of its own policy is left out: what it has in common with %s cannot be written as a statement", p.policy)
			}
			if both.actions != 0 {
				rules = append(rules, both)
			}
		}
	}
	return rules
}

// withRole returns the highest role that some rules include, and the rules for the rest.
func withRole(allows, denies []rule) (granted role, rest []rule) {
	var everywhere, covered actionSet
	for _, r := range allows {
		switch {
		case len(r.conditions) > 0:
		case slices.Contains(r.keys, "*"):
			everywhere |= r.actions
		default:
			everywhere |= r.actions &^ onObjects()
		}
	}
	for r := readRole; r <= ownerRole && len(denies) == 0; r++ {
		if needed := actionsWhere(func(a action) bool { return a.role <= r }); needed&^everywhere == 0 {
			granted, covered = r, needed
		}
	}
	for _, r := range allows {
		if r.actions &^= covered; r.actions != 0 {
			rest = append(rest, r)
		}
	}
	return granted, append(rest, denies...)
}
