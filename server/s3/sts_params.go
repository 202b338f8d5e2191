package s3

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/auth"
)

// This file reads the parameters of STS.

const (
	minDuration      = 15 * time.Minute
	maxSessionPolicy = 2048
	maxLabels        = 151 // 50 tags with their transitive keys, and a source identity
)

var (
	roleARN     = regexp.MustCompile(`^arn:[a-z-]+:iam:[a-z0-9-]*:[0-9]*:role/(?:[^/]+/)*([^/]+)$`)
	sessionName = regexp.MustCompile(`^[\w+=,.@-]{2,64}$`)
	// label matches the parameters that describe a session. No policy can test them, so they only go
	// into the audit log.
	label = regexp.MustCompile(`^(Tags\.member\.\d+\.(Key|Value)|TransitiveTagKeys\.member\.\d+|SourceIdentity)$`)
)

// checkParams refuses a parameter that is not understood, because it may be meant to narrow the session.
func (x *stsCall) checkParams(action string, known []string) error {
	labels := 0
	for _, name := range slices.Sorted(maps.Keys(x.params)) {
		values := x.params[name]
		isList := slices.Contains([]string{"Tags", "TransitiveTagKeys", "PolicyArns", "ProvidedContexts"}, name)
		switch {
		case len(values) > 1:
			return fail(codeValidation, "the parameter %.64q is repeated", name)
		case slices.Contains(known, name), strings.HasPrefix(name, "X-Amz-"), isList && values[0] == "":
		case action == "AssumeRole" && label.MatchString(name) && labels < maxLabels:
			labels++
		default:
			return fail(codeValidation, "the parameter %.64q is not supported for %s", name, action)
		}
	}
	return nil
}

// auditLabels adds the session's tags and source identity to the audit record.
func (x *stsCall) auditLabels() {
	for _, name := range slices.Sorted(maps.Keys(x.params)) {
		if label.MatchString(name) {
			x.g.door.Audit(x.Context, "labels", name+"="+x.params.Get(name))
		}
	}
}

// wish reads what the caller asks of a session. A caller has one role, which MinIO's clients do not
// name. Any other is refused, because the caller may count on it to have fewer rights.
func (x *stsCall) wish(role string, longest time.Duration) (w auth.Wish, err error) {
	arn := x.params.Get("RoleArn")
	named := roleARN.FindStringSubmatch(arn)
	switch w.Name = x.params.Get("RoleSessionName"); {
	case arn != "" && named == nil:
		return w, fail(codeValidation, "RoleArn is malformed: give arn:aws:iam::%s:role/%s", account, role)
	case arn != "" && named[1] != role:
		return w, fail(codeAccessDenied, "the only role that this caller can assume is arn:aws:iam::%s:role/%s", account, role)
	case w.Name != "" && !sessionName.MatchString(w.Name):
		return w, fail(codeValidation, "RoleSessionName must have 2 to 64 characters from A-Z a-z 0-9 _ + = , . @ -")
	}
	if x.params.Has("DurationSeconds") {
		seconds, err := number(x.params.Get("DurationSeconds"), int(minDuration.Seconds()), int(control.LongestSession.Seconds()))
		if err != nil {
			return w, fail(codeValidation, "DurationSeconds must be from %.0f to %.0f", minDuration.Seconds(), control.LongestSession.Seconds())
		}
		// Every role of Amazon's allows an hour, so clients ask for that by themselves.
		if w.Life = time.Duration(seconds) * time.Second; w.Life > max(longest, time.Hour) {
			return w, fail(codeValidation, "The requested DurationSeconds exceeds the MaxSessionDuration set for this role, which is %.0f.", longest.Seconds())
		}
	}
	if x.params.Has("Policy") {
		w.Policy, err = packPolicy(x.params.Get("Policy"))
	}
	return w, err
}

// packPolicy checks a session policy, and returns the form that a session token carries.
func packPolicy(text string) (string, error) {
	packed, err := policy.PackSession([]byte(text))
	switch {
	case err != nil:
		return "", fail("MalformedPolicyDocument", "%v", err)
	case min(len(text), len(packed)) > maxSessionPolicy:
		return "", fail(codeValidation, "the Policy has %d bytes without white space; up to %d are allowed", len(packed), maxSessionPolicy)
	}
	return packed, nil
}
