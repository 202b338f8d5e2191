package backup

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An S3 ACL names the root of its bucket, and is void in any other. That alone keeps nothing private: a
// bucket of another cluster can have the same root, and a file may be moved back into its original bucket.

// restrictACLs gives the bucket the settings that restrict ACLs, before it gets any that count.
func (t *restoring) restrictACLs(ctx context.Context) error {
	if t.o.Configures { // the configuration brings the bucket's own ownership
		return t.client.SetXattr(ctx, t.root, policy.OwnershipAttribute, bucketsettings.OwnershipXML(policy.OwnerEnforced), false, false)
	}
	if !t.publishes() {
		return nil
	}
	root, err := t.client.GetAttr(ctx, t.root)
	if err != nil {
		return err
	}
	saved, err := t.savedRoot()
	if err != nil {
		return err
	}
	restrictions := map[string][]byte{policy.BlockAttribute: bucketsettings.StricterBlock(saved[policy.BlockAttribute], root.Xattrs[policy.BlockAttribute])}
	if !policy.HasLists(saved[policy.OwnershipAttribute]) {
		restrictions[policy.OwnershipAttribute] = saved[policy.OwnershipAttribute]
	}
	for name, value := range restrictions {
		if value == nil {
			continue
		}
		if err := t.client.SetXattr(ctx, t.root, name, value, false, false); err != nil {
			return object.Errorf(object.KindOf(err), "nothing is published without the bucket's public access block and object ownership: %w", err)
		}
	}
	return nil
}

// savedRoot returns the attributes of the snapshot's root, which is its first entry.
func (t *restoring) savedRoot() (map[string][]byte, error) {
	in, err := t.dir.openSelection(t.snapshot, t.o.Path)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	e, err := in.next()
	if err != nil {
		return nil, err
	}
	if e.Path != "" || e.Node.Inode == nil {
		return nil, object.Errorf(object.KindCorrupt, "the backup lacks the bucket's settings, so nothing is published: restore it without --public")
	}
	return e.Node.Xattrs, nil
}

// restoreACL gives an entry the ACL that its copy is to have, and reports whether the original's was public.
// Grants to users count only with the configuration, which says who those users are.
func (t *restoring) restoreACL(e *Entry) (wasPublic bool) {
	var list policy.List
	n := e.Node.Inode
	if n == nil || json.Unmarshal(n.Xattrs[policy.ListAttribute], &list) != nil {
		return false
	}
	counted := list.Bucket == object.InodeID(t.head.Bucket.Root).String()
	wasPublic = counted && list.Public()
	publishes := wasPublic && t.publishes()
	list.Grants = slices.DeleteFunc(list.Grants, func(g policy.Grant) bool {
		if bucketsettings.IsPublicGrant(g) {
			return !publishes
		}
		return publishes && !t.o.Configures
	})
	if publishes || counted && t.o.Configures {
		list.Bucket = t.root.String()
	}
	n.Xattrs = maps.Clone(n.Xattrs)
	n.Xattrs[policy.ListAttribute], _ = json.Marshal(list) // it has only strings
	return wasPublic
}

// hasPublicACL reports whether restoreACL has left an entry public.
func (t *restoring) hasPublicACL(e *Entry) bool {
	return policy.KeptList(e.Node.Xattrs[policy.ListAttribute], t.root.String()).Public()
}

// publishFound gives their public ACLs to the files that an earlier restore has left private.
func (t *restoring) publishFound(ctx context.Context) error {
	for _, file := range t.toPublish {
		err := t.client.SetXattr(ctx, file.id, policy.ListAttribute, file.entry.Node.Xattrs[policy.ListAttribute], false, false)
		if err := t.problem(ctx, file.entry, err); err != nil {
			return err
		}
	}
	return nil
}

// withoutACL returns attributes that are equal whether an ACL was rebound, left void or omitted.
func withoutACL(xattrs map[string][]byte) map[string][]byte {
	xattrs = maps.Clone(xattrs)
	maps.DeleteFunc(xattrs, func(name string, _ []byte) bool { return strings.HasPrefix(name, policy.ListAttribute) })
	return xattrs
}
