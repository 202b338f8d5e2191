package s3import

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/minioiam"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
)

// This file carries a bucket's policy, statement by statement. It never admits more than the source's does.

// applyAccess imports the policy, and the statements and roles of an export's users. A run without an export leaves
// those as they are.
func (s *settingsImport) applyAccess(ctx context.Context) error {
	// The users' statements follow the source even if the rest was changed here, or a user who has lost access
	// there would keep it.
	rest, statements := withoutImportedUsers(s.ours.Policy), ofImportedUsers(s.ours.Policy)
	last, theirs := s.note.Settings["policy"], importedValue{policyDigest(s.theirs.Policy), policyDigest(withoutImportedUsers(s.theirs.Policy))}
	follows := false
	switch ours := policyDigest(rest); {
	case s.skips("policy") || s.theirs.unread["policy"] != nil:
	case ours != last.Here && ours != theirs.Here:
		if theirs.Source != last.Source {
			s.lackSetting("policy", "%v", errChangedHere)
		}
	case s.closed && policy.Kept([]byte(s.theirs.Policy)).AllowsEveryone():
		s.lackSetting("policy", "%v", errClosed)
	default:
		follows, rest = true, s.theirs.Policy
	}
	if s.users != nil {
		var err error
		if statements, err = s.applyUsers(ctx, s.users.names, rest); err != nil {
			return err
		}
	}
	if want := withStatements(rest, statements); policyDigest(want) != policyDigest(s.ours.Policy) {
		if err := s.write(ctx, rowNamed("policy"), bucketsettings.Bucket{Policy: want}); endsBucket(ctx, err) {
			return err
		} else if err != nil {
			s.lackSetting("policy", "%s", cli.Message(err))
			return nil
		}
	}
	if follows {
		s.remember("policy", theirs)
	}
	return s.saveNote(ctx)
}

// applyUsers gives some of the export's users their roles, and takes those of the others. It returns the statements that
// are to follow the rest of the policy.
func (s *settingsImport) applyUsers(ctx context.Context, names []string, rest string) ([]json.RawMessage, error) {
	const frame = len(`{"Version":"2012-10-17","Statement":[]}`)
	access := s.users.In(s.from.bucket, names, policy.MaxSize-len(rest)-frame)
	for _, f := range access.Findings {
		switch {
		case !f.PolicyChanges:
			s.result.unset++
			s.printAboutBucket("missing", "%s: %s", f.Subject, f.Reason)
		case !s.skips(skipPolicyChanges):
			s.lackSkippable(skipPolicyChanges, f.Subject, f.Reason)
		}
	}
	if len(access.Untagged) > 0 {
		s.printAboutBucket("warning", "uploads with tags need s3:PutObjectTagging here, and copies of tagged objects also s3:GetObjectTagging, "+
			"which MinIO does not require and these users lack: %s", strings.Join(access.Untagged, ", "))
	}
	if len(access.Roleless) > 0 {
		s.printAboutBucket("warning", "these users get statements in its policy but no role, so they cannot mount it or see it in the list of buckets, "+
			"until 'bucketdb grant' gives them one: %s", strings.Join(access.Roleless, ", "))
	}
	for _, action := range slices.Sorted(maps.Keys(access.Narrowed)) {
		s.printAboutBucket("warning", "a Deny keeps these users from %s in cases where MinIO allows it: %s", action, strings.Join(access.Narrowed[action], ", "))
	}
	s.note.Users, s.users.applied[s.target] = s.from.id(), true
	return access.Statements, s.applyRoles(ctx, access.Roles)
}

// policyDigest depends on the statements alone.
func policyDigest(text string) string {
	list, err := statementsOf(text)
	if err != nil {
		return textDigest(text)
	}
	return textDigest(joinStatements(list))
}

// parsePolicy leaves out an Allow that the nodes would refuse. With a Deny that they would refuse, it leaves out
// every Allow.
func parsePolicy(s *sourceSettings, d document) error {
	written, err := statementsOf(string(d.body))
	if err != nil {
		return err
	}
	var kept []json.RawMessage
	lostDeny := false
	for i, raw := range written {
		if s.server.mayBeMinIO() {
			raw = sortLists(raw)
		}
		var about struct{ Effect string }
		_ = json.Unmarshal(raw, &about) // what is unreadable counts as a Deny
		p, err := policy.Parse([]byte(joinStatements([]json.RawMessage{raw})), s.bucket)
		switch {
		case err != nil:
			lostDeny = lostDeny || about.Effect != "Allow"
			s.lack("policy", "statement %d: %s", i+1, strings.TrimPrefix(err.Error(), "statement 1: "))
		case !p.Denies() && !p.AllowsEveryone() && s.server != bucketDB:
			// MinIO ignores such a statement, and Amazon's names mean other people than the users here.
			s.lack("policy", "statement %d: it allows named principals, which need not be the users of those names here", i+1)
		default:
			if kept = append(kept, raw); p.Denies() && s.server == minio {
				s.warn("policy", "statement %d: MinIO applies this Deny only to anonymous requests, and BucketDB to all", i+1)
			}
		}
	}
	if s.server == minio {
		var lost []string
		if kept, lost = minioiam.ForAnonymous(kept); lost != nil {
			s.warn("policy", "anonymous requests do not get %s, which MinIO implies, because the policy has a Deny or a NotAction", strings.Join(lost, " or "))
		}
	}
	s.Policy = joinStatements(kept)
	switch {
	case lostDeny && bucketsettings.WithoutAllows(s.Policy) != s.Policy:
		s.Policy = bucketsettings.WithoutAllows(s.Policy)
		s.lack("policy", "every Allow, since a Deny is left out")
	case len(kept) == len(written) && !s.server.mayBeMinIO():
		s.Policy = string(d.body)
	}
	return nil
}

func statementsOf(text string) ([]json.RawMessage, error) {
	if text == "" {
		return nil, nil
	}
	var p struct{ Statement json.RawMessage }
	var compact bytes.Buffer
	err := json.Unmarshal([]byte(text), &p)
	if err == nil {
		err = json.Compact(&compact, p.Statement)
	}
	if err != nil {
		return nil, fmt.Errorf("it is not a policy: %w", unmarshal.Explain(err))
	}
	var list []json.RawMessage
	if json.Unmarshal(compact.Bytes(), &list) != nil {
		list = []json.RawMessage{compact.Bytes()}
	}
	return list, nil
}

// joinStatements returns "" for none.
func joinStatements(list []json.RawMessage) string {
	if len(list) == 0 {
		return ""
	}
	texts := make([]string, len(list))
	for i, raw := range list {
		texts[i] = string(raw)
	}
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(texts, ",") + "]}"
}

// sortLists gives a statement of MinIO's one spelling. It writes each list in a random order, which would look like a
// change in every run.
func sortLists(statement json.RawMessage) json.RawMessage {
	var value any
	d := json.NewDecoder(bytes.NewReader(statement))
	if d.UseNumber(); d.Decode(&value) != nil {
		return statement
	}
	var sort func(any)
	sort = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			for _, inner := range v {
				sort(inner)
			}
		case []any:
			slices.SortFunc(v, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
		}
	}
	sort(value)
	sorted, _ := json.Marshal(value) // it was just decoded
	return sorted
}

// ofImportedUsers returns the statements of a policy that an import has added for the users of an export.
func ofImportedUsers(text string) []json.RawMessage {
	list, _ := statementsOf(text) // a policy that is unreadable has none
	return slices.DeleteFunc(list, func(raw json.RawMessage) bool {
		var s struct{ Sid string }
		return json.Unmarshal(raw, &s) != nil || s.Sid != minioiam.Sid
	})
}

// withStatements returns a readable policy with those statements added that it lacks.
func withStatements(text string, more []json.RawMessage) string {
	list, _ := statementsOf(text)
	had := len(list)
	for _, raw := range more {
		if !slices.ContainsFunc(list[:had], func(s json.RawMessage) bool { return bytes.Equal(s, raw) }) {
			list = append(list, raw)
		}
	}
	if len(list) == had {
		return text
	}
	return joinStatements(list)
}

// withoutImportedUsers returns the rest of a readable policy.
func withoutImportedUsers(text string) string {
	imported := ofImportedUsers(text)
	if len(imported) == 0 {
		return text
	}
	list, _ := statementsOf(text)
	return joinStatements(slices.DeleteFunc(list, func(raw json.RawMessage) bool {
		return slices.ContainsFunc(imported, func(s json.RawMessage) bool { return bytes.Equal(s, raw) })
	}))
}
