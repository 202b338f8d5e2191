package bucketsettings

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has what a switch of sites notes beside a bucket's settings, and takes from them.

// GrantedAttribute returns the attribute which says that a policy or an ACL was set while the site stood by.
func GrantedAttribute(attribute string) string { return attribute + "-granted" }

// Granted returns the value of a GrantedAttribute. It holds for one value of the setting, and one standby.
func Granted(value []byte, standby uint64) []byte {
	return fmt.Appendf(nil, "%d:%x", standby, sha256.Sum256(value))
}

// GrantedDuring returns the standby during which a bucket got its present policy or ACL, or 0.
func GrantedDuring(xattrs map[string][]byte, attribute string) uint64 {
	note := string(xattrs[GrantedAttribute(attribute)])
	number, _, _ := strings.Cut(note, ":")
	standby, err := strconv.ParseUint(number, 10, 64)
	if err != nil || note != string(Granted(xattrs[attribute], standby)) {
		return 0
	}
	return standby
}

// HeldAttribute has the IDs of the lifecycle rules that are off only because a promotion has brought them.
// They travel on as they came, and the ID "" says that none came. Any change of the bucket's rules removes it.
const HeldAttribute = lifecycle.Attribute + "-held"

// Held returns the IDs in the HeldAttribute of a bucket's root.
func Held(xattrs map[string][]byte) (ids []string) {
	if json.Unmarshal(xattrs[HeldAttribute], &ids) != nil {
		return nil
	}
	return ids
}

// SetHeld sets a bucket's HeldAttribute.
func SetHeld(ctx context.Context, c *api.Client, bucket string, ids []string) error {
	return setAttribute(ctx, c, bucket, HeldAttribute, func(object.InodeID) []byte {
		if len(ids) == 0 {
			return nil
		}
		raw, _ := json.Marshal(ids) // it has only strings
		return raw
	})
}

// Disarm takes from outdated settings whatever admits anyone, except the owner, and turns their lifecycle
// rules off.
func Disarm(b *Bucket) {
	b.Policy, b.ACL, b.Ownership, b.Lifecycle = WithoutAllows(b.Policy), nil, policy.OwnerEnforced, onlyAmong(b.Lifecycle, nil)
}

// Unpublish takes from them whatever can admit everyone. That includes the ACLs of its objects.
func Unpublish(b *Bucket) {
	DropPublicGrants(b)
	b.Ownership = policy.OwnerEnforced
}

// DropPublicGrants takes from a bucket's policy and its ACL what they grant to everyone.
func DropPublicGrants(b *Bucket) {
	b.Policy, b.ACL = WithoutEveryone(b.Policy), slices.DeleteFunc(slices.Clone(b.ACL), IsPublicGrant)
}

// IsPublicGrant reports whether an entry of an ACL admits more than a single user.
func IsPublicGrant(g ACLGrant) bool { return (&policy.List{Grants: []ACLGrant{g}}).Public() }

// IsPublic reports whether a bucket's policy or its ACL admits everyone.
func IsPublic(b Bucket) bool {
	return policy.Kept([]byte(b.Policy)).AllowsEveryone() || (&policy.List{Grants: b.ACL}).Public()
}
