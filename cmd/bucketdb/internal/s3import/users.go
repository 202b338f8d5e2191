package s3import

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/minioiam"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// users imports the users of an export. They get their keys first, which admit them to nothing, and then their access
// with each bucket.
type users struct {
	*minioiam.Translation
	progress   *cli.Progress
	here       clusterconfig.Cluster // as it was before the import
	names      []string              // of those who get access
	creators   []string              // those of them who were allowed to create any bucket
	applied    map[string]bool       // the buckets in which this run has dealt with their access
	added      int
	incomplete int
}

func (u *users) summary(dryRun bool) string {
	verb := "added"
	if dryRun {
		verb = "would be added"
	}
	return fmt.Sprintf("users: %d %s, %d already present", u.added, verb, len(u.names)-u.added)
}

func (u *users) report(f minioiam.Finding) {
	kind := "warning"
	if !f.Harmless {
		kind, u.incomplete = "missing", u.incomplete+1
	}
	u.progress.Printf("%s: %s: %s", kind, cli.OneLine(f.Subject), cli.OneLine(f.Reason))
}

// follow makes the users here, with their keys and limits, follow the export.
func (u *users) follow(ctx context.Context, to *api.Client, importerOf func(string) *importer, dryRun bool) (err error) {
	if u.here, err = clusterconfig.Inspect(ctx, to); err != nil {
		return fmt.Errorf("importing users needs an administrator: %w", err)
	}
	for _, f := range u.Findings {
		u.report(f)
	}
	given, err := u.readGifts(ctx, importerOf)
	if err == nil {
		err = u.drop(ctx, to, given, dryRun)
	}
	if err != nil {
		return err
	}
	return u.create(ctx, to, dryRun)
}

// create adds the users with their keys and limits, as "cluster apply" would.
func (u *users) create(ctx context.Context, to *api.Client, dryRun bool) error {
	var limited []string // the users who could create buckets at the source, and cannot here
	keys, removals := map[string]bool{}, map[string]api.Removal{}
	for _, have := range u.here.Users {
		for id := range have.Keys {
			keys[id] = true
		}
	}
	for _, r := range u.here.Origin.Removed {
		if r.ID == r.User {
			removals[r.User] = r
		}
	}
	root, err := rootKeys(ctx, to)
	if err != nil {
		return err
	}
	want := clusterconfig.New()
	for name := range u.here.Users {
		want.Users[name] = clusterconfig.User{} // so that a name which differs in case is not taken for a misspelling
	}
	for _, user := range u.Users {
		note := func(harmless bool, reason string) {
			u.report(minioiam.Finding{Subject: fmt.Sprintf("user %q", user.Name), Reason: reason, Harmless: harmless})
		}
		have, exists := u.here.Users[user.Name]
		secret, hasKey := have.Keys[user.Name]
		removal, removed := removals[user.Name]
		switch {
		case hasKey && secret != user.Secret && secret != clusterconfig.Hidden:
			note(false, "its key has another secret here, which stays")
		case hasKey:
		case removed && exists && !removal.WithUser:
			note(true, "its key was removed here, and stays so")
		case removed:
			note(true, "it was removed here, and stays so")
			continue
		case exists && (len(have.Keys) > 0 || len(have.Grants) > 0), keys[user.Name], user.Name == "root", slices.Contains(root, user.Name):
			note(false, "another user here has that name or access key")
			continue
		default: // one that exists is from a run that ended before its key
			want.Users[user.Name] = clusterconfig.User{Keys: map[string]string{user.Name: user.Secret}}
			u.added++
		}
		if !user.CreatesBuckets && u.here.Limits[user.Name].Buckets == nil { // any user here could otherwise
			want.Limits[user.Name] = api.Limits{Buckets: new(int64(0))}
		}
		if user.CreatesBuckets {
			u.creators = append(u.creators, user.Name)
		}
		limit := cmp.Or(want.Limits[user.Name].Buckets, u.here.Limits[user.Name].Buckets, u.here.Limits[api.AllUsers].Buckets)
		if user.CreatedSome && limit != nil && *limit == 0 {
			limited = append(limited, user.Name)
		}
		if isAdmin := have.Grants[api.AllBuckets] == "owner"; user.Administers && !isAdmin {
			note(false, "its administrative actions have no counterpart but all of them, which the role owner in '*' grants")
		} else if user.AllBuckets && have.Grants[api.AllBuckets] == "" {
			note(true, "its policy for all buckets covers only the imported ones")
		}
		u.names = append(u.names, user.Name)
	}
	if limited != nil {
		u.report(minioiam.Finding{Subject: "users", Harmless: true, Reason: "these had s3:CreateBucket, but cannot create buckets here, " +
			"which 'bucketdb user limit USER --buckets N' allows: " + strings.Join(limited, ", ")})
	}
	if len(u.names) > 0 {
		u.report(minioiam.Finding{Subject: "users", Harmless: true, Reason: "MinIO ignores an upload's ACL, but here one such as public-read " +
			"makes the object public if the user has the owner role, and is refused otherwise: a public access block with IgnorePublicAcls keeps such objects private"})
	}
	plan, err := u.here.Compare(want, clusterconfig.Options{})
	if err == nil {
		err = plan.Check(ctx, to)
	}
	if err == nil && !dryRun {
		err = plan.Apply(ctx, to)
	}
	if err != nil {
		return fmt.Errorf("adding the users: %w", err)
	}
	return nil
}

// rootKeys returns root's access keys, which a configuration does not show.
func rootKeys(ctx context.Context, to *api.Client) (ids []string, err error) {
	all, err := to.Users(ctx)
	for _, u := range all.Users {
		for _, key := range u.Keys {
			if u.Name == "root" {
				ids = append(ids, key.ID)
			}
		}
	}
	return ids, err
}

// applyRoles makes the roles of the imported users in a bucket follow the export, unless they were changed here.
func (s *settingsImport) applyRoles(ctx context.Context, want map[string]string) error {
	names := slices.Concat(slices.Collect(maps.Keys(want)), slices.Collect(maps.Keys(s.note.Roles)))
	slices.Sort(names)
	next := map[string]string{}
	for _, name := range s.users.names {
		if _, noted := s.note.Roles[name]; noted {
			next[name] = "" // without a role, it still has a key to lose
		}
	}
	maps.Copy(next, want)
	for _, name := range slices.Compact(names) {
		theirs, ours, last := want[name], s.users.here.Users[name].Grants[s.target], s.note.Roles[name]
		switch {
		case theirs == ours || theirs == last:
		case ours != last:
			s.result.unset++
			s.printAboutBucket("missing", "user %q: its role was set both here and at the source, so %q stays", name, ours)
			if next[name] = last; last == "" {
				delete(next, name)
			}
		case !s.DryRun:
			if err := s.to.Grant(ctx, name, api.Grant{Bucket: api.Name(s.target), Role: cmp.Or(theirs, "none")}); err != nil {
				return fmt.Errorf("the role of %q in %s: %w", name, s.target, err)
			}
		}
	}
	s.note.Roles = next
	return s.saveNote(ctx)
}

// openAccess reads a bucket that exists here. It returns nil unless the users of this source were given access to it.
func (im *importer) openAccess(ctx context.Context) (*settingsImport, error) {
	im.exists, im.result = true, Result{Bucket: im.target, options: im.Options}
	s := &settingsImport{importer: im, isAdmin: true} // only an administrator imports users
	xattrs, err := s.readOurs(ctx)
	if err != nil {
		return nil, err
	}
	if s.readNote(xattrs); s.note.Users != im.from.id() { // the users of another store are not in this export
		return nil, nil
	}
	return s, nil
}

// knownUsers returns the imported users that the bucket's note or policy names, and whether each has access to it.
func (s *settingsImport) knownUsers() map[string]bool {
	admitted := map[string]bool{}
	for name, role := range s.note.Roles {
		admitted[name] = role != ""
	}
	for _, raw := range ofImportedUsers(s.ours.Policy) {
		var statement struct{ Principal struct{ AWS []string } }
		_ = json.Unmarshal(raw, &statement) // one that was rewritten here admits nobody again
		for _, name := range statement.Principal.AWS {
			admitted[name] = true
		}
	}
	return admitted
}

// reviewAccess makes the access that an earlier run has given follow the export, in a bucket that this run has not
// imported: the source has deleted it, or it was refused or has failed. It admits no further user.
func (im *importer) reviewAccess(ctx context.Context) error {
	s, err := im.openAccess(ctx)
	if s == nil {
		return err
	}
	admitted := s.knownUsers()
	names := slices.DeleteFunc(slices.Clone(im.users.names), func(name string) bool { return !admitted[name] })
	rest := withoutImportedUsers(s.ours.Policy)
	statements, err := s.applyUsers(ctx, names, rest)
	if want := withStatements(rest, statements); err == nil && policyDigest(want) != policyDigest(s.ours.Policy) {
		err = s.write(ctx, rowNamed("policy"), bucketsettings.Bucket{Policy: want})
	}
	return cmp.Or(err, im.result.Err())
}
