package s3

import (
	"strconv"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

// TestAccessLists: a list lets in whom it names to just what it grants, and nobody to what took the place of its object. Only who owns the
// bucket can set one that does.
func TestAccessLists(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		guest := f.client("guest")
		put := func(c *sdk.Client, key string, acl types.ObjectCannedACL) error {
			_, err := c.PutObject(t.Context(), &sdk.PutObjectInput{Bucket: box, Key: &key, Body: strings.NewReader(key), ACL: acl})
			return err
		}
		bucketACL := func(c *sdk.Client, acl types.BucketCannedACL) error {
			_, err := c.PutBucketAcl(t.Context(), &sdk.PutBucketAclInput{Bucket: box, ACL: acl})
			return err
		}
		strangers := func(what string, requests ...string) { // STATUS METHOD TARGET
			t.Helper()
			for _, r := range requests {
				part := strings.Fields(r)
				if a := f.unsigned(part[1], part[2], "x"); strconv.Itoa(a.status) != part[0] {
					t.Errorf("%s: %s: %d %s", what, r, a.status, a.body)
				}
			}
		}
		wantCode(t, "an open object", put(f.Client, "open", types.ObjectCannedACLPublicRead), "")
		wantCode(t, "a closed one", put(f.Client, "closed", ""), "")
		strangers("an open object", "200 GET /box/open", "200 HEAD /box/open", "403 GET /box/open?acl", "403 GET /box/closed", "403 GET /box/none", "403 GET /box", "403 PUT /box/open", "403 DELETE /box/open")
		f.want(200, "GET", "/box/open?acl", "", "AllUsers</URI></Grantee><Permission>READ<", "<ID>root</ID><DisplayName>root</DisplayName></Grantee><Permission>FULL_CONTROL<")

		// The list goes with its object.
		f.put("open", "anew")
		strangers("replaced", "403 GET /box/open")
		wantCode(t, "an open object", put(f.Client, "open", types.ObjectCannedACLPublicRead), "")
		_, err := f.CopyObject(t.Context(), &sdk.CopyObjectInput{Bucket: box, Key: aws.String("copy"), CopySource: aws.String("box/open")})
		wantCode(t, "copy", err, "")
		strangers("copied", "403 GET /box/copy", "200 GET /box/open")
		_, err = f.PutObjectAcl(t.Context(), &sdk.PutObjectAclInput{Bucket: box, Key: aws.String("open"), ACL: types.ObjectCannedACLPrivate})
		wantCode(t, "private", err, "")
		strangers("closed", "403 GET /box/open")

		// Of a bucket: what the four permissions are.
		wantCode(t, "public-read", bucketACL(f.Client, types.BucketCannedACLPublicRead), "")
		strangers("public-read", "200 GET /box", "403 GET /box/closed", "404 GET /box/none", "403 PUT /box/new", "403 GET /box?acl")
		f.want(200, "GET", "/box?policyStatus", "", "<IsPublic>true<")
		wantCode(t, "public-read-write", bucketACL(f.Client, types.BucketCannedACLPublicReadWrite), "")
		strangers("public-read-write", "200 PUT /box/new", "403 GET /box/new", "204 DELETE /box/new", "403 PUT /box?acl", "403 DELETE /box")
		wantCode(t, "a guest writes", put(guest, "guests", ""), "")
		wantCode(t, "a guest lets others in", put(guest, "guests", types.ObjectCannedACLPublicRead), "AccessDenied")
		wantCode(t, "authenticated-read", bucketACL(f.Client, types.BucketCannedACLAuthenticatedRead), "")
		strangers("authenticated-read", "403 GET /box")
		_, err = guest.ListObjectsV2(t.Context(), &sdk.ListObjectsV2Input{Bucket: box})
		wantCode(t, "a guest lists", err, "")
		_, err = f.PutBucketAcl(t.Context(), &sdk.PutBucketAclInput{Bucket: box, GrantWriteACP: aws.String(`id="guest"`)})
		wantCode(t, "a grant", err, "")
		wantCode(t, "a guest writes without a grant", put(guest, "guests", ""), "AccessDenied")
		wantCode(t, "a guest closes the bucket", bucketACL(guest, types.BucketCannedACLPrivate), "")
		wantCode(t, "a guest opens it again", bucketACL(guest, types.BucketCannedACLPublicRead), "AccessDenied")
		_, err = f.PutBucketAcl(t.Context(), &sdk.PutBucketAclInput{Bucket: box, GrantRead: aws.String(`id="nobody"`)})
		wantCode(t, "a grant to nobody", err, "InvalidArgument")

		// What rules lists out.
		wantCode(t, "public-read", bucketACL(f.Client, types.BucketCannedACLPublicRead), "")
		block := func(b types.PublicAccessBlockConfiguration) {
			t.Helper()
			_, err := f.PutPublicAccessBlock(t.Context(), &sdk.PutPublicAccessBlockInput{Bucket: box, PublicAccessBlockConfiguration: &b})
			wantCode(t, "block", err, "")
		}
		block(types.PublicAccessBlockConfiguration{IgnorePublicAcls: aws.Bool(true)})
		strangers("ignored", "403 GET /box")
		block(types.PublicAccessBlockConfiguration{BlockPublicAcls: aws.Bool(true)})
		strangers("blocked from now on", "200 GET /box")
		wantCode(t, "a blocked list", put(f.Client, "open", types.ObjectCannedACLPublicRead), "AccessDenied")
		f.want(404, "GET", "/box?ownershipControls", "", "OwnershipControlsNotFoundError")
		f.want(200, "PUT", "/box?ownershipControls", "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership></Rule></OwnershipControls>")
		strangers("no lists", "403 GET /box")
		wantCode(t, "a list where there are none", put(f.Client, "open", types.ObjectCannedACLPublicRead), "AccessControlListNotSupported")
		wantCode(t, "the owner's list", put(f.Client, "open", types.ObjectCannedACLBucketOwnerFullControl), "")
		f.want(204, "DELETE", "/box?ownershipControls", "")

		// A policy that denies is stronger than a list.
		strangers("lists again", "200 GET /box")
		f.rule(`'Effect':'Deny','Principal':'*','Action':'s3:ListBucket','Resource':'arn:aws:s3:::box'`)
		strangers("denied", "403 GET /box")

		// A bucket that is made open.
		for _, c := range []struct {
			acl       types.BucketCannedACL
			ownership types.ObjectOwnership
			code      string
		}{
			{types.BucketCannedACLPublicRead, types.ObjectOwnershipBucketOwnerEnforced, "InvalidBucketAclWithObjectOwnership"},
			{"", "Nobody", "InvalidArgument"},
			{"nonsense", "", "InvalidArgument"},
			{types.BucketCannedACLPublicRead, types.ObjectOwnershipObjectWriter, ""},
		} {
			_, err := f.CreateBucket(t.Context(), &sdk.CreateBucketInput{Bucket: aws.String("new"), ACL: c.acl, ObjectOwnership: c.ownership})
			wantCode(t, string(c.acl+" "+types.BucketCannedACL(c.ownership)), err, c.code)
		}
		strangers("made open", "200 GET /new", "404 GET /new/a")
		f.want(200, "GET", "/new?ownershipControls", "", "ObjectWriter")
	})
}

func TestEnforcedOwnershipRefusesAGrantAtCreation(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		_, err := f.CreateBucket(t.Context(), &sdk.CreateBucketInput{Bucket: new("new"), ObjectOwnership: types.ObjectOwnershipBucketOwnerEnforced,
			GrantRead: new(`uri="http://acs.amazonaws.com/groups/global/AllUsers"`)})
		wantCode(t, "one grant", err, "InvalidBucketAclWithObjectOwnership")
		f.want(404, "HEAD", "/new", "")
	})
}
