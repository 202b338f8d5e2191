package minioiam

import "slices"

// The roles that a translation grants, in ascending order.
const (
	noRole role = iota
	readRole
	writeRole
	ownerRole
)

type role int

func (r role) String() string { return [...]string{"", "read", "write", "owner"}[r] }

// action is one of BucketDB's actions. MinIO often checks another one for the same request.
type action struct {
	name     string
	onObject bool
	role     role // the lowest that has it
	// allowedBy are the actions that a statement must all name to allow it. Without any, that takes the action's own
	// name. Denying any of these, or that name, denies it.
	allowedBy []string
	deniedBy  []string // in addition
}

// actions are those that MinIO has a counterpart of. So no translation lets a user set an ACL, which would be a
// way around a Deny.
func actions() []action {
	return []action{
		{name: "GetObject", onObject: true, role: readRole},
		{name: "GetObjectVersion", onObject: true, role: readRole, allowedBy: []string{"GetObject"}},
		{name: "GetObjectAttributes", onObject: true, role: readRole,
			allowedBy: []string{"GetObject", "GetObjectAttributes"}},
		{name: "GetObjectVersionAttributes", onObject: true, role: readRole,
			allowedBy: []string{"GetObject", "GetObjectVersionAttributes"}, deniedBy: []string{"GetObjectVersion"}},
		{name: "GetObjectTagging", onObject: true, role: readRole},
		{name: "GetObjectVersionTagging", onObject: true, role: readRole, allowedBy: []string{"GetObjectTagging"}},
		{name: "GetObjectRetention", onObject: true, role: readRole},
		{name: "GetObjectLegalHold", onObject: true, role: readRole},
		{name: "ListMultipartUploadParts", onObject: true, role: readRole},
		{name: "PutObject", onObject: true, role: writeRole},
		{name: "AbortMultipartUpload", onObject: true, role: writeRole},
		{name: "DeleteObject", onObject: true, role: writeRole},
		{name: "DeleteObjectVersion", onObject: true, role: writeRole, allowedBy: []string{"DeleteObject"}},
		{name: "PutObjectTagging", onObject: true, role: writeRole},
		{name: "PutObjectVersionTagging", onObject: true, role: writeRole, allowedBy: []string{"PutObjectTagging"}},
		{name: "DeleteObjectTagging", onObject: true, role: writeRole},
		{name: "DeleteObjectVersionTagging", onObject: true, role: writeRole, allowedBy: []string{"DeleteObjectTagging"}},
		{name: "PutObjectRetention", onObject: true, role: writeRole},
		{name: "PutObjectLegalHold", onObject: true, role: writeRole},
		{name: "BypassGovernanceRetention", onObject: true, role: ownerRole},

		{name: "ListBucket", role: readRole},
		{name: "ListBucketVersions", role: readRole}, // see listVersions
		{name: "ListBucketMultipartUploads", role: readRole},
		{name: "GetBucketLocation", role: readRole},
		{name: "GetBucketVersioning", role: readRole},
		{name: "GetBucketTagging", role: readRole},
		{name: "GetBucketCORS", role: readRole},
		{name: "GetBucketNotification", role: readRole},
		{name: "GetBucketObjectLockConfiguration", role: readRole},
		{name: "GetBucketPolicyStatus", role: readRole},
		{name: "GetEncryptionConfiguration", role: readRole},
		{name: "GetLifecycleConfiguration", role: readRole},
		{name: "GetReplicationConfiguration", role: readRole},
		{name: "GetBucketPolicy", role: ownerRole},
		{name: "PutBucketPolicy", role: ownerRole},
		{name: "DeleteBucketPolicy", role: ownerRole},
		{name: "PutBucketVersioning", role: ownerRole},
		{name: "PutBucketTagging", role: ownerRole},
		{name: "PutBucketCORS", role: ownerRole},
		{name: "PutBucketObjectLockConfiguration", role: ownerRole},
		{name: "PutEncryptionConfiguration", role: ownerRole},
		{name: "PutLifecycleConfiguration", role: ownerRole},
		{name: "DeleteBucket", role: ownerRole},
	}
}

// actionSet has a bit for each index in actions.
type actionSet uint64

func actionsWhere(keep func(action) bool) (set actionSet) {
	for i, a := range actions() {
		if keep(a) {
			set |= 1 << i
		}
	}
	return set
}

func actionsNamed(names ...string) actionSet {
	return actionsWhere(func(a action) bool { return slices.Contains(names, a.name) })
}

func (set actionSet) names() (names []string) {
	for i, a := range actions() {
		if set&(1<<i) != 0 {
			names = append(names, "s3:"+a.name)
		}
	}
	return names
}

// allowedWith reports whether a statement allows the action, given which of MinIO's it names.
func (a action) allowedWith(named func(string) bool) bool {
	if a.allowedBy == nil {
		return named(a.name)
	}
	return !slices.ContainsFunc(a.allowedBy, func(name string) bool { return !named(name) })
}

func (a action) deniedWith(named func(string) bool) bool {
	return named(a.name) || slices.ContainsFunc(a.deniedBy, named) || slices.ContainsFunc(a.allowedBy, named)
}

// withVersionListing adds ListBucketVersions to a set that has ListBucket.
func withVersionListing(set actionSet) actionSet {
	if set&actionsNamed("ListBucket") != 0 {
		set |= actionsNamed("ListBucketVersions")
	}
	return set
}
