package cluster

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Encrypts reports whether what is written in a bucket is encrypted, as this node knows it.
func (m *Member) Encrypts(root object.InodeID) bool {
	s := m.State()
	return s != nil && s.Encrypts(root)
}

// Quota is the quota that this node knows a bucket has.
func (m *Member) Quota(root object.InodeID) types.Quota {
	if s := m.State(); s != nil {
		q, _ := s.Quota(root)
		return types.Quota{Bytes: q.Bytes, Inodes: q.Inodes}
	}
	return types.Quota{}
}

// Versioning is what this node knows of a bucket's, or nil.
func (m *Member) Versioning(root object.InodeID) *control.Versioning {
	if s := m.State(); s != nil {
		return s.Versioning(root)
	}
	return nil
}

// VersioningOf says whether a bucket keeps versions; ever: it did at some time.
func (m *Member) VersioningOf(root object.InodeID) (enabled, ever bool) {
	v := m.Versioning(root)
	return v != nil && v.Enabled(), v != nil
}

// Keeps reports whether a file is in a bucket that keeps versions now.
func (m *Member) Keeps(i *object.Inode) bool {
	s := m.State()
	if s == nil || len(s.Versioned) == 0 || i.Type != object.TypeRegular {
		return false
	}
	v := s.Versioning(i.Home())
	return v != nil && v.Enabled()
}

// SettingsDigest tells nodes whether they go by the same settings.
func (m *Member) SettingsDigest() string {
	s := m.State()
	if s == nil || len(s.Versioned)+len(s.Encrypted)+len(s.Webhooks) == 0 {
		return ""
	}
	settings := any(s.Versioned)
	if len(s.Encrypted) > 0 { // else it is what nodes of before say
		settings = []any{s.Versioned, s.Encrypted}
	}
	if len(s.Webhooks) > 0 {
		settings = []any{s.Versioned, s.Encrypted, s.Webhooks}
	}
	raw, err := json.Marshal(settings)
	if err != nil { // numbers and booleans
		panic(err)
	}
	sum := sha256.Sum256(raw)
	return hex.EncodeToString(sum[:8])
}

// LocksOf says whether objects of a bucket can be locked, and for how long new ones are.
func (m *Member) LocksOf(root object.InodeID) (locks bool, r types.Retention) {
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

// Webhook is what this node knows of a bucket's, named by its root directory; nil: it has none. It is not to be changed.
func (m *Member) Webhook(root object.InodeID) *types.Webhook {
	if !m.HasWebhooks() {
		return nil
	}
	return m.State().Webhook(root)
}

// Watches reports whether somebody is to be told of changes of a file's content: who is about to make some through its number
// says by Snap first which name led there.
func (m *Member) Watches(i *object.Inode) bool {
	return m.HasWebhooks() && i.Type == object.TypeRegular && m.Webhook(i.Home()) != nil
}
