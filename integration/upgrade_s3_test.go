package integration

import (
	"bytes"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the record kinds of objects that are written through the S3 API.

// putS3 completes the request with the bucket, the key and the content, and sends it.
func (f recordFixture) putS3(t *testing.T, key string, content []byte, in s3.PutObjectInput) *s3.PutObjectOutput {
	t.Helper()
	in.Bucket, in.Key, in.Body = &f.bucket, &key, bytes.NewReader(content)
	out, err := f.s3.PutObject(t.Context(), &in)
	check(t, err)
	return out
}

// wantS3Object completes the request with the bucket and the key, and checks the content.
func (f recordFixture) wantS3Object(t *testing.T, key string, want []byte, in s3.GetObjectInput) *s3.GetObjectOutput {
	t.Helper()
	in.Bucket, in.Key = &f.bucket, &key
	out, err := f.s3.GetObject(t.Context(), &in)
	check(t, err)
	wantStream(t, key, out.Body, want)
	return out
}

func md5ETag(content []byte) string { return fmt.Sprintf(`"%x"`, md5.Sum(content)) }

func writeS3Attributes(t *testing.T, f recordFixture) {
	f.putS3(t, "object", f.content("object", 20_000), s3.PutObjectInput{
		ContentType: aws.String("text/csv"), CacheControl: aws.String("max-age=60"),
		ContentDisposition: aws.String("attachment"), Metadata: map[string]string{"author": "ana"},
		Tagging: aws.String("team=storage"), ChecksumAlgorithm: types.ChecksumAlgorithmSha256,
	})
}

func verifyS3Attributes(t *testing.T, f recordFixture) {
	content := f.content("object", 20_000)
	sum := sha256.Sum256(content)
	got := f.wantS3Object(t, "object", content, s3.GetObjectInput{ChecksumMode: types.ChecksumModeEnabled})
	wantSame(t, "ETag", aws.ToString(got.ETag), md5ETag(content))
	wantSame(t, "checksum", aws.ToString(got.ChecksumSHA256), base64.StdEncoding.EncodeToString(sum[:]))
	wantSame(t, "Content-Type", aws.ToString(got.ContentType), "text/csv")
	wantSame(t, "Cache-Control", aws.ToString(got.CacheControl), "max-age=60")
	wantSame(t, "Content-Disposition", aws.ToString(got.ContentDisposition), "attachment")
	wantSame(t, "metadata", got.Metadata, map[string]string{"author": "ana"})
	tags, err := f.s3.GetObjectTagging(t.Context(), &s3.GetObjectTaggingInput{Bucket: &f.bucket, Key: aws.String("object")})
	check(t, err)
	wantSame(t, "tags", tags.TagSet, []types.Tag{{Key: aws.String("team"), Value: aws.String("storage")}})
}

// versionContents are the contents of one key, oldest first. The first predates versioning.
func (f recordFixture) versionContents() [][]byte {
	return [][]byte{f.content("null", 10), f.content("first", 20_000), f.content("second", inlineSize)}
}

func writeVersions(t *testing.T, f recordFixture) {
	contents := f.versionContents()
	f.putS3(t, "dir/key", contents[0], s3.PutObjectInput{})
	f.versionIDs = []string{"null"}
	_, err := f.rest.SetVersioning(t.Context(), f.bucket, true)
	check(t, err)
	for _, content := range contents[1:] {
		f.versionIDs = append(f.versionIDs, aws.ToString(f.putS3(t, "dir/key", content, s3.PutObjectInput{}).VersionId))
	}
	marker, err := f.s3.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &f.bucket, Key: aws.String("dir/key")})
	check(t, err)
	f.versionIDs = append(f.versionIDs, aws.ToString(marker.VersionId))
}

func verifyVersions(t *testing.T, f recordFixture) {
	wantSame(t, "versioning", f.bucketInfo(t).Versioning, "enabled")
	page, err := f.rest.Versions(t.Context(), f.bucket, api.ListOptions{})
	check(t, err)
	contents := f.versionContents()
	markerID, want := f.versionIDs[len(contents)], f.versionIDs
	if f.finished {
		want = want[:len(contents)]
	}
	var ids []string
	for _, v := range slices.Backward(page.Versions) {
		ids = append(ids, v.ID)
		wantSame(t, v.ID+" is a delete marker", v.Marker, v.ID == markerID)
	}
	wantSame(t, "version IDs", ids, want)
	for i, content := range contents {
		got := f.wantS3Object(t, "dir/key", content, s3.GetObjectInput{VersionId: &f.versionIDs[i]})
		wantSame(t, "ETag", aws.ToString(got.ETag), md5ETag(content))
	}

	if !f.finished {
		f.wantKeys(t)
		check(t, f.rest.DeleteVersion(t.Context(), f.bucket, "dir/key", markerID))
	}
	f.wantObject(t, "dir/key", contents[2])
}

func retainUntil() time.Time { return time.Date(2120, 1, 1, 0, 0, 0, 0, time.UTC) }

func defaultRetention() *types.ObjectLockConfiguration {
	return &types.ObjectLockConfiguration{ObjectLockEnabled: types.ObjectLockEnabledEnabled, Rule: &types.ObjectLockRule{
		DefaultRetention: &types.DefaultRetention{Mode: types.ObjectLockRetentionModeGovernance, Days: aws.Int32(century)}}}
}

func writeObjectLock(t *testing.T, f recordFixture) {
	configure := func(c *types.ObjectLockConfiguration) {
		_, err := f.s3.PutObjectLockConfiguration(t.Context(),
			&s3.PutObjectLockConfigurationInput{Bucket: &f.bucket, ObjectLockConfiguration: c})
		check(t, err)
	}
	_, err := f.rest.SetVersioning(t.Context(), f.bucket, true)
	check(t, err)
	configure(&types.ObjectLockConfiguration{ObjectLockEnabled: types.ObjectLockEnabledEnabled})
	retained := f.putS3(t, "retained", f.content("retained", 10), s3.PutObjectInput{
		ObjectLockMode: types.ObjectLockModeCompliance, ObjectLockRetainUntilDate: aws.Time(retainUntil())})
	held := f.putS3(t, "held", f.content("held", 10), s3.PutObjectInput{
		ObjectLockLegalHoldStatus: types.ObjectLockLegalHoldStatusOn})
	f.versionIDs = []string{aws.ToString(retained.VersionId), aws.ToString(held.VersionId)}
	configure(defaultRetention())
}

func verifyObjectLock(t *testing.T, f recordFixture) {
	for i, key := range []string{"retained", "held"} {
		_, err := f.s3.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &f.bucket, Key: &key,
			VersionId: &f.versionIDs[i], BypassGovernanceRetention: aws.Bool(true)})
		wantS3ErrorCode(t, "delete "+key, err, "AccessDenied")
	}
	retained := f.wantS3Object(t, "retained", f.content("retained", 10), s3.GetObjectInput{})
	wantSame(t, "retention mode", retained.ObjectLockMode, types.ObjectLockModeCompliance)
	wantSame(t, "retention date", aws.ToTime(retained.ObjectLockRetainUntilDate).Unix(), retainUntil().Unix())
	held := f.wantS3Object(t, "held", f.content("held", 10), s3.GetObjectInput{})
	wantSame(t, "legal hold", held.ObjectLockLegalHoldStatus, types.ObjectLockLegalHoldStatusOn)

	got, err := f.s3.GetObjectLockConfiguration(t.Context(), &s3.GetObjectLockConfigurationInput{Bucket: &f.bucket})
	check(t, err)
	wantSame(t, "lock configuration", got.ObjectLockConfiguration, defaultRetention())
	f.putS3(t, "new", nil, s3.PutObjectInput{})
	wantSame(t, "default retention", f.wantS3Object(t, "new", nil, s3.GetObjectInput{}).ObjectLockMode, types.ObjectLockModeGovernance)
}

// encryptedSize is just over an inline object's in an archived store, since ciphertext does not compress.
func (s *gateStore) encryptedSize() int {
	if s.archived {
		return 17_000
	}
	return chunkedSize
}

// writeSSES3 encrypts with the cluster's key: by request, and then by the bucket's default.
func writeSSES3(t *testing.T, f recordFixture) {
	f.putS3(t, "requested", f.content("requested", inlineSize), s3.PutObjectInput{ServerSideEncryption: types.ServerSideEncryptionAes256})
	_, err := f.rest.SetEncryption(t.Context(), f.bucket, true)
	check(t, err)
	content := f.content("default", f.encryptedSize())
	check(t, os.WriteFile(f.path("default"), content, 0o644))
	patchFile(t, f.path("default"), content, f.encryptedSize()/3+3)
}

func verifySSES3(t *testing.T, f recordFixture) {
	wantSame(t, "default encryption", f.bucketInfo(t).Encryption, true)
	patched := f.content("default", f.encryptedSize())
	copy(patched[f.encryptedSize()/3+3:], patchText)
	for key, content := range map[string][]byte{"requested": f.content("requested", inlineSize), "default": patched} {
		got := f.wantS3Object(t, key, content, s3.GetObjectInput{})
		wantSame(t, key+": encryption", got.ServerSideEncryption, types.ServerSideEncryptionAes256)
	}
}

// customerKey returns the three SSE-C headers for a key derived from name.
func (f recordFixture) customerKey(name string) (algorithm, key, keyMD5 *string) {
	raw := f.content(name, 32)
	sum := md5.Sum(raw)
	encode := base64.StdEncoding.EncodeToString
	return aws.String("AES256"), aws.String(encode(raw)), aws.String(encode(sum[:]))
}

func writeSSEC(t *testing.T, f recordFixture) {
	var in s3.PutObjectInput
	in.SSECustomerAlgorithm, in.SSECustomerKey, in.SSECustomerKeyMD5 = f.customerKey("right")
	f.putS3(t, "object", f.content("object", f.encryptedSize()), in)
}

func verifySSEC(t *testing.T, f recordFixture) {
	in := s3.GetObjectInput{Bucket: &f.bucket, Key: aws.String("object")}
	in.SSECustomerAlgorithm, in.SSECustomerKey, in.SSECustomerKeyMD5 = f.customerKey("right")
	f.wantS3Object(t, "object", f.content("object", f.encryptedSize()), in)

	in.SSECustomerAlgorithm, in.SSECustomerKey, in.SSECustomerKeyMD5 = f.customerKey("wrong")
	_, err := f.s3.GetObject(t.Context(), &in)
	wantS3ErrorCode(t, "read with another key", err, "AccessDenied")
	_, err = f.rest.Get(t.Context(), f.bucket, "object", api.GetOptions{})
	wantErrorKind(t, "read without a key", err, object.KindPermission)
}

// uploadParts are a part of S3's minimum size, which compresses well, and a small last part.
func (f recordFixture) uploadParts() [][]byte {
	return [][]byte{bytes.Repeat(f.content("first", 1280), 4096), f.content("last", inlineSize)}
}

func writeOpenUpload(t *testing.T, f recordFixture) {
	upload, err := f.s3.CreateMultipartUpload(t.Context(), &s3.CreateMultipartUploadInput{
		Bucket: &f.bucket, Key: aws.String("object"), ContentType: aws.String("video/mp4")})
	check(t, err)
	f.uploadID = aws.ToString(upload.UploadId)
	for i, part := range f.uploadParts() {
		_, err := f.s3.UploadPart(t.Context(), &s3.UploadPartInput{Bucket: &f.bucket, Key: upload.Key,
			UploadId: &f.uploadID, PartNumber: aws.Int32(int32(i + 1)), Body: bytes.NewReader(part)})
		check(t, err)
	}
}

func verifyOpenUpload(t *testing.T, f recordFixture) {
	if f.finished {
		f.wantS3Object(t, "object", slices.Concat(f.uploadParts()...), s3.GetObjectInput{})
		return
	}
	f.wantKeys(t)
	open, err := f.s3.ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: &f.bucket})
	check(t, err)
	if len(open.Uploads) != 1 || aws.ToString(open.Uploads[0].UploadId) != f.uploadID {
		t.Fatalf("open uploads: got %+v, want %s", open.Uploads, f.uploadID)
	}

	var completed types.CompletedMultipartUpload
	var sums []byte
	parts := f.uploadParts()
	for i, part := range parts {
		sum := md5.Sum(part)
		sums = append(sums, sum[:]...)
		completed.Parts = append(completed.Parts,
			types.CompletedPart{PartNumber: aws.Int32(int32(i + 1)), ETag: aws.String(fmt.Sprintf(`"%x"`, sum))})
	}
	_, err = f.s3.CompleteMultipartUpload(t.Context(), &s3.CompleteMultipartUploadInput{
		Bucket: &f.bucket, Key: aws.String("object"), UploadId: &f.uploadID, MultipartUpload: &completed})
	check(t, err)
	got := f.wantS3Object(t, "object", slices.Concat(parts...), s3.GetObjectInput{})
	wantSame(t, "ETag", aws.ToString(got.ETag), fmt.Sprintf(`"%x-2"`, md5.Sum(sums)))
	wantSame(t, "Content-Type", aws.ToString(got.ContentType), "video/mp4")
}
