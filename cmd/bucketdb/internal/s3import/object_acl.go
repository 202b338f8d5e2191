package s3import

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/internal/policy"
)

// The ACLs of objects are not copied. This file names those that admit somebody.

// mayHaveObjectACLs is false if the source is known to have none in this bucket.
func (s *sourceSettings) mayHaveObjectACLs() bool {
	return s.server != minio && s.Ownership != policy.OwnerEnforced
}

// checkACL adds a version's ACL to what its copy lacks, unless it admits only the owners of the version and the bucket.
// Its error ends the import.
func (im *importer) checkACL(ctx context.Context, v version, lacks *omissions) error {
	from := im.from
	out, err := request(ctx, from, from.client.GetObjectAcl, &s3.GetObjectAclInput{Bucket: &from.bucket, Key: &v.key, VersionId: v.requestID()})
	switch {
	case errors.Is(err, errSourceDown):
		return err
	case isAbsent(err):
		return nil
	case err != nil:
		lacks.add("acl", "its ACL, if it has one (skip it with --skip %s): %v", skipObjectACL, err)
		return nil
	}
	var owner string
	if out.Owner != nil {
		owner = aws.ToString(out.Owner.ID)
	}
	var grants []string
	for _, g := range out.Grants {
		if g.Grantee == nil {
			continue
		}
		if who := aws.ToString(g.Grantee.ID) + aws.ToString(g.Grantee.URI) + aws.ToString(g.Grantee.EmailAddress); who != owner && who != im.bucketOwner {
			grants = append(grants, fmt.Sprintf("%s to %q", g.Permission, who))
		}
	}
	if grants != nil {
		lacks.add("acl", "its ACL, which grants %s (skip it with --skip %s)", strings.Join(grants, ", "), skipObjectACL)
	}
	return nil
}
