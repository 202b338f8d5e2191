package clusterconfig

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// normalize gives a document that a person has written the spelling of an export, so that equal settings
// compare equal. It refuses what is wrong whatever the cluster has.
func (d *Document) normalize() error {
	var errs []error
	in := func(place string, err error) {
		if err != nil {
			errs = append(errs, invalid("%s: %v", place, err))
		}
	}
	if d.Settings.Hold != nil {
		in("settings", errors.New("hold belongs to a recovery: change it with 'bucketdb cluster settings'"))
	}
	if text := d.Settings.GoneAfter; text != nil {
		after, err := time.ParseDuration(strings.ToLower(*text))
		in("settings: gone_after", err)
		*text = after.String()
	}
	if text := d.Settings.Scheme; text != nil {
		scheme, err := object.ParseScheme(strings.ToLower(*text))
		in("settings: scheme", err)
		*text = scheme.String()
	}
	holders := map[string]string{}
	for name, u := range sorted(d.Users) {
		if name == rootUser {
			in("users", errors.New("root's credentials are set when the nodes start: remove it from the file"))
		}
		in(subject("user", name), normalizeRoles(u.Grants, "read", "write", "owner", "mirror"))
		for id := range sorted(u.Keys) {
			if has(holders, id) {
				in(subject("key", id), fmt.Errorf("both %q and %q have it", holders[id], name))
			}
			holders[id] = name
		}
	}
	for name, l := range sorted(d.Limits) {
		if delete(d.Limits, name); has(d.Limits, CanonicalUser(name)) {
			in(subject("the limits of", name), errors.New("they are given twice"))
		}
		d.Limits[CanonicalUser(name)] = l
	}
	for name, p := range sorted(d.Providers) {
		in(subject("provider", name), p.normalize())
		d.Providers[name] = p
	}
	for name, b := range sorted(d.Buckets) {
		in(subject("bucket", name), normalizeBucket(name, &b))
		d.Buckets[name] = b
	}
	return errors.Join(errs...)
}

var placeholder = regexp.MustCompile(`(?i)not.?shown|redacted|^(\(.*\)|<.*>|\[.*\]|\$\{.*\}|\*+)$`)

// checkPlaceholders keeps a text that stands for a secret from becoming one.
func (d *Document) checkPlaceholders() (err error) {
	d.replaceSecrets(func(place, value string) string {
		if value != Hidden && placeholder.MatchString(value) {
			err = invalid("the secret %q looks like a placeholder: write the secret itself, or exactly %s", place, Hidden)
		}
		return value
	})
	return err
}

func normalizeRoles(grants map[string]string, roles ...string) (err error) {
	for bucket, role := range sorted(grants) {
		err = cmp.Or(err, configtext.Choose(subject("the role in", bucket), &role, roles...))
		grants[bucket] = role
	}
	return err
}

func (p *Provider) normalize() (err error) {
	if len(p.Arrived) > 0 {
		return errors.New("only a promotion brings arrived rules: list them under rules")
	}
	for i, r := range p.Rules {
		if len(r.Claims) == 0 || len(r.Grants) == 0 {
			return fmt.Errorf("rule %d needs claims and grants", i+1)
		}
		if slices.ContainsFunc(p.Rules[:i], func(earlier Rule) bool { return maps.Equal(earlier.Claims, r.Claims) }) {
			return fmt.Errorf("rule %d has the claims of an earlier one: join them", i+1)
		}
		err = cmp.Or(err, normalizeRoles(r.Grants, "read", "write", "owner"))
	}
	return err
}

func normalizeBucket(name string, b *Bucket) (err error) {
	if name != strings.ToLower(name) {
		return errors.New("a bucket's name has no capital letters")
	}
	for _, s := range bucketsettings.All() {
		err = cmp.Or(err, s.Validate(b))
	}
	return err
}

// validate refuses a document that the cluster could not be made to match. What only its nodes know is
// left to Plan.Check.
func (c Cluster) validate(want *Document, prune bool) error {
	errs := []error{checkCase("user", c.Users, want.Users), checkCase("provider", c.Providers, want.Providers)}
	in := func(place string, err error) {
		if err != nil {
			errs = append(errs, invalid("%s: %v", place, err))
		}
	}
	checkGrants := func(place string, grants map[string]string) {
		for bucket := range sorted(grants) {
			if bucket != api.AllBuckets && !has(c.Buckets, bucket) && !has(want.Buckets, bucket) {
				in(place+": "+subject("role in", bucket), errors.New("there is no such bucket"))
			}
		}
	}
	holders := c.holders()
	in("settings", validateSettings(c.Settings, want.Settings))
	for name, u := range sorted(want.Users) {
		in(subject("user", name), cmp.Or(control.CheckUserName(name), validateKeys(c.Users[name].Keys, u.Keys, prune),
			atMost(len(u.Grants), control.MaxGrantsOfUser, "roles")))
		checkGrants(subject("user", name), u.Grants)
		for id := range sorted(u.Keys) {
			if holder := holders[id]; holder != "" && holder != name && !prune {
				in(subject("key", id), fmt.Errorf("user %q has it: --prune moves it", holder))
			}
		}
	}
	for name, l := range sorted(want.Limits) {
		in(subject("the limits of", name), cmp.Or(c.checkLimited(name, l, want, prune), ParseLimits(l).Validate()))
	}
	issuers := map[string]string{}
	for name, p := range sorted(want.Providers) {
		in(subject("provider", name), control.CheckProviderName(name))
		if other := issuers[p.Settings.Issuer]; other != "" {
			in(subject("provider", name), fmt.Errorf("provider %q has the same issuer", other))
		}
		issuers[p.Settings.Issuer] = name
		roles := 0
		for _, r := range p.Rules {
			roles += len(r.Grants)
			in(subject("provider", name), cmp.Or(control.CheckClaims(ParseClaims(r.Claims)), ParseLimits(r.Limits).ValidateFederated()))
			checkGrants(subject("provider", name), r.Grants)
		}
		in(subject("provider", name), atMost(roles, control.MaxRulesOfProvider, "roles in its rules"))
	}
	in("providers", atMost(len(namesIn(c.Providers, want.Providers)), control.MaxProviders, "providers"))
	for name, b := range sorted(want.Buckets) {
		in(subject("bucket", name), validateBucket(name, c.Buckets[name], b, prune))
	}
	return errors.Join(errs...)
}

// checkCase refuses a name that is probably a misspelling of one that the cluster has.
func checkCase[V any](kind string, have, want map[string]V) error {
	missing := map[string]string{}
	for name := range have {
		if !has(want, name) {
			missing[strings.ToLower(name)] = name
		}
	}
	for name := range sorted(want) {
		if other := missing[strings.ToLower(name)]; other != "" && !has(have, name) {
			return invalid("the file has the %s %q, and the cluster %q: letter case matters, so correct the name, or list both", kind, name, other)
		}
	}
	return nil
}

func validateSettings(have, want api.SettingsChange) error {
	if have.RF == nil { // it is no cluster's document
		return nil
	}
	goneAfter, err := time.ParseDuration(*cmp.Or(want.GoneAfter, have.GoneAfter))
	s := control.Settings{RF: *cmp.Or(want.RF, have.RF), Voters: *cmp.Or(want.Voters, have.Voters), GoneAfter: goneAfter,
		Moves: *cmp.Or(want.Moves, have.Moves), MovesPerNode: *cmp.Or(want.MovesPerNode, have.MovesPerNode),
		GroupMoves: *cmp.Or(want.GroupMoves, have.GroupMoves), GroupsPerNode: *cmp.Or(want.GroupsPerNode, have.GroupsPerNode),
		RepairRate: *cmp.Or(want.RepairRate, new(int64)), RewriteRate: *cmp.Or(want.RewriteRate, new(int64))}
	return cmp.Or(err, s.Validate())
}

func atMost(count, most int, what string) error {
	if count > most {
		return fmt.Errorf("there would be %d %s, and up to %d are allowed", count, what, most)
	}
	return nil
}

func validateKeys(have, want map[string]string, prune bool) error {
	if prune {
		have = nil
	}
	if err := atMost(len(namesIn(have, want)), control.MaxKeysOfUser, "access keys"); err != nil {
		return err
	}
	for id, secret := range sorted(want) {
		if err := control.CheckKey(id, secret); err != nil && secret != Hidden {
			return err
		}
	}
	return nil
}

// checkLimited refuses the limits of a user who will not exist.
func (c Cluster) checkLimited(name string, l api.Limits, want *Document, prune bool) error {
	provider, _, federated := strings.Cut(name, ":")
	switch {
	case name == api.AllUsers:
	case name == rootUser:
		if (l != api.Limits{Public: l.Public}) {
			return errors.New("root has no limits, except whether its buckets may be public")
		}
	case federated:
		if !has(want.Providers, provider) && (prune || !has(c.Providers, provider)) {
			return errors.New("there is no such provider")
		}
		return ParseLimits(l).ValidateFederated()
	case !has(want.Users, name) && (prune || !has(c.Users, name)):
		return errors.New("there is no such user")
	}
	return nil
}

func validateBucket(name string, have, want Bucket, prune bool) error {
	if _, err := policy.Parse([]byte(want.Policy), name); err != nil && want.Policy != "" && want.Policy != have.Policy {
		return fmt.Errorf("policy: %w", err)
	}
	want.ObjectLock = cmp.Or(want.ObjectLock, have.ObjectLock)
	if !prune {
		want.Versioning = cmp.Or(want.Versioning, have.Versioning)
	}
	want.MountRetention = want.MountRetention && !have.MountRetention // one that is on may have lost its default
	return bucketsettings.CheckRetention(want)
}
