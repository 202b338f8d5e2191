package bucketsettings

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/policy"
)

// This file edits the text of a policy, statement by statement.

// policyText is a policy whose statements are still text.
type policyText struct {
	Version   string            `json:",omitempty"`
	Statement []json.RawMessage `json:",omitempty"`
}

// splitPolicy returns no statements for a policy that cannot be read.
func splitPolicy(text string) (p policyText) {
	var written struct {
		Version   string
		Statement json.RawMessage
	}
	var compact bytes.Buffer
	if json.Unmarshal([]byte(text), &written) != nil || json.Compact(&compact, written.Statement) != nil {
		return p
	}
	p.Version = written.Version
	if json.Unmarshal(compact.Bytes(), &p.Statement) != nil {
		p.Statement = []json.RawMessage{compact.Bytes()}
	}
	return p
}

// String returns "" for a policy without statements.
func (p policyText) String() string {
	if len(p.Statement) == 0 {
		return ""
	}
	raw, _ := json.Marshal(p) // its statements are valid JSON
	return string(raw)
}

func (p policyText) has(statement json.RawMessage) bool {
	return slices.ContainsFunc(p.Statement, func(s json.RawMessage) bool { return bytes.Equal(s, statement) })
}

// alone returns the policy that has only one statement.
func alone(statement json.RawMessage) *policy.Policy {
	return policy.Kept([]byte(policyText{Statement: []json.RawMessage{statement}}.String()))
}

func allows(statement json.RawMessage) bool { return !alone(statement).Denies() }

// withoutStatements returns a policy without some statements. The text stays as it is if it has none of them.
func withoutStatements(text string, unwanted func(json.RawMessage) bool) string {
	p := splitPolicy(text)
	if !slices.ContainsFunc(p.Statement, unwanted) {
		return text
	}
	p.Statement = slices.DeleteFunc(p.Statement, unwanted)
	return p.String()
}

// WithoutAllows returns the part of a policy that denies.
func WithoutAllows(text string) string { return withoutStatements(text, allows) }

// WithoutEveryone returns a policy without the statements that allow everyone something.
func WithoutEveryone(text string) string {
	return withoutStatements(text, func(s json.RawMessage) bool { return alone(s).AllowsEveryone() })
}

// WithDeniesOf returns a policy with the Deny statements of another one added, and reports whether the
// result has all the other's statements.
func WithDeniesOf(text, other string) (merged string, complete bool) {
	p := splitPolicy(text)
	had := len(p.Statement)
	complete = true
	for _, s := range splitPolicy(other).Statement {
		switch {
		case p.has(s):
		case allows(s):
			complete = false
		default:
			p.Statement = append(p.Statement, s)
		}
	}
	if len(p.Statement) == had {
		return text, complete
	}
	return p.String(), complete
}

// narrowPolicy returns the policy that allows what both allow, and denies what either denies.
func narrowPolicy(old, wanted string) string {
	was, next := splitPolicy(old), splitPolicy(wanted)
	narrowed := policyText{Version: next.Version}
	for _, s := range was.Statement {
		if !allows(s) || next.has(s) {
			narrowed.Statement = append(narrowed.Statement, s)
		}
	}
	takes := len(narrowed.Statement) < len(was.Statement)
	for _, s := range next.Statement {
		if !allows(s) && !was.has(s) {
			narrowed.Statement, takes = append(narrowed.Statement, s), true
		}
	}
	switch {
	case !takes:
		return old
	case len(narrowed.Statement) == len(next.Statement) && !slices.ContainsFunc(next.Statement, func(s json.RawMessage) bool { return !narrowed.has(s) }):
		return wanted
	}
	return narrowed.String()
}

// principals finds the list of users in a statement, and userIn the names in that list.
var (
	principals = regexp.MustCompile(`(?i)"(AWS|aws:username)"\s*:\s*(\[[^\]]*\]|"[^"]*")`)
	userIn     = regexp.MustCompile(`"((?:arn:aws:iam::[^":]*:user/)?)([^"]+)"`)
)

// RenameUsers replaces the name of each user that a bucket's settings name: as its owner, in its ACL, and
// in its policy as a principal or in a condition on aws:username.
func RenameUsers(b *Bucket, rename func(user string) string) {
	if b.Owner != "" {
		b.Owner = rename(b.Owner)
	}
	b.ACL = slices.Clone(b.ACL)
	for i, g := range b.ACL {
		b.ACL[i].To = rename(g.To)
	}
	b.Policy = principals.ReplaceAllStringFunc(b.Policy, func(field string) string {
		at := principals.FindStringSubmatchIndex(field)[4]
		return field[:at] + userIn.ReplaceAllStringFunc(field[at:], func(quoted string) string {
			parts := userIn.FindStringSubmatch(quoted)
			return strings.Join([]string{`"`, parts[1], rename(parts[2]), `"`}, "")
		})
	})
}
