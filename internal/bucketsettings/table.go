// Package bucketsettings has the table of a bucket's settings. One row says how a setting is parsed,
// validated, read and written, what it can do to access and to data, and what a copy of the bucket does
// with it. REST, the command line, the cluster's configuration, promotions and backups go through the
// table, so a setting that has a row reaches them all. The code that enforces a setting reads its stored
// form directly.
package bucketsettings

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/cors"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// All returns the table, in the order in which changes are made: a setting precedes those that need it,
// and what restricts access precedes what admits.
func All() []Setting {
	return []Setting{
		scheme, compression, encryption, quota, // rows_storage.go
		versioning, objectLock, mountRetention, // rows_retention.go
		snapshots, Lifecycle, webhook, // rows_automation.go
		publicAccessBlock, bucketPolicy, ownership, acl, Owner, corsRules, tags, location, // rows_access.go
	}
}

// Bucket has a value for each setting. Its JSON is a part of the configuration's stored format.
type Bucket struct {
	Owner          string               `json:"owner,omitempty"`
	Scheme         string               `json:"scheme,omitempty"`
	Compression    string               `json:"compression,omitempty"`
	Encryption     bool                 `json:"encryption,omitempty"`
	Quota          api.Quota            `json:"quota,omitzero"`
	Versioning     string               `json:"versioning,omitempty"` // Enabled or Suspended
	ObjectLock     *api.ObjectLock      `json:"object_lock,omitempty"`
	MountRetention bool                 `json:"mount_retention,omitempty"`
	Snapshots      api.SnapshotSchedule `json:"snapshots,omitzero"`
	Lifecycle      api.LifecycleRules   `json:"lifecycle,omitempty"`
	Webhook        api.Webhook          `json:"webhook,omitzero"`

	Policy            string            `json:"policy,omitempty"`
	PublicAccessBlock *Block            `json:"public_access_block,omitempty"`
	Ownership         string            `json:"ownership,omitempty"`
	ACL               []ACLGrant        `json:"acl,omitempty"`
	CORS              []cors.Rule       `json:"cors,omitempty"`
	Tags              map[string]string `json:"tags,omitempty"`
	Location          string            `json:"location,omitempty"`
}

// The states of versioning.
const (
	Enabled   = "enabled"
	Suspended = "suspended"
)

// Setting is a row of the table, whatever the type of its value. Each method uses only its own field of
// a Bucket.
type Setting interface {
	About() Facts

	// Parse sets the value from a word on the command line, and Format spells it there. They need a
	// Command.
	Parse(b *Bucket, word string) error
	Format(b Bucket) string
	// Validate gives a value that a person has written the spelling that a cluster exports. It refuses
	// what is wrong whatever the cluster has.
	Validate(b *Bucket) error
	// Secrets returns the parts of the value that must not be shown, by their stored names.
	Secrets(b *Bucket) map[string]*string
	// Compare says what Write would do to a bucket.
	Compare(old, wanted Bucket) Difference
	// Keep gives a wanted value the parts of the old one that it omits, and names them. It fails if a
	// part would be lost all the same. A setting that is omitted as a whole stays omitted.
	Keep(wanted *Bucket, old Bucket) (kept []string, err error)
	// Narrow replaces a wanted value by one that admits and deletes no more than either that or the old
	// one, and reports whether the change takes anything away.
	Narrow(wanted *Bucket, old Bucket) (takes bool)
	// AddTo puts the value into a change, if its validity depends on the cluster.
	AddTo(change *api.BucketChange, b Bucket)
	// Write changes a bucket through the REST API. A setting with a PatchField returns the result.
	Write(ctx context.Context, c *api.Client, bucket string, b Bucket) (api.Bucket, error)
	// TakeOver replaces another cluster's value by the one that its copy gets here, and reports whether
	// the operator must learn that the two differ.
	TakeOver(theirs *Bucket, own Bucket) (report bool)

	// InPatch reports whether a request changes the setting, and Patch makes that change on a node.
	InPatch(in api.BucketChange) bool
	Patch(ctx context.Context, n Node, bucket string, in api.BucketChange) error

	read(s Stored, into *Bucket)
	describe(s Stored, into *api.Bucket)
	fromDescription(d api.Bucket, into *Bucket)
}

// Facts are the columns of a row that are plain data.
type Facts struct {
	Name  string // in the JSON of Bucket
	Title string // in sentences
	// Attribute is the extended attribute of the bucket's root that stores it, if one does.
	Attribute string
	Effects   Effects

	// PatchField is its field in PATCH /buckets/BUCKET, if it has one. That takes the bucket's owner. A
	// policy can deny it by its Action, and AdminOnly, unless it is "", says why it takes an administrator.
	PatchField, Action, AdminOnly string
	// Command is its subcommand of "bucketdb bucket", if its value is one word.
	Command *Command

	// These say what a copy of the bucket does with it. A mirror of one bucket carries no setting.
	Takeover Takeover
	Restore  Stage
	Cloned   bool // a clone of a snapshot begins with it; of a policy it gets only the Restrictions
}

// Effects is a set of things that a setting, or a change of it, can do.
type Effects uint8

const (
	// Admits gives someone access to the bucket's data or names.
	Admits Effects = 1 << iota
	// Restricts denies what another setting or a role admits. If it cannot be set, those are not either.
	Restricts
	// Deletes has the cluster delete data that no request has named.
	Deletes
)

// Takeover says which value a bucket gets when a promotion or a restore applies another cluster's
// configuration. That cluster may have had an intruder.
type Takeover uint8

const (
	TakeTheirs Takeover = iota + 1
	KeepOwn
	KeepOwnAndReport // if the two differ
	TakeTheirsOff    // except for the parts that were on here too
)

// Stage says when the restore of a backup gives a new bucket the setting.
type Stage uint8

const (
	Never Stage = iota + 1
	AtCreation
	BeforeData
	WithRoot  // as an attribute of the root directory
	AfterData // it would have been in the way
	WithLocks // after the data, if that is restored with its locks
)

// Command has the help of a subcommand.
type Command struct{ Words, Short, Long string }

// Difference describes a change without its secrets. Old and New are equal if there is nothing to do,
// and "" where the bucket lacks the setting.
type Difference struct {
	Old, New string
	Warning  string // why it deserves a second look
	Obstacle string // why it cannot be made
}

// Stored is what a node has of a bucket.
type Stored struct {
	Root        object.InodeID
	Owner       string
	Scheme      object.Scheme
	Compression string
	Quota       api.Quota
	Xattrs      map[string][]byte // of the root
	Schedule    api.SnapshotSchedule
	Control     *control.State
}

// Read returns all settings, with their secrets. One that the nodes cannot decode counts as they count
// it, so that no bucket keeps a cluster from exporting the others.
func (s Stored) Read() (b Bucket) {
	for _, setting := range All() {
		setting.read(s, &b)
	}
	return b
}

// Describe sets the settings that every reader of the bucket may see.
func (s Stored) Describe(into *api.Bucket) {
	for _, setting := range All() {
		setting.describe(s, into)
	}
}

// Described is the inverse of Stored.Describe.
func Described(d api.Bucket) (b Bucket) {
	for _, setting := range All() {
		setting.fromDescription(d, &b)
	}
	return b
}

// Node stores the settings that have a PatchField.
type Node interface {
	Setters
	SetScheme(ctx context.Context, bucket string, scheme object.Scheme) error
	SetQuota(ctx context.Context, bucket string, q api.Quota) error
	SetLifecycle(ctx context.Context, bucket string, rules api.LifecycleRules) error
}

// Setters is the part of Node that a replication.Node implements itself.
type Setters interface {
	SetCompression(ctx context.Context, bucket, name string) error
	SetEncryption(ctx context.Context, bucket string, on bool) error
	SetLocks(ctx context.Context, bucket string, r control.Retention) error
	SetMountRetention(ctx context.Context, bucket string, on bool) error
	SetVersioning(ctx context.Context, bucket string, enabled bool) error
	SetWebhook(ctx context.Context, bucket string, h *control.Webhook) error
}
