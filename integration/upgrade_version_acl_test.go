package integration

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// writeVersionACLs stores two public versions under a legal hold, and makes the noncurrent one private.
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
	_, err = f.s3.PutObjectAcl(t.Context(), &s3.PutObjectAclInput{Bucket: &f.bucket, Key: new("key"),
		VersionId: &f.versionIDs[0], ACL: types.ObjectCannedACLPrivate})
	check(t, err)
}

func verifyVersionACLs(t *testing.T, f recordFixture) {
	for i, id := range f.versionIDs {
		acl, err := f.s3.GetObjectAcl(t.Context(), &s3.GetObjectAclInput{Bucket: &f.bucket, Key: new("key"), VersionId: &id})
		check(t, err)
		wantSame(t, "whether version "+id+" is public", len(acl.Grants) > 1, i == 1)
	}
}
