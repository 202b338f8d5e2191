package s3

import (
	"encoding/xml"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Lifecycle has REST show and take lifecycle rules. They are kept as S3's document, and judged as one, whichever door they come through.
func Lifecycle() server.Lifecycle {
	return server.Lifecycle{Attribute: attrLifecycle, Write: writeRules, Read: readRules}
}

// writeRules makes a bucket's document of rules.
func writeRules(rules []api.LifecycleRule) ([]byte, error) {
	l := lifecycle.Configuration{XMLName: lifecycle.Name()}
	for i, r := range rules {
		d := documentOf(r)
		if err := lifecycleError(d.Check()); err != nil {
			name := fmt.Sprintf("rule %d", i+1)
			if r.ID != "" {
				name += " (" + r.ID + ")"
			}
			return nil, object.Errorf(object.KindOf(err), "%s: %w", name, err)
		}
		l.Rules = append(l.Rules, d)
	}
	raw, err := xml.Marshal(l)
	if err == nil && slices.Contains([]rune(string(raw)), utf8.RuneError) { // it stands where something else was: another prefix would end other objects
		return nil, fail(codeInvalidRequest, "a rule contains a character that XML, the storage format of rules, cannot represent: choose a prefix that ends before it")
	}
	if err == nil {
		raw, err = checkLifecycle(raw)
	}
	if err == nil && len(raw) > maxLifecycle {
		err = fail(codeMaxMessage, "the rules take %d bytes as an S3 document, and the limit is %d: remove some", len(raw), maxLifecycle)
	}
	return raw, err
}

func documentOf(r api.LifecycleRule) lifecycle.Rule {
	d := lifecycle.Rule{ID: r.ID, Status: lifecycle.Enabled, Filter: &lifecycle.Filter{}}
	if r.Off {
		d.Status = lifecycle.Disabled
	}
	c := lifecycle.Criteria{Above: r.Above, Below: r.Below}
	if r.Prefix != "" {
		c.Prefix = &r.Prefix
	}
	for _, name := range slices.Sorted(maps.Keys(r.Tags)) {
		c.Tags = append(c.Tags, lifecycle.Tag{Key: name, Value: r.Tags[name]})
	}
	if c.Count() > 1 {
		d.Filter.And = &c
	} else {
		d.Filter.Criteria = c
	}
	if r.Days != 0 || !r.Date.IsZero() || r.Markers != nil {
		d.Expiration = &lifecycle.Expiration{Markers: r.Markers}
		if r.Days != 0 {
			d.Expiration.Days = &r.Days
		}
		if !r.Date.IsZero() {
			d.Expiration.Date = &r.Date
		}
	}
	if r.VersionDays != 0 || r.KeepVersions != 0 {
		d.Noncurrent = &lifecycle.Noncurrent{Days: r.VersionDays}
		if r.KeepVersions != 0 {
			d.Noncurrent.Newer = &r.KeepVersions
		}
	}
	if r.UploadDays != 0 {
		d.Abort = &lifecycle.Abort{Days: r.UploadDays}
	}
	return d
}

// readRules is what a bucket's document says. One that is not in force, since somebody wrote it past the judge, is an error.
func readRules(raw []byte) ([]api.LifecycleRule, error) {
	l, err := parseLifecycle(raw)
	if err != nil {
		return nil, err
	}
	return l.RESTRules(), nil
}
