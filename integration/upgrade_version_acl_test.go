package integration

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/formats"
)

// writeVersionACLs stores two public versions under a legal hold, and makes the noncurrent one private.
// Below protocol 24 that must be refused, as a replica of 0.4.0 would.
func writeVersionACLs(t *testing.T, f recordFixture) {
	_, err := f.rest.SetVersioning(t.Context(), f.bucket, true)
	check(t, err)
	_, err = f.s3.PutObjectLockConfiguration(t.Context(), &s3.PutObjectLockConfigurationInput{Bucket: &f.bucket,
		ObjectLockConfiguration: &types.ObjectLockConfiguration{ObjectLockEnabled: types.ObjectLockEnabledEnabled}})
	check(t, err)
	for _, content := range []string{"old", "new"} {
		held := s3.PutObjectInput{ACL: types.ObjectCannedACLPublicRead, ObjectLockLegalHoldStatus: types.ObjectLockLegalHoldStatusOn}
		f.versionIDs = append(f.versionIDs, *f.putS3(t, "key", []byte(content), held).VersionId)
	}
	makePrivate := func() error {
		_, err := f.s3.PutObjectAcl(t.Context(), &s3.PutObjectAclInput{Bucket: &f.bucket, Key: new("key"),
			VersionId: &f.versionIDs[0], ACL: types.ObjectCannedACLPrivate})
		return err
	}
	switch {
	case f.uses(t, formats.Rules24):
	case !runsThisBuild(t, f.node):
		f.versionIDs[0] = ""
		return
	default:
		wantS3ErrorCode(t, "the ACL of a locked version", makePrivate(), "AccessDenied")
		_, err = f.s3.PutObjectLegalHold(t.Context(), &s3.PutObjectLegalHoldInput{Bucket: &f.bucket, Key: new("key"),
			VersionId: &f.versionIDs[0], LegalHold: &types.ObjectLockLegalHold{Status: types.ObjectLockLegalHoldStatusOff}})
		check(t, err)
	}
	check(t, makePrivate())
}

func verifyVersionACLs(t *testing.T, f recordFixture) {
	for i, id := range f.versionIDs {
		if id == "" { // an older release could not change it
			continue
		}
		acl, err := f.s3.GetObjectAcl(t.Context(), &s3.GetObjectAclInput{Bucket: &f.bucket, Key: new("key"), VersionId: &id})
		check(t, err)
		wantSame(t, "whether version "+id+" is public", len(acl.Grants) > 1, i == 1)
	}
}
