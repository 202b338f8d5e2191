package backup

import (
	"context"
	"regexp"

	"github.com/skshohagmiah/bucketdb/server/auth/policy"
)

const jsonString = `"(?:[^"\\]|\\.)*"`

// resourceLists finds the resources of a statement, and bucketOfARN the bucket in one of them.
var (
	jsonStrings   = regexp.MustCompile(jsonString)
	resourceLists = regexp.MustCompile(`"(?:Not)?Resource"\s*:\s*(?:` + jsonString + `|\[(?:[\s,]|` + jsonString + `)*\])`)
	bucketOfARN   = regexp.MustCompile(`^"arn:aws:s3:::[^/\\"]+`)
)

// renamePolicy makes the policy among a root's attributes name the restored bucket, so that
// PutBucketPolicy accepts it. That changes nobody's access, because a node ignores the bucket's name
// in a stored policy.
func (t *restoring) renamePolicy(xattrs map[string][]byte) {
	if xattrs[policy.Attribute] == nil || t.bucket == string(t.head.Bucket.Name) {
		return
	}
	renamed := resourceLists.ReplaceAllFunc(xattrs[policy.Attribute], func(list []byte) []byte {
		return jsonStrings.ReplaceAllFunc(list, func(arn []byte) []byte {
			return bucketOfARN.ReplaceAllLiteral(arn, []byte(`"arn:aws:s3:::`+t.bucket))
		})
	})
	if _, err := policy.Parse(renamed, t.bucket); err != nil { // a node would deny everything
		t.mu.Lock()
		defer t.mu.Unlock()
		t.report.warn("its policy applies, but keeps the old bucket's name in its resources: %v", err)
		return
	}
	xattrs[policy.Attribute] = renamed
}

// announcePolicy puts the restored policy once more if it denies something. A node notices a changed
// attribute only within seconds, but applies at once what it gets through the policy's own route.
func (t *restoring) announcePolicy(ctx context.Context) {
	if policy.Kept(t.policy).Denies() {
		_ = t.client.SetPolicy(ctx, t.bucket, t.policy) // it is stored, even if a public access block refuses it here
	}
}
