package auth

import (
	"context"
	"net/http"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// InodeRequest is an action on an inode that a client has named by its ID, so its key is unknown.
type InodeRequest struct {
	Action Action
	// Bucket and Root are the name and the root directory of the inode's bucket.
	Bucket string
	Root   object.InodeID
	// HTTP has the values for a policy's conditions. Without it, any Deny refuses the request.
	HTTP *http.Request
	// Cached does not ask the control group before a refusal, and so may miss a new grant.
	Cached bool
}

// AllowInode is Allow for an InodeRequest. It refuses what the bucket's policy could deny on some
// object. visible reports whether the user may know that the inode exists.
func (a *Authority) AllowInode(ctx context.Context, who Identity, r InodeRequest) (visible bool, err error) {
	var limited error
	if who.limits() != nil {
		if err := who.CheckWholeBucket(r.HTTP, r.Bucket, a.actionsOf(Read, r.Root)...); err != nil {
			return false, err
		}
		limited = who.CheckWholeBucket(r.HTTP, r.Bucket, a.actionsOf(r.Action, r.Root)...)
	}
	for _, now := range []bool{false, true} {
		s, readErr := a.standingAt(ctx, who, r.Bucket, r.Root, now)
		if readErr != nil {
			return false, readErr
		}
		current := s.bucket != nil && s.bucket.Root == r.Root // else it was deleted, and perhaps created again
		switch visible = current && s.role >= control.Role(Read); {
		case !current || s.role < control.Role(r.Action):
			err = refused(who, r.Action, r.Bucket)
		case a.mayDeny(s.bucket.rules, who, r):
			err = object.Errorf(object.KindPermission, "the policy of bucket %s denies this to user %q, at least for some objects, "+
				"which a mount cannot tell apart: check its conditions, or use REST or S3", r.Bucket, who.User)
		default:
			return true, limited
		}
		if err = s.confirm(err); r.Cached {
			break
		}
	}
	return visible, err
}

// mayDeny reports whether a policy denies some S3 action that a request by inode ID could amount to.
func (a *Authority) mayDeny(rules *policy.Policy, who Identity, r InodeRequest) bool {
	if !rules.Denies() || r.HTTP == nil {
		return rules.Denies()
	}
	return rules.MayDeny(&policy.Request{Bucket: r.Bucket, User: who.User, HTTP: r.HTTP, REST: true, Now: a.now}, a.actionsOf(r.Action, r.Root))
}

// actionsOf returns the S3 actions that a request by inode ID could amount to in a bucket.
func (a *Authority) actionsOf(what Action, root object.InodeID) []string {
	actions, onVersions := []string{"s3:GetObject", "s3:ListBucket"}, []string{"s3:GetObjectVersion", "s3:ListBucketVersions"}
	if what > Read {
		actions = append(actions, "s3:PutObject", "s3:DeleteObject")
		onVersions = append(onVersions, "s3:DeleteObjectVersion") // a write in place need not save one
	}
	if _, ever := a.node.VersioningOf(root); ever {
		actions = append(actions, onVersions...)
	}
	return actions
}
