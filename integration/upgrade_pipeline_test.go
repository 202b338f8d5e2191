package integration

import (
	"errors"
	"os"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The rows of upgradeFeatures for changes whose entries depend on the protocol.

// writeVersionEdits renames and removes files on a mount, and deletes each kind of version.
func writeVersionEdits(t *testing.T, f recordFixture) {
	_, err := f.rest.SetVersioning(t.Context(), f.bucket, true)
	check(t, err)
	for _, content := range []string{"0", "1", "2", "3"} {
		f.versionIDs = append(f.versionIDs, *f.putS3(t, "key", []byte(content), s3.PutObjectInput{}).VersionId)
	}
	for range 2 {
		marker, err := f.s3.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &f.bucket, Key: new("key")})
		check(t, err)
		f.versionIDs = append(f.versionIDs, *marker.VersionId)
	}
	for _, i := range []int{1, 4, 5, 3} {
		check(t, f.rest.DeleteVersion(t.Context(), f.bucket, "key", f.versionIDs[i]))
	}
	f.put(t, "renamed", []byte("old"))
	f.put(t, "renamed", []byte("new"))
	check(t, errors.Join(os.Rename(f.path("renamed"), f.path("removed")), os.Remove(f.path("removed"))))
}

func verifyVersionEdits(t *testing.T, f recordFixture) {
	if f.finished {
		f.wantObject(t, "key", []byte("0"))
		f.wantObject(t, "removed", []byte("new"))
		return
	}
	f.wantKeys(t, "key")
	f.wantObject(t, "key", []byte("2"))
	check(t, f.rest.DeleteVersion(t.Context(), f.bucket, "key", f.versionIDs[2]))
	f.wantObject(t, "key", []byte("0"))
	page, err := f.rest.Versions(t.Context(), f.bucket, api.ListOptions{Prefix: "removed"})
	check(t, err)
	check(t, f.rest.DeleteVersion(t.Context(), f.bucket, "removed", page.Versions[0].ID))
	f.wantObject(t, "removed", []byte("new"))
}

func setMountRetention(t *testing.T, f recordFixture) error {
	_, err := f.rest.SetVersioning(t.Context(), f.bucket, true)
	check(t, err)
	_, err = f.s3.PutObjectLockConfiguration(t.Context(), &s3.PutObjectLockConfigurationInput{Bucket: &f.bucket, ObjectLockConfiguration: defaultRetention()})
	check(t, err)
	_, err = f.rest.SetMountRetention(t.Context(), f.bucket, true)
	return err
}

// writeMountRetention leaves two versions: changes through one descriptor make one, however often it syncs.
func writeMountRetention(t *testing.T, f recordFixture) {
	check(t, setMountRetention(t, f))
	for range 2 {
		file, err := os.Create(f.path("key"))
		check(t, err)
		for _, name := range []string{"first", "second", "third"} {
			_, err := file.WriteAt(f.content(name, chunkedSize), 0)
			check(t, errors.Join(err, file.Sync()))
		}
		check(t, file.Close())
	}
}

func verifyMountRetention(t *testing.T, f recordFixture) {
	page, err := f.rest.Versions(t.Context(), f.bucket, api.ListOptions{})
	check(t, err)
	wantSame(t, "versions", len(page.Versions), 2)
	for _, v := range page.Versions {
		wantSame(t, "deleting "+v.ID, object.KindOf(f.rest.DeleteVersion(t.Context(), f.bucket, "key", v.ID)), object.KindPermission)
	}
}

// writeEncryptedArrivals moves a file and a directory in. They are encrypted from protocol 23 on.
func writeEncryptedArrivals(t *testing.T, f recordFixture) {
	source := bucketFixture(f.gateStore, f.bucket+"-source")
	_, err := f.rest.CreateBucket(t.Context(), source.bucket, "")
	check(t, err)
	_, err = f.rest.SetEncryption(t.Context(), f.bucket, true)
	check(t, err)
	for key, moved := range map[string]string{"file": "file", "dir/file": "dir/"} {
		source.put(t, key, f.content(key, f.encryptedSize()))
		check(t, f.rest.RenameObject(t.Context(), source.bucket, moved, api.Target{Bucket: api.Name(f.bucket), Key: api.Name(moved)}))
		eventually(t, "the encryption that the protocol has for "+key, func() bool {
			encrypted := f.wantS3Object(t, key, f.content(key, f.encryptedSize()), s3.GetObjectInput{}).ServerSideEncryption != ""
			return encrypted == f.uses(t, formats.Revisions)
		})
	}
}

func verifyEncryptedArrivals(t *testing.T, f recordFixture) {
	for _, key := range []string{"file", "dir/file"} {
		f.wantObject(t, key, f.content(key, f.encryptedSize()))
	}
}
