package member

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These methods read bucket settings from the adopted state, so they may be stale. A bucket is
// identified by its root directory.

// Encrypts reports whether new data in a bucket is encrypted.
func (m *Member) Encrypts(root object.InodeID) bool {
	s := m.State()
	return s != nil && s.Encrypts(root)
}

// Quota returns a bucket's quota.
func (m *Member) Quota(root object.InodeID) types.Quota {
	if s := m.State(); s != nil {
		q, _ := s.Quota(root)
		return types.Quota{Bytes: q.Bytes, Inodes: q.Inodes, SnapshotBytes: q.SnapshotBytes}
	}
	return types.Quota{}
}

// Versioning returns a bucket's versioning settings, or nil.
func (m *Member) Versioning(root object.InodeID) *control.Versioning {
	if s := m.State(); s != nil {
		return s.Versioning(root)
	}
	return nil
}

// VersioningOf reports whether versioning is enabled in a bucket, and whether it ever was.
func (m *Member) VersioningOf(root object.InodeID) (enabled, ever bool) {
	v := m.Versioning(root)
	return v != nil && v.Enabled(), v != nil
}

// IsNullVersion reports whether an object was stored while its bucket's versioning was not enabled.
func IsNullVersion(v *control.Versioning, i *object.Inode) bool {
	return i.Null || i.Btime < v.Since && !i.Imported
}

// SavesVersion reports whether a file's content stays as a noncurrent version when it is changed,
// replaced or deleted. v is nil in a bucket that was never versioned.
func SavesVersion(v *control.Versioning, i *object.Inode) bool {
	return v != nil && (v.Enabled() || !IsNullVersion(v, i))
}

// IsVersioned reports whether i is a regular file that its bucket saves as a version before a change.
func (m *Member) IsVersioned(i *object.Inode) bool {
	s := m.State()
	if s == nil || len(s.Versioned) == 0 || i.Type != object.TypeRegular {
		return false
	}
	return SavesVersion(s.Versioning(i.Home()), i)
}

// SettingsDigest returns the digest of the adopted state.
func (m *Member) SettingsDigest() string { return SettingsDigest(m.State()) }

// SettingsDigest hashes the versioning, encryption, webhook and quota settings, the read-only buckets
// and the number of partitions, for comparison between nodes. s may be nil.
func SettingsDigest(s *control.State) string {
	quotas := s != nil && len(s.Quotas) > 0
	if s == nil || len(s.Versioned)+len(s.Encrypted)+len(s.Webhooks)+len(s.ReadOnly) == 0 && !quotas && s.Announced == 0 {
		return ""
	}
	settings := any(s.Versioned)
	if len(s.Encrypted) > 0 { // unused features must not change the digest of older releases
		settings = []any{s.Versioned, s.Encrypted}
	}
	if len(s.Webhooks) > 0 {
		settings = []any{s.Versioned, s.Encrypted, s.Webhooks}
	}
	if quotas {
		settings = []any{settings, s.Quotas}
	}
	if s.Announced != 0 { // it stops a removed node that still runs on an older map
		settings = []any{settings, s.AnnouncedPartitions()}
	}
	if len(s.ReadOnly) > 0 {
		settings = []any{settings, s.ReadOnly}
	}
	raw, err := json.Marshal(settings)
	if err != nil { // these types always marshal
		panic(err)
	}
	sum := sha256.Sum256(raw)
	return hex.EncodeToString(sum[:8])
}

// ObjectLockOf returns whether a bucket has object lock enabled, and its default retention.
func (m *Member) ObjectLockOf(root object.InodeID) (locks bool, r types.Retention) {
	if v := m.Versioning(root); v != nil {
		return v.Locks, v.Retain
	}
	return false, r
}

// HasWebhooks reports whether any bucket has, or had, a webhook.
func (m *Member) HasWebhooks() bool {
	s := m.State()
	return s != nil && len(s.Webhooks) > 0
}

// Webhook returns a bucket's webhook, or nil. Callers must not modify it.
func (m *Member) Webhook(root object.InodeID) *types.Webhook {
	if !m.HasWebhooks() {
		return nil
	}
	return m.State().Webhook(root)
}

// HasWebhookFor reports whether changes to a file's content trigger a webhook. If so, a client that
// writes by inode ID must first report the file's name with Snapshot.
func (m *Member) HasWebhookFor(i *object.Inode) bool {
	return m.HasWebhooks() && i.Type == object.TypeRegular && m.Webhook(i.Home()) != nil
}

// AwaitsRetention reports whether a file will get the default retention when it becomes a noncurrent
// version.
func AwaitsRetention(v *control.Versioning, i *object.Inode) bool {
	return v.MountRetention && v.Retain.Mode != object.NoRetention && namespace.LacksRetention(i)
}

// IsInEncryptedBucket reports whether a bucket in an inode's label encrypts.
func (m *Member) IsInEncryptedBucket(n *object.Inode) bool {
	return slices.ContainsFunc(n.Labels(), func(bucket object.InodeID) bool { return bucket != 0 && m.Encrypts(bucket) })
}
