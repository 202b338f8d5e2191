package policy

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// Where a bucket's root directory and an object keep their access List, and the directory whether there are any (OwnershipControls, in XML).
const (
	ListAttribute      = "trusted.bucketdb.acl"
	OwnershipAttribute = "trusted.bucketdb.ownership"
)

// Groups that a Grant may be to, beside users.
const (
	Everybody  = "http://acs.amazonaws.com/groups/global/AllUsers"
	KnownUsers = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers"
)

// OwnerEnforced is the ownership of a bucket without access lists.
const OwnerEnforced = "BucketOwnerEnforced"

// List is the access list of a bucket or an object: what others than the bucket's owner may do. It only adds to roles and policies, and what a
// policy denies it does not allow.
type List struct {
	Bucket string  `json:"bucket"` // the root directory's inode: elsewhere, where a copy or a rename took it, the list says nothing
	Grants []Grant `json:"grants"`
}

// Grant lets somebody do something.
type Grant struct {
	To         string `json:"to"` // a user's name, or one of the groups
	Permission string `json:"permission"`
}

// Permissions are those that a Grant may have.
func Permissions() []string {
	return []string{"READ", "WRITE", "READ_ACP", "WRITE_ACP", "FULL_CONTROL"}
}

// KeptList is a list as an attribute keeps it; one that is not understood, or of another bucket, lets in nobody.
func KeptList(raw []byte, bucket string) *List {
	l := &List{}
	if len(raw) == 0 || json.Unmarshal(raw, l) != nil || l.Bucket != bucket {
		return nil
	}
	return l
}

// SwapRoots returns an object's attributes with its access list moved from either of two buckets to the other.
func SwapRoots(xattrs map[string][]byte, a, b string) map[string][]byte {
	for from, to := range map[string]string{a: b, b: a} {
		if l := KeptList(xattrs[ListAttribute], from); l != nil {
			l.Bucket, xattrs = to, maps.Clone(xattrs)
			xattrs[ListAttribute], _ = json.Marshal(l) // it has only strings
			break
		}
	}
	return xattrs
}

// HasLists reports whether the access lists of a bucket and its objects count, by its kept OwnershipControls.
func HasLists(ownership []byte) bool { return !bytes.Contains(ownership, []byte(OwnerEnforced)) }

// Public reports whether the list lets in more than single users.
func (l *List) Public() bool {
	return l != nil && slices.ContainsFunc(l.Grants, func(g Grant) bool { return strings.Contains(g.To, "/") })
}

// Allows reports whether the list allows a request: that of the bucket, or of the object. blocked: grants to groups do not count.
func (l *List) Allows(r *Request, ofObject, blocked bool) bool {
	if l == nil {
		return false
	}
	needed := permissionFor(r, ofObject)
	return needed != "" && slices.ContainsFunc(l.Grants, func(g Grant) bool {
		if g.Permission != needed && g.Permission != "FULL_CONTROL" {
			return false
		}
		switch g.To {
		case Everybody:
			return !blocked
		case KnownUsers:
			return !blocked && r.User != ""
		}
		return g.To == r.User && r.User != ""
	})
}

// OnObjects reports whether the access list of an object can allow an action.
func OnObjects(action string) bool { return permissionFor(&Request{Action: action}, true) != "" }

// permissionFor is what a list of the bucket or of the object has to grant; "": no list allows that.
func permissionFor(r *Request, ofObject bool) string {
	if ofObject {
		return map[string]string{"GetObject": "READ", "GetObjectAcl": "READ_ACP", "PutObjectAcl": "WRITE_ACP"}[strings.Replace(strings.TrimPrefix(r.Action, "s3:"), "ObjectVersion", "Object", 1)]
	}
	switch r.Action {
	case "s3:ListBucket", "s3:ListBucketVersions", "s3:ListBucketMultipartUploads":
		return "READ"
	case "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload", "s3:ListMultipartUploadParts":
		return "WRITE"
	case "s3:PutObjectAcl": // of a new object: changing one takes a user
		if r.User == "" {
			return "WRITE"
		}
	case "s3:GetBucketAcl":
		return "READ_ACP"
	case "s3:PutBucketAcl":
		return "WRITE_ACP"
	}
	return ""
}
