package s3

import (
	"encoding/xml"
	"net/http"
	"net/url"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func policyDocument() document {
	return document{attr: policy.Attribute, contentType: "application/json", most: policy.MaxSize, absent: codeNoPolicy, done: http.StatusNoContent, check: (*call).checkPolicy}
}

// checkPolicy takes a policy as it is written, where all of it is understood.
func (x *call) checkPolicy(raw []byte) ([]byte, error) {
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return nil, err
	}
	switch err := policy.CheckNew(raw, x.bucket, b.Xattrs); {
	case object.IsKind(err, object.KindPermission):
		return nil, fail(codeAccessDenied, "%v", err)
	case err != nil:
		return nil, fail(codeMalformedPolicy, "%v", err)
	}
	return raw, withCause(x.g.authority().AllowPolicy(x.ctx, x.who, b.Owner, raw))
}

// policyStatus tells whether the policy or the access list lets in everybody.
func (x bucketCall) policyStatus() error {
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		return err
	}
	raw := b.Xattrs[policy.Attribute]
	open := policy.HasLists(b.Xattrs[policy.OwnershipAttribute]) && policy.KeptList(b.Xattrs[policy.ListAttribute], b.Root.String()).Public()
	if len(raw) == 0 && !open {
		return fail(codeNoPolicy, "")
	}
	users, err := x.node.UsersNow(x.ctx)
	if err != nil {
		return err
	}
	return x.xml(struct {
		XMLName  xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ PolicyStatus"`
		IsPublic bool
	}{IsPublic: (open || policy.Kept(raw).Public()) && users.MayBePublic(b.Owner)})
}

type publicAccessBlock struct {
	XMLName xml.Name
	policy.Block
}

func blockDocument() document {
	return document{attr: policy.BlockAttribute, contentType: typeXML, most: 4 << 10, absent: codeNoPublicAccessBlock, done: http.StatusOK,
		check: func(_ *call, raw []byte) ([]byte, error) { return checkBlock(raw) }}
}

func checkBlock(raw []byte) ([]byte, error) {
	var in publicAccessBlock
	if err := decodeStored(raw, "PublicAccessBlockConfiguration", &in, &in.XMLName); err != nil {
		return nil, err
	}
	return xml.Marshal(in)
}

// objectTags reads the tags of the object that the request is about, for a policy's conditions.
func (x *call) objectTags() ([]byte, error) {
	obj, err := x.node.StatVersion(x.ctx, x.bucket, x.key, x.query.Get("versionId"))
	if err != nil {
		return nil, err
	}
	x.judged = obj.Inode.ID
	return obj.Inode.Xattrs[attrTags], nil
}

// stated is what the request asks for, in the form of PutObject's headers, for a policy's conditions.
// A body that cannot be read states nothing, and the operation fails on it later.
func (x *call) stated() http.Header {
	h := x.Request.Header
	replace := func(name, value string) {
		if h = h.Clone(); value == "" {
			h.Del(name)
		} else {
			h.Set(name, value)
		}
	}
	switch x.operation {
	case "CopyObject":
		if x.header("X-Amz-Tagging-Directive") != "REPLACE" {
			replace("X-Amz-Tagging", "")
		}
	case "PutObjectTagging":
		var in tagSet
		tags := url.Values{}
		if x.document("Tagging", &in) == nil {
			for _, t := range in.Tags {
				tags.Set(t.Key, t.Value)
			}
		}
		replace("X-Amz-Tagging", tags.Encode())
	case "PutObjectRetention":
		var in retention
		until := ""
		if x.document("Retention", &in) == nil && in.Until != nil {
			until = in.Until.Format(time.RFC3339Nano)
		}
		replace(headerLockMode, in.Mode)
		replace(headerLockUntil, until)
	case "PutObjectLegalHold":
		var in legalHold
		if x.document("LegalHold", &in) != nil {
			in.Status = ""
		}
		replace(headerLegalHold, in.Status)
	}
	return h
}
