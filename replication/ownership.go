package replication

import (
	"context"
	"maps"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// explicit tells which attributes of a new object the client set.
type explicit struct{ mode, uid, gid, mtime bool }

func (o PutOptions) explicit() explicit {
	return explicit{mode: o.HasMode || o.Mode != 0, uid: o.HasUID, gid: o.HasGID, mtime: !o.Mtime.IsZero()}
}

// over replaces what user metadata states with the attributes of node that were set explicitly.
func (e explicit) over(stated namespace.POSIXMetadata, node *object.Inode) namespace.POSIXMetadata {
	both := !e.uid && !e.gid && (node.UID != 0 || node.GID != 0)
	if e.mode {
		stated.Mode = &node.Mode
	}
	if e.uid || both {
		stated.UID = &node.UID
	}
	if e.gid || both {
		stated.GID = &node.GID
	}
	if e.mtime {
		stated.Mtime = &node.Mtime
	}
	return stated
}

// attrExplicitOwner lists which of "uid" and "gid" were given when an upload began. Only the upload's
// record has it, since version 8 of the protocol.
const attrExplicitOwner = "trusted.bucketdb.explicit-owner"

// noteOwner records in an upload's node which parts of the owner were given.
func (e explicit) noteOwner(node *object.Inode) {
	var given []string
	if e.uid {
		given = append(given, "uid")
	}
	if e.gid {
		given = append(given, "gid")
	}
	if given != nil {
		xattrs := map[string][]byte{}
		maps.Copy(xattrs, node.Xattrs)
		xattrs[attrExplicitOwner] = []byte(strings.Join(given, ","))
		node.Xattrs = xattrs
	}
}

// uploadNode returns the node of an upload, without the note of noteOwner, and what of it was given.
func uploadNode(rec *namespace.UploadRec) (object.Inode, explicit) {
	node := rec.Node
	given := string(node.Xattrs[attrExplicitOwner])
	node.Xattrs = maps.Clone(node.Xattrs)
	delete(node.Xattrs, attrExplicitOwner)
	return node, explicit{mode: !rec.Inherit, uid: strings.Contains(given, "uid"), gid: strings.Contains(given, "gid"),
		mtime: node.Mtime != node.Btime} // newInode makes them equal
}

// newPut is the command that stores an object under a key, without place and body. The attributes of
// node that the client set explicitly take precedence over those in its user metadata.
func (n *Node) newPut(ctx context.Context, node object.Inode, c Conditions, given explicit) namespace.Put {
	put := namespace.Put{Node: node, Cond: cond(c), Inherit: !given.mode}
	if !n.Upgraded(ctx) {
		return put
	}
	stated := given.over(namespace.ParsePOSIXMetadata(node.Meta, false), &node)
	if stated.Mtime != nil {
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
	put := n.newPut(ctx, node, o.Cond, explicit{})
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

// honorAttributes has the PUT of a directory's key set the attributes that its options or its user
// metadata state.
func (n *Node) honorAttributes(ctx context.Context, a *namespace.SetAttr, o PutOptions) error {
	given := object.Inode{Mode: o.Mode & 0o7777, UID: o.UID, GID: o.GID, Mtime: o.Mtime.UnixNano()}
	stated := o.explicit().over(namespace.ParsePOSIXMetadata(o.Meta, true), &given)
	if stated == (namespace.POSIXMetadata{}) || !n.Upgraded(ctx) {
		return nil
	}
	a.UID, a.GID, a.Mtime = stated.UID, stated.GID, stated.Mtime
	if stated.Mode == nil {
		return nil
	}
	dir, err := n.GetAttr(ctx, a.Inode)
	if err == nil { // setgid stays, as with chmod(1)
		a.Mode = new(*stated.Mode | dir.Mode&object.ModeSetgid)
	}
	return unlessStale(err)
}
