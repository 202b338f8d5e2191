package auth

import (
	"cmp"
	"net/http"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CheckLimits fails with KindPermission unless the caller's session policies, if any, allow a request.
// Permit includes it; call it for what needs no role.
func (who Identity) CheckLimits(r policy.Request) error {
	r.User = who.User
	if who.Session != nil {
		r.Now = who.Session.now
	}
	if l := who.limits(); l == nil || l.Allow(r) {
		return nil
	}
	return object.Errorf(object.KindPermission, "the session policy does not allow %s here in bucket %s", cmp.Or(r.Action, "s3:*"), r.Bucket)
}

// CheckWholeBucket is CheckLimits for a request that may reach any key of a bucket.
func (who Identity) CheckWholeBucket(r *http.Request, bucket string, actions ...string) error {
	if l := who.limits(); l == nil || r != nil && l.Cover(&policy.Request{Bucket: bucket, User: who.User, HTTP: r, REST: true, Now: who.Session.now}, actions) {
		return nil
	}
	return object.Errorf(object.KindPermission, "this request can reach any key, so the session policy must allow %v in all of bucket %s", actions, bucket)
}

// CheckPermanent refuses temporary credentials for what would outlive them.
func (who Identity) CheckPermanent(what string) error {
	if who.Session == nil {
		return nil
	}
	return object.Errorf(object.KindPermission, "temporary credentials cannot %s, which would outlive them: use a permanent access key", what)
}
