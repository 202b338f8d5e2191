package bucketsettings

import (
	"bytes"
	"context"
	"encoding/xml"
	"maps"

	"github.com/skshohagmiah/bucketdb/internal/cors"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/server/api"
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

// StricterBlock returns the value of policy.BlockAttribute that forbids what either of two forbids. Each
// may be nil.
func StricterBlock(a, b []byte) []byte {
	switch {
	case len(a) == 0:
		return b
	case len(b) == 0 || bytes.Equal(a, b):
		return a
	}
	row := publicAccessBlock
	return row.encode(row.narrow(row.decode(a, 0), row.decode(b, 0)), 0)
}

// decodeS3 returns an empty document for one that cannot be read.
func decodeS3(raw []byte) (d s3Document) {
	if xml.Unmarshal(raw, &d) != nil {
		return s3Document{}
	}
	return d
}

func decodeText(raw []byte, _ object.InodeID) string  { return string(raw) }
func encodeText(text string, _ object.InodeID) []byte { return []byte(text) }

// setAttribute stores the result of a function in a bucket's root, or removes the attribute if that is
// nil. The routes of the settings will not do: a bucket may have a policy that its public access block
// would refuse by now.
func setAttribute(ctx context.Context, c *api.Client, bucket, name string, value func(root object.InodeID) []byte) error {
	root, err := c.Resolve(ctx, bucket, "")
	if err != nil {
		return err
	}
	if raw := value(root.ID); raw != nil {
		return c.SetXattr(ctx, root.ID, name, raw, false, false)
	}
	if err := c.RemoveXattr(ctx, root.ID, name); !object.IsKind(err, object.KindNoAttr) {
		return err
	}
	return nil
}

// metaOwner is the user metadata of a bucket's root that names its owner.
const metaOwner = "bucketdb-owner"

func setOwner(ctx context.Context, c *api.Client, bucket, owner string) error {
	root, err := c.Resolve(ctx, bucket, "")
	if err != nil || root.Meta[metaOwner] == owner {
		return err
	}
	meta := map[string]string{}
	maps.Copy(meta, root.Meta)
	meta[metaOwner] = owner
	_, err = c.SetAttr(ctx, root.ID, api.SetAttr{Meta: meta})
	return err
}
