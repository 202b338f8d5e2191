package objects

import (
	"context"
	"maps"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Explicit records which attributes of a new object the client set.
type Explicit struct{ Mode, uid, gid, Mtime bool }

// ExplicitIn returns which attributes o sets.
func ExplicitIn(o types.PutOptions) Explicit {
	return Explicit{Mode: o.HasMode || o.Mode != 0, uid: o.HasUID, gid: o.HasGID, Mtime: !o.Mtime.IsZero()}
}

// override replaces attributes from user metadata with those of node that were set explicitly.
func (e Explicit) override(stated namespace.POSIXMetadata, node *object.Inode) namespace.POSIXMetadata {
	both := !e.uid && !e.gid && (node.UID != 0 || node.GID != 0)
	if e.Mode {
		stated.Mode = &node.Mode
	}
	if e.uid || both {
		stated.UID = &node.UID
	}
	if e.gid || both {
		stated.GID = &node.GID
	}
	if e.Mtime {
		stated.Mtime = &node.Mtime
	}
	return stated
}

// attrExplicitOwner lists which of "uid" and "gid" were set when an upload began. It appears only
// in upload records.
const attrExplicitOwner = "trusted.bucketdb.explicit-owner"

// RecordOwner records in an upload's inode which of UID and GID were set explicitly.
func (e Explicit) RecordOwner(node *object.Inode) {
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

// UploadInode returns an upload's inode without RecordOwner's attribute, and what was set explicitly.
func UploadInode(rec *namespace.UploadRec) (object.Inode, Explicit) {
	node := rec.Node
	given := string(node.Xattrs[attrExplicitOwner])
	node.Xattrs = maps.Clone(node.Xattrs)
	delete(node.Xattrs, attrExplicitOwner)
	return node, Explicit{Mode: !rec.Inherit, uid: strings.Contains(given, "uid"), gid: strings.Contains(given, "gid"),
		Mtime: node.Mtime != node.Btime} // dentries.NewInode makes them equal
}

// NewPut returns the command that stores an object, without location and body. Explicit attributes
// of node take precedence over those in its user metadata.
func NewPut(node object.Inode, c types.Conditions, given Explicit) namespace.Put {
	put := namespace.Put{Node: node, Cond: types.LogConditions(c)}
	stated := given.override(namespace.ParsePOSIXMetadata(node.Meta, false), &node)
	if stated.Mtime != nil {
		put.Node.Mtime = *stated.Mtime
	}
	put.Inherit, put.Ownership = true, &namespace.Ownership{Mode: stated.Mode, UID: stated.UID, GID: stated.GID}
	return put
}

// newCopyPut is NewPut for a copy, whose node has the source's attributes. A copy to another key is
// owned like a new object; a copy onto its own key keeps its owner.
func newCopyPut(node object.Inode, o types.CopyOptions, sameKey bool) namespace.Put {
	if sameKey && !o.Replace {
		return namespace.Put{Node: node, Cond: types.LogConditions(o.Cond)}
	}
	node.Mode &= 0o1777
	node.Xattrs = maps.Clone(node.Xattrs)
	delete(node.Xattrs, object.XattrCapability)
	uid, gid := node.UID, node.GID
	node.UID, node.GID = 0, 0
	put := NewPut(node, o.Cond, Explicit{})
	if sameKey {
		put.Node.UID, put.Node.GID, put.Inherit, put.Ownership.Inherited = uid, gid, false, true
	}
	return put
}

// applyDirAttributes adds to a the attributes from the options and user metadata of a directory
// PUT.
func (svc *Service) applyDirAttributes(ctx context.Context, a *namespace.SetAttr, o types.PutOptions) error {
	given := object.Inode{Mode: o.Mode & 0o7777, UID: o.UID, GID: o.GID, Mtime: o.Mtime.UnixNano()}
	stated := ExplicitIn(o).override(namespace.ParsePOSIXMetadata(o.Meta, true), &given)
	if stated == (namespace.POSIXMetadata{}) {
		return nil
	}
	a.UID, a.GID, a.Mtime = stated.UID, stated.GID, stated.Mtime
	if stated.Mode == nil {
		return nil
	}
	dir, err := svc.Coord.GetAttr(ctx, a.Inode)
	if err == nil { // setgid stays, as with chmod(1)
		a.Mode = new(*stated.Mode | dir.Mode&object.ModeSetgid)
	}
	return types.IgnoreStale(err)
}
