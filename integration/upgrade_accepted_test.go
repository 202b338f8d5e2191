package integration

import (
	"errors"
	"os"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The row of upgradeFeatures for a legal hold and a quota that are set while a file is open.

// putHeld stores an object under a legal hold.
func putHeld(t *testing.T, f recordFixture) (id string) {
	_, err := f.rest.SetVersioning(t.Context(), f.bucket, true)
	check(t, err)
	_, err = f.s3.PutObjectLockConfiguration(t.Context(), &s3.PutObjectLockConfigurationInput{Bucket: &f.bucket,
		ObjectLockConfiguration: &types.ObjectLockConfiguration{ObjectLockEnabled: types.ObjectLockEnabledEnabled}})
	check(t, err)
	return *f.putS3(t, "key", []byte("held"), s3.PutObjectInput{ObjectLockLegalHoldStatus: types.ObjectLockLegalHoldStatusOn}).VersionId
}

// limitAndSucceed sets a first quota, which has a grace, and leaves the object's hold to a copy.
func limitAndSucceed(t *testing.T, f recordFixture) error {
	root := object.InodeID(f.bucketInfo(t).Root)
	file, err := f.rest.Lookup(t.Context(), root, "key")
	check(t, err)
	_, err = f.rest.SetQuota(t.Context(), f.bucket, api.Quota{Bytes: 1 << 20})
	return errors.Join(err, f.rest.SnapLocked(t.Context(), file.ID, root, "key"))
}

func trySuccession(t *testing.T, f recordFixture) error {
	putHeld(t, f)
	return limitAndSucceed(t, f)
}

func writeSuccession(t *testing.T, f recordFixture) {
	f.versionIDs = []string{putHeld(t, f)}
	check(t, limitAndSucceed(t, f))
	check(t, os.WriteFile(f.path("key"), []byte("accepted"), 0o644))
}

func verifySuccession(t *testing.T, f recordFixture) {
	f.wantObject(t, "key", []byte("accepted"))
	f.wantS3Object(t, "key", []byte("held"), s3.GetObjectInput{VersionId: &f.versionIDs[0]})
	wantErrorKind(t, "deleting the held version", f.rest.DeleteVersion(t.Context(), f.bucket, "key", f.versionIDs[0]), object.KindPermission)
}
