package integration

import (
	"bytes"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// writeUnfinishedData leaves an upload and a replaced file under a quota.
func writeUnfinishedData(t *testing.T, f recordFixture) {
	writeQuota(t, f)
	f.put(t, "object", f.content("second", 30_000))
	u, err := f.rest.CreateUpload(t.Context(), f.bucket, "object", api.PutOptions{})
	check(t, err)
	f.uploadID = u.ID
	check(t, f.putSmallPart(t, 1))
}

func (f recordFixture) putSmallPart(t *testing.T, number int) error {
	const size = 20_000
	_, err := f.rest.PutPart(t.Context(), f.bucket, "object", f.uploadID, number, bytes.NewReader(make([]byte, size)), size)
	return err
}

// verifyUnfinishedData sends the first part again, because one from before protocol 23 does not count.
func verifyUnfinishedData(t *testing.T, f recordFixture) {
	if f.finished { // the upload is aborted
		verifyQuota(t, f)
		return
	}
	check(t, f.putSmallPart(t, 1))
	check(t, f.putSmallPart(t, 2))
	wantErrorKind(t, "a part over the quota", f.putSmallPart(t, 3), object.KindQuota)
	check(t, f.rest.AbortUpload(t.Context(), f.bucket, "object", f.uploadID))
	if u := f.bucketInfo(t).Unfinished; u != nil && (u.Uploads != 0 || u.UploadBytes != 0) {
		t.Errorf("after the abort, the bucket has %+v", *u)
	}
	verifyQuota(t, f)
}

func setUserLimits(t *testing.T, f recordFixture) error {
	writeUser(t, f)
	return f.rest.SetLimits(t.Context(), api.LimitsChange{User: f.bucket, Set: api.Limits{Buckets: new(int64(0))}})
}

func writeUserLimits(t *testing.T, f recordFixture) { check(t, setUserLimits(t, f)) }

func verifyUserLimits(t *testing.T, f recordFixture) {
	_, err := s3Client(f.s3Address, f.key).CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: new(f.bucket + "-own")})
	wantS3ErrorCode(t, "a bucket over the limit", err, "AccessDenied")
}
