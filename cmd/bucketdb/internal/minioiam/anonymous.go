package minioiam

import (
	"encoding/json"
	"slices"
	"strings"
)

// ForAnonymous returns the statements of a bucket policy of MinIO's with the actions that MinIO implies, such as
// s3:GetObjectVersion by s3:GetObject, and the actions that anonymous requests lose.
//
// An Allow gains no action that would be a way around a Deny. A Deny binds every user here, so it gains only those that
// an Allow names already.
func ForAnonymous(written []json.RawMessage) (translated []json.RawMessage, lost []string) {
	list := make([]statement, len(written))
	var allowed, unguarded, missing actionSet
	for i, raw := range written {
		s := &list[i]
		_ = json.Unmarshal(raw, s) // the caller has parsed it
		if s.allows() {
			allowed |= s.spelledActions()
		} else {
			unguarded |= withVersionListing(s.impliedActions()) &^ withVersions(s.spelledActions())
		}
	}
	translated = slices.Clone(written)
	for i, s := range list {
		spelled, implied := s.spelledActions(), s.impliedActions()
		switch more := withVersionListing(implied) &^ spelled; {
		case s.allows() && len(s.NotAction) > 0:
			missing |= more
			translated[i] = withActions(written[i], "NotAction", s.NotAction, spelled&^implied)
		case s.allows():
			missing |= more & unguarded
			translated[i] = withActions(written[i], "Action", s.Action, more&^unguarded)
		case len(s.Action) > 0:
			translated[i] = withActions(written[i], "Action", s.Action, implied&allowed&^withVersions(spelled))
		}
	}
	return translated, missing.names()
}

// withVersions returns what a Deny of some actions denies here, where one for an object also holds for its versions.
func withVersions(set actionSet) actionSet {
	return set | actionsWhere(func(a action) bool {
		return set&actionsNamed(strings.Replace(a.name, "ObjectVersion", "Object", 1)) != 0
	})
}

// spelledActions are those that the statement is about when BucketDB reads it.
func (s *statement) spelledActions() actionSet {
	return actionsWhere(func(a action) bool {
		return s.covers(func(pattern string) bool { return spells(pattern, "s3:"+a.name) })
	})
}

func withActions(raw json.RawMessage, field string, had texts, more actionSet) json.RawMessage {
	var fields map[string]json.RawMessage
	if more == 0 || json.Unmarshal(raw, &fields) != nil {
		return raw
	}
	fields[field], _ = json.Marshal(slices.Concat(had, more.names())) // they are strings
	raw, _ = json.Marshal(fields)                                     // they were just decoded
	return raw
}
