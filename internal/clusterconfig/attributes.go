package clusterconfig

import (
	"encoding/json"
	"encoding/xml"
	"net/url"

	"github.com/skshohagmiah/bucketdb/internal/cors"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file converts the settings that S3 stores in the extended attributes of a bucket's root.

// AttrLocation has the region that a bucket was created for.
const AttrLocation = "trusted.bucketdb.location"

// ACLGrant is an entry of a bucket's ACL.
type ACLGrant = policy.Grant

// Block is a public access block.
type Block struct {
	BlockPublicAcls       bool `json:"block_public_acls"`
	IgnorePublicAcls      bool `json:"ignore_public_acls"`
	BlockPublicPolicy     bool `json:"block_public_policy"`
	RestrictPublicBuckets bool `json:"restrict_public_buckets"`
}

// s3Document is the XML of CORS rules, ownership controls or a public access block.
type s3Document struct {
	XMLName xml.Name
	CORS    []cors.Rule     `xml:"CORSRule"`
	Rules   []ownershipRule `xml:"Rule"`
	*Block
}

type ownershipRule struct{ ObjectOwnership string }

func (d s3Document) encode(root string) []byte {
	d.XMLName = xml.Name{Space: lifecycle.Name().Space, Local: root}
	raw, _ := xml.Marshal(d) // all its types can be encoded
	return raw
}

// OwnershipXML returns the value of policy.OwnershipAttribute.
func OwnershipXML(ownership string) []byte {
	return s3Document{Rules: []ownershipRule{{ownership}}}.encode("OwnershipControls")
}

// ReadAttributes sets the settings that a bucket's root stores. One that the nodes cannot read counts
// as they count it, so that no bucket keeps a cluster from exporting the others.
func (b *Bucket) ReadAttributes(root object.InodeID, stored map[string][]byte) {
	b.Policy, b.Location = string(stored[policy.Attribute]), string(stored[AttrLocation])
	if raw := stored[policy.BlockAttribute]; len(raw) > 0 {
		b.PublicAccessBlock = new(Block(policy.KeptBlock(raw)))
	}
	if l := policy.KeptList(stored[policy.ListAttribute], root.String()); l != nil {
		b.ACL = l.Grants
	}
	if l, err := lifecycle.Parse(stored[lifecycle.Attribute]); err == nil {
		b.Lifecycle = l.RESTRules()
	}
	if d := (s3Document{}); xml.Unmarshal(stored[cors.Attribute], &d) == nil {
		b.CORS = d.CORS
	}
	if d := (s3Document{}); xml.Unmarshal(stored[policy.OwnershipAttribute], &d) == nil && len(d.Rules) > 0 {
		b.Ownership = d.Rules[0].ObjectOwnership
	}
	if tags, err := url.ParseQuery(string(stored[object.XattrTags])); err == nil && len(tags) > 0 {
		b.Tags = map[string]string{}
		for name := range tags {
			b.Tags[name] = tags.Get(name)
		}
	}
}

// attribute returns the value of an attribute for a bucket with these settings, which must have that one.
func (b *Bucket) attribute(name string, root object.InodeID) []byte {
	switch name {
	case policy.Attribute:
		return []byte(b.Policy)
	case policy.BlockAttribute:
		return s3Document{Block: b.PublicAccessBlock}.encode("PublicAccessBlockConfiguration")
	case policy.OwnershipAttribute:
		return OwnershipXML(b.Ownership)
	case policy.ListAttribute:
		raw, _ := json.Marshal(policy.List{Bucket: root.String(), Grants: b.ACL}) // it has only strings
		return raw
	case cors.Attribute:
		return s3Document{CORS: b.CORS}.encode("CORSConfiguration")
	case AttrLocation:
		return []byte(b.Location)
	}
	tags := url.Values{}
	for name, value := range b.Tags {
		tags.Set(name, value)
	}
	return []byte(tags.Encode())
}
