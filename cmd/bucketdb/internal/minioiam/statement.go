package minioiam

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
)

const arnS3 = "arn:aws:s3:::"

// texts is a value or a list of values. They are sorted, because MinIO writes them in a random order.
type texts []string

func (t *texts) UnmarshalJSON(raw []byte) error {
	var list []json.RawMessage
	if json.Unmarshal(raw, &list) != nil {
		list = []json.RawMessage{raw}
	}
	for _, item := range list {
		text := string(item) // a number or a truth value
		switch item[0] {
		case '"':
			if err := json.Unmarshal(item, &text); err != nil {
				return err
			}
		case '{', '[', 'n':
			return errors.New("a value is neither a string nor a list of strings")
		}
		*t = append(*t, text)
	}
	slices.Sort(*t)
	return nil
}

// conditions are by operator, and then by key.
type conditions map[string]map[string]texts

// statement is one of a policy of MinIO's.
type statement struct {
	Sid, Effect           string
	Action, NotAction     texts
	Resource, NotResource texts
	Condition             conditions

	policy  string // names it in messages
	actions actionSet
}

func (s *statement) allows() bool { return s.Effect == "Allow" }

// names reports whether the statement is about an action, such as "s3:GetObject". To MinIO, "s3:GetObjectVersion" without a
// wildcard names that one too.
func (s *statement) names(action string) bool {
	return s.covers(func(pattern string) bool {
		return spells(pattern, action) || pattern == "s3:GetObjectVersion" && action == "s3:GetObject"
	})
}

func spells(pattern, action string) bool {
	return matches(strings.ToLower(pattern), strings.ToLower(action))
}

// covers reports whether the statement is about an action, given which patterns fit that.
func (s *statement) covers(fits func(pattern string) bool) bool {
	return (len(s.Action) == 0 || slices.ContainsFunc(s.Action, fits)) && !slices.ContainsFunc(s.NotAction, fits)
}

// impliedActions are those of BucketDB that the statement allows or denies when MinIO reads it.
func (s *statement) impliedActions() actionSet {
	named := func(action string) bool { return s.names("s3:" + action) }
	return actionsWhere(func(a action) bool { return s.allows() && a.allowedWith(named) || !s.allows() && a.deniedWith(named) })
}

// parsePolicy refuses a policy with anything that it does not know, since that may restrict.
func parsePolicy(name string, raw []byte) ([]*statement, error) {
	var document struct {
		ID, Version string
		Statement   []json.RawMessage
	}
	if err := decodeStrictly(raw, &document); err != nil {
		return nil, err
	}
	var list []*statement
	for _, raw := range document.Statement {
		s := &statement{policy: name}
		switch err := decodeStrictly(raw, s); {
		case err != nil:
			return nil, err
		case s.Effect != "Allow" && s.Effect != "Deny":
			return nil, fmt.Errorf("a statement has the effect %q", s.Effect)
		case len(s.Action)+len(s.NotAction) == 0:
			return nil, errors.New("a statement has no action")
		}
		s.actions = s.impliedActions()
		list = append(list, s)
	}
	return list, nil
}

func decodeStrictly(raw []byte, into any) error {
	if err := unmarshal.UniqueNames(raw); err != nil {
		return err
	}
	return unmarshal.JSON(raw, into)
}

// rule is what a statement says about one bucket, in terms that BucketDB has.
type rule struct {
	allow      bool
	actions    actionSet // those on the bucket apply to it, and those on objects to keys
	keys       []string  // patterns
	conditions conditions
	policy     string
}

var (
	variable     = regexp.MustCompile(`\$\{[^}]*\}?`)
	nameVariable = regexp.MustCompile(`\$\{aws:user(name|id)\}`)
)

// in returns the statement's rule for an identity in a bucket. It has no actions if the statement does not apply.
// If it cannot be exact, an Allow is narrowed and a Deny is broadened, and inexact says why.
func (s *statement) in(bucket string, who *identity) (r rule, inexact error) {
	r = rule{allow: s.allows(), policy: s.policy}
	itself, keys, inexact := s.resourcesIn(bucket, who)
	r.keys = keys
	if r.actions = s.actions & actionsWhere(func(a action) bool { return a.onObject && len(keys) > 0 || !a.onObject && itself }); r.actions == 0 {
		return r, onlyIf(s.actions != 0, inexact)
	}
	var err error
	if r.conditions, err = s.conditionsFor(who); err == nil {
		err = r.check(bucket)
	}
	switch {
	case err == nil:
		return r, inexact
	case r.allow:
		return rule{}, err
	}
	if r.conditions = nil; r.check(bucket) != nil {
		r.keys = []string{"*"}
	}
	return r, err
}

func onlyIf(condition bool, err error) error {
	if condition {
		return err
	}
	return nil
}

// resourcesIn returns whether the statement applies to a bucket itself, and to which of its keys.
func (s *statement) resourcesIn(bucket string, who *identity) (itself bool, keys []string, inexact error) {
	if len(s.NotResource) == 0 {
		return project(s.Resource, bucket, who, !s.allows())
	}
	exceptItself, exceptKeys, unknown := project(s.NotResource, bucket, who, true)
	switch {
	case len(s.Resource) > 0 || unknown != nil:
	case len(exceptKeys) == 0:
		return !exceptItself, []string{"*"}, nil
	case slices.Contains(exceptKeys, "*"):
		return false, nil, nil
	}
	if inexact = errors.New("NotResource cannot be translated for a part of a bucket"); s.allows() {
		return false, nil, inexact
	}
	return true, []string{"*"}, inexact
}

// project returns what some resources cover of a bucket. One with a variable that BucketDB lacks counts with any
// value if generous, and otherwise not at all.
func project(resources []string, bucket string, who *identity, generous bool) (itself bool, keys []string, inexact error) {
	for _, arn := range resources {
		pattern, isS3 := strings.CutPrefix(arn, arnS3)
		if !isS3 && !strings.HasPrefix(arn, "*") {
			continue
		}
		// A variable that stays lets many users share one statement. It cannot stay in the name of a bucket.
		if name, _, _ := strings.Cut(pattern, "/"); who.name != who.parent || strings.Contains(name, "$") {
			pattern = nameVariable.ReplaceAllLiteralString(pattern, who.parent)
		}
		unknown := unknownVariable(pattern)
		if unknown != nil {
			pattern = variable.ReplaceAllLiteralString(pattern, "*")
		}
		rest := remainders(pattern, bucket+"/")
		if unknown != nil && len(rest) > 0 {
			if inexact = unknown; !generous {
				continue
			}
		}
		// To MinIO a bucket is also "BUCKET/", so that "BUCKET/*" includes the bucket itself.
		itself = itself || pattern == bucket || slices.ContainsFunc(rest, matchesEmpty)
		keys = append(keys, slices.DeleteFunc(rest, func(key string) bool { return key == "" })...)
	}
	if slices.ContainsFunc(keys, matchesEmpty) {
		return itself, []string{"*"}, inexact
	}
	slices.Sort(keys)
	return itself, slices.Compact(keys), inexact
}

func unknownVariable(text string) error {
	for _, v := range variable.FindAllString(text, -1) {
		if !nameVariable.MatchString(v) {
			return fmt.Errorf("the variable %s is not supported", v)
		}
	}
	return nil
}

// conditionsFor returns the statement's conditions as they hold for an identity. MinIO evaluates those of a service
// account with its parent's name, whereas it is a user of its own here.
func (s *statement) conditionsFor(who *identity) (conditions, error) {
	out := conditions{}
	for _, operator := range slices.Sorted(maps.Keys(s.Condition)) {
		out[operator] = map[string]texts{}
		for _, key := range slices.Sorted(maps.Keys(s.Condition[operator])) {
			lower := strings.ToLower(key)
			if lower == "aws:principaltype" || who.name != who.parent && strings.HasPrefix(lower, "aws:user") && lower != "aws:useragent" {
				return nil, fmt.Errorf("the condition key %q has other values here", key)
			}
			values := slices.Clone(s.Condition[operator][key])
			for i, v := range values {
				if err := unknownVariable(v); err != nil {
					return nil, err
				}
				if who.name != who.parent {
					values[i] = nameVariable.ReplaceAllLiteralString(v, who.parent)
				}
			}
			out[operator][key] = values
		}
	}
	return out, nil
}

// Sid is that of each statement that a translation adds to a bucket's policy.
const Sid = "ImportedUsers"

// statementFor returns the rule as a statement of a bucket's policy.
func (r rule) statementFor(bucket string, users []string) json.RawMessage {
	var resources []string
	if r.actions&^onObjects() != 0 {
		resources = []string{arnS3 + bucket}
	}
	for _, key := range r.keys {
		if r.actions&onObjects() != 0 {
			resources = append(resources, arnS3+bucket+"/"+key)
		}
	}
	raw, _ := json.Marshal(struct { // it has only strings
		Sid, Effect      string
		Principal        map[string][]string
		Action, Resource []string
		Condition        conditions `json:",omitempty"`
	}{Sid, map[bool]string{true: "Allow", false: "Deny"}[r.allow], map[string][]string{"AWS": users}, r.actions.names(), resources, r.conditions})
	return raw
}

func onObjects() actionSet { return actionsWhere(func(a action) bool { return a.onObject }) }

// check returns why a node would refuse the rule.
func (r rule) check(bucket string) error {
	_, err := policy.Parse(fmt.Appendf(nil, `{"Statement":%s}`, r.statementFor(bucket, []string{"user"})), bucket)
	if err != nil {
		return errors.New(strings.TrimPrefix(err.Error(), "statement 1: "))
	}
	return nil
}

// and returns the rule that allows what two rules both allow, or less if it is not exact.
func (r rule) and(other rule) (both rule, exact bool) {
	both = rule{allow: true, actions: r.actions & other.actions, conditions: conditions{}, policy: other.policy}
	exact = true
	if both.actions&onObjects() != 0 {
		if both.keys, exact = commonKeys(r.keys, other.keys); len(both.keys) == 0 {
			both.actions &^= onObjects()
		}
	}
	for _, c := range []conditions{r.conditions, other.conditions} {
		for operator, tests := range c {
			if both.conditions[operator] == nil {
				both.conditions[operator] = map[string]texts{}
			}
			for key, values := range tests {
				if first, clash := both.conditions[operator][key]; clash && !slices.Equal(first, values) {
					return rule{}, exact && both.actions == 0
				}
				both.conditions[operator][key] = values
			}
		}
	}
	return both, exact
}
