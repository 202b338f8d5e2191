package policy

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// MaxSize is the longest policy, in bytes.
const MaxSize = 20 << 10

const (
	arnS3  = "arn:aws:s3:::"
	arnIAM = "arn:aws:iam::"
	// maxText bounds each pattern and value: a resource with the longest name and key is the longest that can fit anything.
	maxText = len(arnS3) + object.MaxName + len("/") + object.MaxKey
	// bucketItself is the resource that is no object; those are "/KEY".
	bucketItself = ""
)

// texts is a text, or a list of them; numbers and truth values count as they are written.
type texts []string

func (t *texts) UnmarshalJSON(raw []byte) error {
	var v any
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		return err
	}
	list, many := v.([]any)
	if !many {
		list = []any{v}
	}
	*t = texts{}
	for _, v := range list {
		switch v := v.(type) {
		case string:
			*t = append(*t, v)
		case json.Number:
			*t = append(*t, v.String())
		case bool:
			*t = append(*t, strconv.FormatBool(v))
		default:
			return invalid("%s is neither a string nor a list of strings", raw)
		}
		if last := (*t)[len(*t)-1]; len(last) > maxText {
			return invalid("%.40q… has %d bytes; up to %d are allowed", last, len(last), maxText)
		}
	}
	return nil
}

type written struct {
	Version   string
	ID        string `json:"Id"`
	Statement json.RawMessage
}

type writtenStatement struct {
	Sid                   string
	Effect                string
	Principal             json.RawMessage
	NotPrincipal          json.RawMessage
	Action, NotAction     texts
	Resource, NotResource texts
	Condition             map[string]map[string]texts
}

func invalid(format string, args ...any) error {
	return object.Errorf(object.KindInvalid, format, args...)
}

// Parse reads a policy, whose resources have to be in bucket; "": in any one. KindInvalid: it is none, or says what is not understood here.
func Parse(raw []byte, bucket string) (*Policy, error) {
	return parseDocument(raw, func(s *statement, w *writtenStatement) error { return s.readBucketScope(w, bucket) })
}

// scopeReader checks a statement's principal, resources and actions, which differ by the kind of policy.
type scopeReader func(*statement, *writtenStatement) error

func parseDocument(raw []byte, readScope scopeReader) (*Policy, error) {
	list, err := statementsOf(raw)
	if err != nil {
		return nil, err
	}
	p := &Policy{}
	for i, raw := range list {
		s, err := parseStatement(raw, readScope)
		if err != nil {
			return nil, invalid("statement %d: %w", i+1, err)
		}
		p.statements = append(p.statements, s)
	}
	return p, nil
}

// statementsOf checks a policy's document, and returns its statements unread.
func statementsOf(raw []byte) ([]json.RawMessage, error) {
	if len(raw) > MaxSize {
		return nil, invalid("the policy has %d bytes; up to %d are allowed", len(raw), MaxSize)
	}
	if err := unmarshal.UniqueNames(raw); err != nil {
		return nil, invalid("the policy is not valid JSON: %w", err)
	}
	var w written
	if err := strictly(raw, &w); err != nil {
		return nil, err
	}
	if w.Version != "" && w.Version != "2012-10-17" && w.Version != "2008-10-17" {
		return nil, invalid("the policy's Version is %q; it must be 2012-10-17", w.Version)
	}
	if w.Statement == nil {
		return nil, invalid("the policy has no Statement")
	}
	var list []json.RawMessage
	if one := bytes.TrimSpace(w.Statement); len(one) > 0 && one[0] == '{' {
		list = []json.RawMessage{one}
	} else if err := unmarshal.JSON(w.Statement, &list); err != nil {
		return nil, invalid("the policy is malformed: Statement: %w", err)
	}
	if len(list) == 0 {
		return nil, invalid("the policy has no Statement")
	}
	return list, nil
}

// strictly reads one value of JSON, all of whose names have to be known.
func strictly(raw []byte, out any) error {
	if err := unmarshal.JSON(raw, out); err != nil {
		return invalid("the policy is malformed: %w", err)
	}
	return nil
}

// Unwrap returns the policy in the output of 'aws s3api get-bucket-policy', which is {"Policy": "TEXT"}.
// Any other document is returned as it is.
func Unwrap(raw []byte) ([]byte, error) {
	var probe struct{ Policy json.RawMessage }
	if json.Unmarshal(raw, &probe) != nil || probe.Policy == nil {
		return raw, nil
	}
	var wrapped struct{ Policy string }
	err := strictly(raw, &wrapped)
	return []byte(wrapped.Policy), err
}

// read decodes a statement, and returns its effect, actions and resources as they are written.
func (w *writtenStatement) read(raw []byte) (s statement, err error) {
	if err := strictly(raw, w); err != nil {
		return s, err
	}
	switch w.Effect {
	case "Allow":
		s.allow = true
	case "Deny":
	default:
		return s, invalid("the Effect is %q; it must be Allow or Deny", w.Effect)
	}
	if w.NotPrincipal != nil {
		return s, invalid("NotPrincipal is not supported: deny everyone, with a condition on aws:username")
	}
	if s.actions, err = choose("Action", w.Action, w.NotAction); err != nil {
		return s, err
	}
	s.resources, err = choose("Resource", w.Resource, w.NotResource)
	return s, err
}

func parseStatement(raw []byte, readScope scopeReader) (statement, error) {
	var w writtenStatement
	s, err := w.read(raw)
	if err != nil {
		return s, err
	}
	if err := readScope(&s, &w); err != nil {
		return s, err
	}
	for i, a := range s.actions.any {
		s.actions.any[i] = strings.ToLower(a)
	}
	s.conditions, err = parseConditions(w.Condition)
	return s, err
}

func (s *statement) readBucketScope(w *writtenStatement, bucket string) (err error) {
	if err := s.readPrincipal(w.Principal); err != nil {
		return err
	}
	for i, r := range s.resources.any {
		if s.resources.any[i], err = resource(r, bucket); err != nil {
			return err
		}
	}
	for _, a := range s.actions.any {
		if err := s.checkAction(a); err != nil {
			return err
		}
	}
	return nil
}

// choose is what stands under a name, or all but what stands under Not and the name.
func choose(name string, is, not texts) (p patterns, err error) {
	if (len(is) == 0) == (len(not) == 0) {
		return p, invalid("a statement must have either %s or Not%s", name, name)
	}
	return patterns{any: append(slices.Clone(is), not...), except: len(not) > 0}, nil
}

func (s *statement) readPrincipal(raw json.RawMessage) error {
	if bytes.Equal(bytes.TrimSpace(raw), []byte(`"*"`)) {
		s.everyone = true
		return nil
	}
	var who struct{ AWS texts }
	if raw == nil || strictly(raw, &who) != nil || len(who.AWS) == 0 {
		return invalid(`the Principal must be "*" for everyone, or {"AWS": [USER, …]}`)
	}
	for _, name := range who.AWS {
		if name == "*" {
			s.everyone = true
			continue
		}
		user := name
		if rest, is := strings.CutPrefix(name, arnIAM); is {
			_, user, _ = strings.Cut(rest, ":user/")
		}
		if user == "" || strings.ContainsAny(user, "*?/:$") {
			return invalid("the principal %q is not a user: write the user's name, or arn:aws:iam:::user/NAME", name)
		}
		s.users = append(s.users, user)
	}
	return nil
}

// resource is a pattern for bucketItself and "/KEY".
func resource(arn, bucket string) (string, error) {
	rest, is := strings.CutPrefix(arn, arnS3)
	name, _, _ := strings.Cut(rest, "/")
	switch {
	case !is || name == "" || strings.ContainsAny(name, "*?$") || bucket != "" && name != bucket:
		if bucket == "" {
			bucket = "BUCKET"
		}
		return "", invalid("the resource %q is not in this bucket: write %s%s for the bucket, %s%s/* for all objects", arn, arnS3, bucket, arnS3, bucket)
	}
	if err := checkVariables(rest); err != nil {
		return "", invalid("the resource %q: %w", arn, err)
	}
	return rest[len(name):], nil
}

// checkAction refuses what can never come up: a slip of the pen in a statement that denies would let everybody in.
func (s *statement) checkAction(pattern string) error {
	ofBucket := slices.Contains(s.resources.any, bucketItself)
	ofObjects := slices.ContainsFunc(s.resources.any, func(r string) bool { return r != bucketItself })
	there := false
	for name, onObject := range actions {
		if !like(strings.ToLower(pattern), "s3:"+strings.ToLower(name)) {
			continue
		}
		if there = true; onObject && ofObjects || !onObject && ofBucket || s.resources.except || s.actions.except {
			return nil
		}
	}
	if !there {
		return invalid("the action %q is not an S3 action such as s3:GetObject or s3:ListBucket", pattern)
	}
	return invalid("the action %q does not apply to the resources of its statement: actions on objects need %sBUCKET/*, those on the bucket %sBUCKET", pattern, arnS3, arnS3)
}

func runeLen(s string) int {
	_, n := utf8.DecodeRuneInString(s)
	return n
}
