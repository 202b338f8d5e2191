package bucketsettings

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/internal/cors"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These settings say who may use a bucket, and how S3 presents it.

const admitsEveryone = "admits everyone"

var publicAccessBlock = &row[*Block]{
	Facts: Facts{Name: "public_access_block", Title: "public access block", Attribute: policy.BlockAttribute, Effects: Restricts,
		Takeover: TakeTheirs, Restore: WithRoot, Cloned: true},
	field: func(b *Bucket) **Block { return &b.PublicAccessBlock },
	keep:  keepBlock,
	narrow: func(old, wanted *Block) *Block {
		if old == nil || wanted == nil {
			return cmp.Or(wanted, old)
		}
		return &Block{old.BlockPublicAcls || wanted.BlockPublicAcls, old.IgnorePublicAcls || wanted.IgnorePublicAcls,
			old.BlockPublicPolicy || wanted.BlockPublicPolicy, old.RestrictPublicBuckets || wanted.RestrictPublicBuckets}
	},
	decode: func(raw []byte, _ object.InodeID) *Block { return new(Block(policy.KeptBlock(raw))) },
	encode: func(b *Block, _ object.InodeID) []byte {
		return s3Document{Block: b}.encode("PublicAccessBlockConfiguration")
	},
}

var bucketPolicy = &row[string]{
	Facts: Facts{Name: "policy", Title: "policy", Attribute: policy.Attribute, Effects: Admits | Restricts, Takeover: TakeTheirs, Restore: WithRoot},
	field: func(b *Bucket) *string { return &b.Policy },
	keep:  keepStatements,
	review: func(_, wanted string, d *Difference) {
		d.warnIf(policy.Kept([]byte(wanted)).AllowsEveryone(), admitsEveryone)
	},
	narrow: narrowPolicy,
	decode: decodeText,
	encode: encodeText,
}

// ownership decides whether the ACLs of the bucket and its objects count.
var ownership = &row[string]{
	Facts: Facts{Name: "ownership", Title: "object ownership", Attribute: policy.OwnershipAttribute, Effects: Admits, Takeover: TakeTheirs, Restore: WithRoot},
	field: func(b *Bucket) *string { return &b.Ownership },
	validate: func(name *string) error {
		return configtext.Choose("ownership", name, policy.OwnerEnforced, "BucketOwnerPreferred", "ObjectWriter")
	},
	narrow: func(old, wanted string) string {
		if wanted == policy.OwnerEnforced {
			return wanted
		}
		return old
	},
	decode: func(raw []byte, _ object.InodeID) string {
		if rules := decodeS3(raw).Rules; len(rules) > 0 {
			return rules[0].ObjectOwnership
		}
		return ""
	},
	encode: func(name string, _ object.InodeID) []byte { return OwnershipXML(name) },
}

// An acl names the root of its bucket, so only a takeover makes it valid in a copy.
var acl = &row[[]ACLGrant]{
	Facts: Facts{Name: "acl", Title: "ACL", Attribute: policy.ListAttribute, Effects: Admits, Takeover: TakeTheirs, Restore: Never},
	field: func(b *Bucket) *[]ACLGrant { return &b.ACL },
	keep:  keepEntries[ACLGrant],
	validate: func(grants *[]ACLGrant) (err error) {
		for i := range *grants {
			err = cmp.Or(err, configtext.Choose("a permission", &(*grants)[i].Permission, policy.Permissions()...))
		}
		return err
	},
	review: func(_, wanted []ACLGrant, d *Difference) {
		d.warnIf((&policy.List{Grants: wanted}).Public(), admitsEveryone)
	},
	narrow: func(old, wanted []ACLGrant) []ACLGrant {
		return slices.DeleteFunc(slices.Clone(old), func(g ACLGrant) bool { return !slices.Contains(wanted, g) })
	},
	decode: func(raw []byte, root object.InodeID) []ACLGrant {
		return cmp.Or(policy.KeptList(raw, root.String()), new(policy.List)).Grants
	},
	encode: func(grants []ACLGrant, root object.InodeID) []byte {
		raw, _ := json.Marshal(policy.List{Bucket: root.String(), Grants: grants}) // it has only strings
		return raw
	},
}

// Owner is the row of the bucket's owner.
var Owner Setting = &row[string]{
	Facts: Facts{Name: "owner", Title: "owner", Effects: Admits, Takeover: TakeTheirs, Restore: AtCreation},
	field: func(b *Bucket) *string { return &b.Owner },
	narrow: func(old, wanted string) string {
		if old != wanted {
			return ""
		}
		return old
	},
	load: func(s Stored) string { return s.Owner },
	send: func(c *api.Client, ctx context.Context, bucket, owner string) (api.Bucket, error) {
		return api.Bucket{}, setOwner(ctx, c, bucket, owner)
	},
	public: describedBy(func(d *api.Bucket) *string { return &d.Owner }),
}

var corsRules = &row[[]cors.Rule]{
	Facts: Facts{Name: "cors", Title: "CORS rules", Attribute: cors.Attribute, Takeover: TakeTheirs, Restore: WithRoot},
	field: func(b *Bucket) *[]cors.Rule { return &b.CORS },
	keep:  keepCORS,
	validate: func(rules *[]cors.Rule) error {
		for _, r := range *rules {
			for i := range r.AllowedMethods {
				r.AllowedMethods[i] = strings.ToUpper(r.AllowedMethods[i])
			}
		}
		return cors.Check(*rules)
	},
	decode: func(raw []byte, _ object.InodeID) []cors.Rule { return decodeS3(raw).CORS },
	encode: func(rules []cors.Rule, _ object.InodeID) []byte {
		return s3Document{CORS: rules}.encode("CORSConfiguration")
	},
}

var tags = &row[map[string]string]{
	Facts: Facts{Name: "tags", Title: "tags", Attribute: object.XattrTags, Takeover: TakeTheirs, Restore: WithRoot},
	field: func(b *Bucket) *map[string]string { return &b.Tags },
	keep:  keepTags,
	decode: func(raw []byte, _ object.InodeID) map[string]string {
		query, err := url.ParseQuery(string(raw))
		if err != nil {
			return nil
		}
		tags := map[string]string{}
		for name := range query {
			tags[name] = query.Get(name)
		}
		return tags
	},
	encode: func(tags map[string]string, _ object.InodeID) []byte {
		query := url.Values{}
		for name, value := range tags {
			query.Set(name, value)
		}
		return []byte(query.Encode())
	},
}

var location = &row[string]{
	Facts:  Facts{Name: "location", Title: "location", Attribute: AttrLocation, Takeover: TakeTheirs, Restore: WithRoot},
	field:  func(b *Bucket) *string { return &b.Location },
	decode: decodeText,
	encode: encodeText,
}
