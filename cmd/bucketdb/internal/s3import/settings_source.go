package s3import

import (
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/cors"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// sourceSettings are those of a bucket at the source, as far as BucketDB has them. The maps are by the name of a setting.
type sourceSettings struct {
	bucketsettings.Bucket
	unread   map[string]error
	lacks    map[string][]string // what the source has, and Bucket does not
	warnings map[string][]string // what works differently here
	bucket   string
	owner    string // its ID in ACLs
	server   product

	notifications []notification      // from which applyWebhook makes the Webhook
	enabledRules  []api.LifecycleRule // those of Lifecycle, where all are off, that the source has enabled
}

// settingReader reads one setting. Its name is that of a row in the table of settings, unless BucketDB has none.
type settingReader struct {
	name, resource string
	parse          func(s *sourceSettings, d document) error
}

// settingReaders begins with versioning, whose response says which kind of store the source is.
func settingReaders() []settingReader {
	return []settingReader{
		{"versioning", "versioning", parseVersioning},
		{"object_lock", "object-lock", parseObjectLock},
		{"encryption", "encryption", parseEncryption},
		{"quota", "", parseQuota},
		{"lifecycle", "lifecycle", parseLifecycle},
		{"webhook", "notification", parseNotifications},
		{"public_access_block", "publicAccessBlock", parseBlock},
		{"policy", "policy", parsePolicy},
		{"ownership", "ownershipControls", parseOwnership},
		{"acl", "acl", parseACL},
		{"cors", "cors", parseCORS},
		{"tags", "tagging", parseTags},
		{"location", "location", parseLocation},
		{"replication", "replication", unsupported("replication", "Rule", "set up a mirror with 'bucketdb mirror'")},
		{"website", "website", unsupported("website", "", "BucketDB serves no websites")},
		{"logging", "logging", unsupported("logging", "LoggingEnabled", "use the nodes' access or audit log")},
	}
}

// These name what is never carried, and is no setting by itself.
const (
	skipObjectACL     = "object_acl"
	skipPolicyChanges = "policy_changes" // the right to them, for a user with a Deny
	skipUnsentEvents  = "unsent_events"  // of a webhook
)

// Skippable returns the names of what an import can leave out.
func Skippable() (names []string) {
	for _, r := range settingReaders()[1:] {
		names = append(names, r.name)
	}
	return append(names, skipObjectACL, skipPolicyChanges, skipUnsentEvents)
}

// describesObjects reports whether a setting says which locks and ACLs objects can have, so that it is read even if it
// is skipped.
func describesObjects(name string) bool {
	return name == "object_lock" || name == "ownership" || name == "acl"
}

// readSettings reads those that are not skipped. With an error it returns what it has read until then.
func (s *Source) readSettings(ctx context.Context, skips func(name string) bool) (*sourceSettings, error) {
	out := &sourceSettings{unread: map[string]error{}, lacks: map[string][]string{}, warnings: map[string][]string{}, bucket: s.bucket}
	for _, r := range settingReaders() {
		var d document
		var err error
		switch {
		case skips(r.name) && !describesObjects(r.name):
			continue
		case r.resource != "":
			d, err = s.fetch(ctx, "", url.Values{r.resource: {""}})
		case out.server.mayBeMinIO():
			d, err = s.fetch(ctx, "minio/admin/v3/get-bucket-quota", url.Values{"bucket": {s.bucket}})
			if err == nil && json.Valid(d.body) { // a proxy may have replaced the header
				out.server = minio
			} else if out.server != minio {
				continue
			}
		}
		switch {
		case ctx.Err() != nil || errors.Is(err, errSourceDown) || codeOf(err) == "NoSuchBucket":
			return out, fmt.Errorf("reading the settings of %s at the source: %w", s.bucket, errors.Join(err, ctx.Err()))
		case isAbsent(err), r.name == "quota" && statusOf(err) == 404, err == nil && isNoSetting(d.body):
			continue
		case err == nil:
			err = r.parse(out, d)
		}
		if err != nil {
			out.unread[r.name] = err
		}
	}
	return out, nil
}

// isNoSetting reports whether a response is empty, or is the listing of a store that has ignored the query.
func isNoSetting(body []byte) bool {
	var listing struct {
		XMLName xml.Name `xml:"ListBucketResult"`
	}
	return strings.TrimSpace(string(body)) == "" || unmarshal.XML(body, &listing) == nil
}

func (s *sourceSettings) lack(name, format string, args ...any) {
	s.lacks[name] = append(s.lacks[name], fmt.Sprintf(format, args...))
}

func (s *sourceSettings) warn(name, format string, args ...any) {
	s.warnings[name] = append(s.warnings[name], fmt.Sprintf(format, args...))
}

func parseVersioning(s *sourceSettings, d document) error {
	var c struct {
		XMLName           xml.Name `xml:"VersioningConfiguration"`
		Status, MfaDelete string
		ExcludedPrefixes  []struct{ Prefix string }
	}
	if err := unmarshal.XML(d.body, &c); err != nil {
		return err
	}
	s.server = d.server
	switch status := strings.ToLower(c.Status); status {
	case bucketsettings.Enabled, bucketsettings.Suspended:
		s.Versioning = status
	case "", "disabled":
	default:
		return fmt.Errorf("its state %q is unknown", c.Status)
	}
	for _, excluded := range c.ExcludedPrefixes {
		s.warn("versioning", "it also covers %q here, which the source excludes", excluded.Prefix)
	}
	if c.MfaDelete == "Enabled" {
		s.warn("versioning", "deleting a version needs no second factor here")
	}
	return nil
}

func parseObjectLock(s *sourceSettings, d document) error {
	var c struct {
		XMLName           xml.Name `xml:"ObjectLockConfiguration"`
		ObjectLockEnabled string
		Default           api.ObjectLock `xml:"Rule>DefaultRetention"`
	}
	err := unmarshal.XML(d.body, &c)
	if c.Default.Mode = strings.ToLower(c.Default.Mode); err == nil && c.ObjectLockEnabled == "Enabled" {
		s.ObjectLock = &c.Default
	}
	return err
}

func parseEncryption(s *sourceSettings, d document) error {
	var c struct {
		XMLName    xml.Name `xml:"ServerSideEncryptionConfiguration"`
		Algorithms []string `xml:"Rule>ApplyServerSideEncryptionByDefault>SSEAlgorithm"`
	}
	err := unmarshal.XML(d.body, &c)
	if s.Encryption = len(c.Algorithms) > 0; s.Encryption && c.Algorithms[0] != "AES256" {
		s.warn("encryption", "it uses the cluster's key in place of the KMS, and clients that ask for aws:kms are refused")
	}
	return err
}

func parseQuota(s *sourceSettings, d document) error {
	var q struct{ Quota, Size int64 } // releases of MinIO differ in which they set
	err := unmarshal.Explain(json.Unmarshal(d.body, &q))
	s.Quota.Bytes = max(q.Quota, q.Size, 0)
	return err
}

// parseLifecycle takes each rule whole or not at all, since one without a part of its filter would delete more.
func parseLifecycle(s *sourceSettings, d document) error {
	var c struct {
		Rules []struct {
			ID   string
			Text string `xml:",innerxml"`
		} `xml:"Rule"`
	}
	if err := unmarshal.XML(d.body, &c); err != nil {
		return err
	}
	for _, r := range c.Rules {
		alone, err := lifecycle.Parse([]byte("<LifecycleConfiguration><Rule>" + r.Text + "</Rule></LifecycleConfiguration>"))
		if err != nil {
			s.lack("lifecycle", "the rule %q: %v", r.ID, err)
			continue
		}
		rule := alone.RESTRules()[0]
		enabled := !rule.Off
		rule.Off = true
		if enabled {
			s.enabledRules = append(s.enabledRules, rule)
		}
		s.Lifecycle = append(s.Lifecycle, rule)
	}
	return nil
}

func parseNotifications(s *sourceSettings, d document) error {
	var c struct {
		XMLName xml.Name       `xml:"NotificationConfiguration"`
		Targets []notification `xml:",any"`
	}
	err := unmarshal.XML(d.body, &c)
	s.notifications = c.Targets
	return err
}

func parseBlock(s *sourceSettings, d document) error {
	var c struct {
		XMLName xml.Name `xml:"PublicAccessBlockConfiguration"`
		bucketsettings.Block
	}
	err := unmarshal.XML(d.body, &c)
	s.PublicAccessBlock = &c.Block
	return err
}

func parseOwnership(s *sourceSettings, d document) error {
	var c struct {
		XMLName   xml.Name `xml:"OwnershipControls"`
		Ownership string   `xml:"Rule>ObjectOwnership"`
	}
	err := unmarshal.XML(d.body, &c)
	s.Ownership = c.Ownership
	return err
}

func parseACL(s *sourceSettings, d document) error {
	var c struct {
		XMLName xml.Name `xml:"AccessControlPolicy"`
		Owner   string   `xml:"Owner>ID"`
		Grants  []struct {
			Grantee    struct{ ID, URI, EmailAddress string }
			Permission string
		} `xml:"AccessControlList>Grant"`
	}
	err := unmarshal.XML(d.body, &c)
	s.owner = c.Owner
	for _, g := range c.Grants {
		switch who := g.Grantee.ID + g.Grantee.URI + g.Grantee.EmailAddress; who {
		case c.Owner:
		case policy.Everybody, policy.KnownUsers:
			s.ACL = append(s.ACL, bucketsettings.ACLGrant{To: who, Permission: g.Permission})
		default:
			s.lack("acl", "the grant of %s to %q, who is a user of the source", g.Permission, who)
		}
	}
	return err
}

func parseCORS(s *sourceSettings, d document) error {
	var c struct {
		XMLName xml.Name    `xml:"CORSConfiguration"`
		Rules   []cors.Rule `xml:"CORSRule"`
	}
	err := unmarshal.XML(d.body, &c)
	s.CORS = c.Rules
	return err
}

func parseTags(s *sourceSettings, d document) error {
	var c struct {
		XMLName xml.Name                      `xml:"Tagging"`
		Tags    []struct{ Key, Value string } `xml:"TagSet>Tag"`
	}
	err := unmarshal.XML(d.body, &c)
	s.Tags = map[string]string{}
	for _, t := range c.Tags {
		s.Tags[t.Key] = t.Value
	}
	return err
}

func parseLocation(s *sourceSettings, d document) error {
	var c struct {
		XMLName xml.Name `xml:"LocationConstraint"`
		Region  string   `xml:",chardata"`
	}
	err := unmarshal.XML(d.body, &c)
	s.Location = strings.TrimSpace(c.Region)
	return err
}

// unsupported names a setting that BucketDB lacks. It is on if its document has an element, or any for "".
func unsupported(name, element, instead string) func(*sourceSettings, document) error {
	return func(s *sourceSettings, d document) error {
		type child struct{ XMLName xml.Name }
		var c struct {
			Children []child `xml:",any"`
		}
		err := unmarshal.XML(d.body, &c)
		if slices.ContainsFunc(c.Children, func(c child) bool { return element == "" || c.XMLName.Local == element }) {
			s.lack(name, "it cannot be carried: %s", instead)
		}
		return err
	}
}
