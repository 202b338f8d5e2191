package bucketsettings

import (
	"regexp"

	"github.com/skshohagmiah/bucketdb/internal/policy"
)

// This file gives the policy of one bucket to a copy with another name.

const jsonString = `"(?:[^"\\]|\\.)*"`

// resourceLists finds the resources of a statement, and bucketOfARN the bucket in one of them.
var (
	jsonStrings   = regexp.MustCompile(jsonString)
	resourceLists = regexp.MustCompile(`"(?:Not)?Resource"\s*:\s*(?:` + jsonString + `|\[(?:[\s,]|` + jsonString + `)*\])`)
	bucketOfARN   = regexp.MustCompile(`^"arn:aws:s3:::[^/\\"]+`)
)

// RenamePolicy makes a policy's resources name another bucket, so that PutBucketPolicy accepts it there.
// That changes nobody's access, because a node ignores the bucket's name in a stored policy. With an
// error it returns the policy unchanged.
func RenamePolicy(text []byte, bucket string) ([]byte, error) {
	renamed := resourceLists.ReplaceAllFunc(text, func(list []byte) []byte {
		return jsonStrings.ReplaceAllFunc(list, func(arn []byte) []byte {
			return bucketOfARN.ReplaceAllLiteral(arn, []byte(`"arn:aws:s3:::`+bucket))
		})
	})
	if _, err := policy.Parse(renamed, bucket); err != nil { // a node would deny everything
		return text, err
	}
	return renamed, nil
}

// Restrictions returns the part of a root's attributes that takes access away, for a copy with the given
// name: the Deny statements of its policy, and its public access block.
func Restrictions(root map[string][]byte, bucket string) map[string][]byte {
	restrictions := map[string][]byte{}
	if denies := WithoutAllows(string(root[policy.Attribute])); denies != "" {
		restrictions[policy.Attribute], _ = RenamePolicy([]byte(denies), bucket) // it applies under either name
	}
	if block := root[policy.BlockAttribute]; block != nil {
		restrictions[policy.BlockAttribute] = block
	}
	return restrictions
}
