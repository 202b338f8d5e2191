package replication

import (
	"context"
	"maps"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// newPut is the command that stores an object under a key, without place and body. The attributes of
// node that the client set explicitly take precedence over those in its user metadata.
func (n *Node) newPut(ctx context.Context, node object.Inode, c Conditions, explicitMode, explicitMtime bool) namespace.Put {
	put := namespace.Put{Node: node, Cond: cond(c), Inherit: !explicitMode}
	if !n.Upgraded(ctx) {
		return put
	}
	stated := namespace.ParsePOSIXMetadata(node.Meta, false)
	if explicitMode {
		stated.Mode = &node.Mode
	}
	if node.UID != 0 || node.GID != 0 {
		stated.UID, stated.GID = &node.UID, &node.GID
	}
	if stated.Mtime != nil && !explicitMtime {
		put.Node.Mtime = *stated.Mtime
	}
	put.Inherit, put.Ownership = true, &namespace.Ownership{Mode: stated.Mode, UID: stated.UID, GID: stated.GID}
	return put
}

// newCopyPut is newPut for a copy, whose node has the source's attributes. A copy to another key is
// owned as a new object is; one onto its own key keeps its owner.
func (n *Node) newCopyPut(ctx context.Context, node object.Inode, o CopyOptions, sameKey bool) namespace.Put {
	if !n.Upgraded(ctx) || sameKey && !o.Replace {
		return namespace.Put{Node: node, Cond: cond(o.Cond)}
	}
	node.Mode &= 0o1777
	node.Xattrs = maps.Clone(node.Xattrs)
	delete(node.Xattrs, object.XattrCapability)
	uid, gid := node.UID, node.GID
	node.UID, node.GID = 0, 0
	put := n.newPut(ctx, node, o.Cond, false, false)
	if sameKey {
		put.Node.UID, put.Node.GID, put.Inherit, put.Ownership.Inherited = uid, gid, false, true
	}
	return put
}

// inheritOwner gives an implicit directory the owner, the group and the default ACL of its parent.
func (n *Node) inheritOwner(ctx context.Context, dir *object.Inode) error {
	if amongVersions(ctx) || !n.Upgraded(ctx) {
		return nil
	}
	parent, err := n.GetAttr(ctx, dir.Parent)
	if err == nil {
		namespace.InheritOwner(dir, parent)
	}
	return unlessStale(err) // creating the directory fails then
}

// honorMetadata has the PUT of a directory's key set the attributes that its user metadata states.
func (n *Node) honorMetadata(ctx context.Context, a *namespace.SetAttr) error {
	if len(a.Meta) == 0 || !n.Upgraded(ctx) {
		return nil
	}
	stated := namespace.ParsePOSIXMetadata(a.Meta, true)
	a.UID, a.GID, a.Mtime = stated.UID, stated.GID, stated.Mtime
	if stated.Mode == nil {
		return nil
	}
	dir, err := n.GetAttr(ctx, a.Inode)
	if err == nil { // metadata neither sets nor clears setgid
		a.Mode = new(*stated.Mode | dir.Mode&object.ModeSetgid)
	}
	return unlessStale(err)
}
