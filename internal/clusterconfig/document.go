// Package clusterconfig has a cluster's configuration as one document. It reads and writes that as
// YAML, seals it, and makes a cluster match it through the REST API.
package clusterconfig

import (
	"encoding/json"
	"iter"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// Format is the version of a Document.
	Format = 1
	// Hidden stands in for a secret that a document does not show.
	Hidden = configtext.Hidden

	rootUser = "root"
)

// Document is a cluster's configuration. It never has root's key.
type Document struct {
	Format   int                `json:"format"`
	Settings api.SettingsChange `json:"settings,omitzero"`
	Users    map[string]User    `json:"users,omitempty"`
	// Limits are by user, PROVIDER:SUBJECT or api.AllUsers.
	Limits    map[string]api.Limits `json:"limits,omitempty"`
	Providers map[string]Provider   `json:"providers,omitempty"`
	Buckets   map[string]Bucket     `json:"buckets,omitempty"`
	// Secrets has the Hidden values, sealed.
	Secrets string `json:"secrets,omitempty"`
	// Origin is no configuration, so YAML leaves it out.
	Origin Origin `json:"origin,omitzero"`
}

// Origin describes the cluster that has exported a document.
type Origin struct {
	Cluster string            `json:"cluster"`
	Roots   map[string]api.ID `json:"roots,omitempty"` // by bucket
	// Generation is that of the users. Only the exporting node has it.
	Generation uint64 `json:"-"`
	// Unsent has the buckets that the mirror which has sent the document leaves out.
	Unsent map[string]bool `json:"unsent,omitempty"`
	// OwnUsers and OwnProviders are those that a promotion must not change.
	OwnUsers     map[string]bool `json:"own_users,omitempty"`
	OwnProviders map[string]bool `json:"own_providers,omitempty"`
	// Shared are own providers that are sent only for their Provider.Arrived, and without their secrets.
	Shared map[string]bool `json:"shared,omitempty"`

	// Remembers is set by every cluster from protocol 24 on. Removed are the keys that it remembers, oldest first.
	Remembers bool          `json:"remembers,omitempty"`
	Removed   []api.Removal `json:"removed,omitempty"`
	// Disabled are not among the Users, so a reader that knows nothing of them gives them no access.
	Disabled map[string]DisabledUser `json:"disabled,omitempty"`
	// Closed has the buckets that a local owner's limit keeps from being public, since that user may not be sent.
	Closed map[string]bool `json:"closed,omitempty"`
	// FormerProviders has the issuer of each removed provider, which keeps its name.
	FormerProviders map[string]string `json:"former_providers,omitempty"`
	// Held has each bucket's bucketsettings.Held.
	Held map[string][]string `json:"held,omitempty"`
}

// DisabledUser is a user whose keys are refused.
type DisabledUser struct {
	User
	Limits api.Limits `json:"limits,omitzero"`
}

// Identity names one of the document's buckets among those of all clusters, as api.Mirror.Origin does.
func (d *Document) Identity(bucket string) string {
	return d.Origin.Cluster + "/" + object.InodeID(d.Origin.Roots[bucket]).String()
}

// DropOwn removes the cluster's own users and providers. The rules that have arrived in one of those stay.
func (d *Document) DropOwn() {
	maps.DeleteFunc(d.Users, func(name string, _ User) bool { return d.Origin.OwnUsers[name] })
	maps.DeleteFunc(d.Origin.Disabled, func(name string, _ DisabledUser) bool { return d.Origin.OwnUsers[name] })
	d.Origin.Shared = map[string]bool{}
	for name, p := range d.Providers {
		switch {
		case !d.Origin.OwnProviders[name]:
		case len(p.Arrived) == 0:
			delete(d.Providers, name)
		default:
			p.Settings.ClientSecret = ""
			d.Providers[name], d.Origin.Shared[name] = Provider{Settings: p.Settings, Rules: p.Arrived}, true
		}
	}
	d.DropUnusedLimits()
}

// maxSentRemovals keeps a configuration within the size that a mirror carries.
const maxSentRemovals = 10_000

// PrepareToSend makes a document what the other site is to apply. The lifecycle rules that this one only
// holds for it are on again.
func (d *Document) PrepareToSend() {
	for name, ids := range d.Origin.Held {
		for i, r := range d.Buckets[name].Lifecycle {
			d.Buckets[name].Lifecycle[i].Off = r.Off && !slices.Contains(ids, r.ID)
		}
		if b, found := d.Buckets[name]; found && slices.Contains(ids, "") {
			b.Lifecycle = nil
			d.Buckets[name] = b
		}
	}
	d.Origin.Held, d.Origin.Disabled, d.Origin.FormerProviders = nil, nil, nil
	d.Origin.Removed = d.Origin.Removed[max(0, len(d.Origin.Removed)-maxSentRemovals):]
}

// User is a local user.
type User struct {
	Keys   map[string]string `json:"keys,omitempty"`   // the secret of each access key
	Grants map[string]string `json:"grants,omitempty"` // the role in each bucket, or in api.AllBuckets
}

// Provider is an identity provider.
type Provider struct {
	Settings api.ProviderSettings `json:"settings"`
	Rules    []Rule               `json:"rules,omitempty"`
	// Arrived are the other site's rules in an own provider. They are no configuration of this cluster.
	Arrived []Rule `json:"arrived,omitempty"`
}

// Rule says what the identities with some claims get.
type Rule struct {
	Claims map[string]string `json:"claims"`
	Grants map[string]string `json:"grants"`
	Limits api.Limits        `json:"limits,omitzero"`
}

// ruleWith returns the rule with some claims, or the zero rule.
func ruleWith(rules []Rule, claims map[string]string) Rule {
	if i := slices.IndexFunc(rules, func(r Rule) bool { return maps.Equal(r.Claims, claims) }); i >= 0 {
		return rules[i]
	}
	return Rule{}
}

// Bucket is a bucket's settings.
type Bucket = bucketsettings.Bucket

// New returns an empty document.
func New() *Document {
	return &Document{Format: Format, Users: map[string]User{}, Limits: map[string]api.Limits{}, Providers: map[string]Provider{}, Buckets: map[string]Bucket{}}
}

// Clone returns a copy that shares nothing.
func (d *Document) Clone() *Document {
	clone := New()
	_ = json.Unmarshal(d.JSON(), clone) // it was just encoded
	return clone
}

// JSON returns the document with whatever secrets it has. Equal documents have equal encodings.
func (d *Document) JSON() []byte {
	raw, _ := json.Marshal(d) // all its types can be encoded
	return raw
}

// decode reads the JSON of a document that a cluster has written.
func decode(raw []byte) (*Document, error) {
	d := New()
	if err := json.Unmarshal(raw, d); err != nil {
		return nil, invalid("the configuration cannot be read: %v", unmarshal.Explain(err))
	}
	return d, checkFormat(d.Format)
}

func checkFormat(format int) error {
	if format != Format {
		return object.Errorf(object.KindVersion, "the configuration has format %d, but this bucketdb supports %d: use the release that wrote it", format, Format)
	}
	return nil
}

func invalid(format string, args ...any) error {
	return object.Errorf(object.KindInvalid, format, args...)
}

// sorted iterates over a map in the order of its keys.
func sorted[V any](m map[string]V) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, name := range namesIn(m, nil) {
			if !yield(name, m[name]) {
				return
			}
		}
	}
}

// namesIn returns the keys of two maps, in order.
func namesIn[V any](a, b map[string]V) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(names)
	return slices.Compact(names)
}

func has[V any](m map[string]V, name string) bool {
	_, found := m[name]
	return found
}
