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
	"github.com/skshohagmiah/bucketdb/replication/control"
)

// normalize gives a document that a person has written the spelling of an export, so that equal settings
// compare equal. It refuses what is wrong whatever the cluster has. The nodes check the rest.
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
	p.Settings.MaxSession = cmp.Or(p.Settings.MaxSession, int64(control.LongestSession/time.Second))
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
