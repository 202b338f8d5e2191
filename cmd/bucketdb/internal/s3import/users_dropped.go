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
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file deals with the users that an earlier run has imported, and that the export no longer admits. Only the notes
// and policies of the buckets say who those are, so it acts before a run rewrites them.

// gifts has the role, or "", that the imports from one store have given each of their users in each bucket.
type gifts map[string]map[string]string

// readGifts reads them from the buckets here. importerOf returns the importer of a bucket.
func (u *users) readGifts(ctx context.Context, importerOf func(string) *importer) (gifts, error) {
	given := gifts{}
	for _, bucket := range slices.Sorted(maps.Keys(u.here.Buckets)) {
		s, err := importerOf(bucket).openAccess(ctx)
		switch {
		case err != nil && endsAll(ctx, err):
			return nil, err
		case err != nil && !object.IsKind(err, object.KindBucketNotFound):
			u.report(minioiam.Finding{Subject: "users", Reason: fmt.Sprintf("their access to %s cannot be read: %s", bucket, cli.Message(err))})
		case s != nil:
			for name := range s.knownUsers() {
				if given[name] == nil {
					given[name] = map[string]string{}
				}
				given[name][bucket] = s.note.Roles[name]
			}
		}
	}
	return given, nil
}

// drop takes the right to create buckets and the access key from each dropped user. One that an administrator has
// granted something keeps the key, without which that would be void. Roles and statements go with each bucket.
func (u *users) drop(ctx context.Context, to *api.Client, given gifts, dryRun bool) error {
	for _, user := range u.Users {
		delete(given, user.Name)
	}
	for _, r := range u.here.Origin.Removed {
		if r.WithUser && r.ID == r.User { // a user of that name is another one
			delete(given, r.User)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		have, exists := u.here.Users[name]
		if !exists {
			continue
		}
		if !dryRun && u.here.Limits[name].Buckets == nil && have.Grants[api.AllBuckets] != "owner" {
			if err := to.SetLimits(ctx, api.LimitsChange{User: name, Set: api.Limits{Buckets: new(int64(0))}}); err != nil {
				return fmt.Errorf("the limits of %q: %w", name, err)
			}
		}
		granted := u.grantedHere(name, given[name])
		if _, hasKey := have.Keys[name]; !dryRun && hasKey && granted == nil {
			// The cluster does not remember this removal, so that the key returns if the source enables it again.
			if err := to.DropKey(ctx, name, name); err != nil {
				return fmt.Errorf("removing the key of %q: %w", name, err)
			}
		}
		reason := "the export no longer admits it, so it loses its imported key and rights"
		if granted != nil {
			reason = "the export no longer admits it, so it loses its imported rights, but keeps its key for what was granted here: " + strings.Join(granted, ", ")
		}
		u.report(minioiam.Finding{Subject: fmt.Sprintf("user %q", name), Reason: reason, Harmless: true})
	}
	return nil
}

// grantedHere describes the rights of a user that do not come from the import. The buckets that it has created do.
func (u *users) grantedHere(name string, given map[string]string) (granted []string) {
	roles := u.here.Users[name].Grants
	for _, bucket := range slices.Sorted(maps.Keys(roles)) {
		if roles[bucket] != given[bucket] && u.here.Buckets[bucket].Owner != name {
			granted = append(granted, fmt.Sprintf("the role %s in %s", roles[bucket], bucket))
		}
	}
	for _, bucket := range slices.Sorted(maps.Keys(u.here.Buckets)) {
		b := u.here.Buckets[bucket]
		if _, imported := given[bucket]; imported {
			b.Policy = withoutImportedUsers(b.Policy)
		}
		if b.Owner != name && allowsByName(b.Policy, name) {
			granted = append(granted, "a statement in the policy of "+bucket)
		}
	}
	if limit := u.here.Limits[name].Buckets; limit != nil && *limit != 0 {
		granted = append(granted, "its limit of buckets")
	}
	return granted
}

// allowsByName reports whether a policy has an Allow whose principals include a user's name or ARN.
func allowsByName(text, user string) bool {
	list, _ := statementsOf(text) // a policy that is unreadable allows nothing
	return slices.ContainsFunc(list, func(raw json.RawMessage) bool {
		var s struct {
			Effect    string
			Principal json.RawMessage
		}
		return json.Unmarshal(raw, &s) == nil && s.Effect == "Allow" &&
			(bytes.Contains(s.Principal, []byte(`"`+user+`"`)) || bytes.Contains(s.Principal, []byte(`:user/`+user+`"`)))
	})
}

// noteCreators notes the users who can create buckets, so that a later run knows them even if this one ends before it has
// granted any role.
func (s *settingsImport) noteCreators(ctx context.Context) error {
	if s.users == nil || s.note.Users != "" && s.note.Users != s.from.id() {
		return nil
	}
	roles := map[string]string{}
	for _, name := range s.users.creators {
		roles[name] = ""
	}
	maps.Copy(roles, s.note.Roles)
	s.note.Users, s.note.Roles = s.from.id(), roles
	return s.saveNote(ctx)
}
