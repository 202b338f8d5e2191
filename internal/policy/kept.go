package policy

import (
	"encoding/xml"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Where a bucket's root directory keeps its policy, as it was written, and its Block.
const (
	Attribute      = "trusted.bucketdb.policy"
	BlockAttribute = "trusted.bucketdb.public-access-block"
)

// Kept is a policy as a bucket keeps it; nil: there is none. One that is not understood, by a node that is older than it perhaps, denies everything.
func Kept(raw []byte) *Policy {
	if len(raw) == 0 {
		return nil
	}
	p, err := Parse(raw, "")
	if err != nil {
		return &Policy{statements: []statement{{everyone: true, actions: patterns{except: true}, resources: patterns{except: true}}}}
	}
	return p
}

// CheckNew returns why a bucket with these extended attributes cannot take a policy: KindPermission
// if its public access block forbids it, and otherwise KindInvalid.
func CheckNew(raw []byte, bucket string, xattrs map[string][]byte) error {
	p, err := Parse(raw, bucket)
	switch {
	case err != nil:
		return err
	case p.Public() && KeptBlock(xattrs[BlockAttribute]).BlockPublicPolicy:
		return object.Errorf(object.KindPermission, "the policy is public, which the bucket's public access block forbids: change that first")
	}
	return nil
}

// Block is what a bucket's owner rules out whatever policy and access lists say.
type Block struct {
	BlockPublicAcls       bool // no access list may be set that lets in more than single users
	IgnorePublicAcls      bool // those that do let in single users alone
	BlockPublicPolicy     bool // no policy may be set that lets in everybody
	RestrictPublicBuckets bool // one that does lets in nobody without credentials
}

// KeptBlock is a Block as a bucket keeps it, in XML. One that is not understood blocks.
func KeptBlock(raw []byte) (b Block) {
	if len(raw) > 0 && xml.Unmarshal(raw, &b) != nil {
		return Block{true, true, true, true}
	}
	return b
}

// IsAboutPolicy reports whether an action gets, puts or deletes a bucket's policy. No policy can deny
// these to the bucket's owner.
func IsAboutPolicy(action string) bool { return strings.HasSuffix(action, "BucketPolicy") }
