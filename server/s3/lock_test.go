package s3

import (
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestObjectLock locks versions in all ways there are, and tries to get at them through every door.
func TestObjectLock(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx := t.Context()
		f.put("before", "x")
		f.want(409, "PUT", "/box?object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>", "InvalidBucketState")
		f.versioned(types.BucketVersioningStatusEnabled)
		f.want(404, "GET", "/box?object-lock", "", "ObjectLockConfigurationNotFoundError")
		f.want(400, "PUT", "/box/before?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>", "missing Object Lock")
		f.want(200, "PUT", "/box?object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>")
		f.want(200, "GET", "/box?object-lock", "", "<Mode>GOVERNANCE</Mode><Days>1</Days>")
		f.want(409, "PUT", "/box?versioning", "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>", "InvalidBucketState")

		drop := func(key, id string, bypass bool) error {
			_, err := f.DeleteObject(ctx, &sdk.DeleteObjectInput{Bucket: box, Key: &key, VersionId: &id, BypassGovernanceRetention: &bypass})
			return err
		}
		// By the bucket's default.
		governed := *f.put("o", "1").VersionId
		head, err := f.HeadObject(ctx, &sdk.HeadObjectInput{Bucket: box, Key: aws.String("o")})
		if err != nil || head.ObjectLockMode != types.ObjectLockModeGovernance || time.Until(*head.ObjectLockRetainUntilDate).Round(time.Hour) != 24*time.Hour {
			t.Errorf("%+v, %v", head, err)
		}
		wantCode(t, "a locked version", drop("o", governed, false), "AccessDenied")
		if err := drop("o", governed, true); err != nil {
			t.Errorf("by who may: %v", err)
		}
		f.drop("o", "") // it was the only one: a marker more
		below, above := f.put("two", "below"), *f.put("two", "above").VersionId
		if err := drop("two", above, true); err != nil || f.get("two") != "below" {
			t.Errorf("the version below %s is not back: %v", *below.VersionId, err)
		}
		f.want(400, "PUT", "/box/two?tagging", "no tags") // tags are no part of what is locked
		f.want(200, "PUT", "/box/two?tagging", "<Tagging><TagSet></TagSet></Tagging>")
		// By its own headers, until nobody may.
		until := time.Now().Add(time.Hour).Truncate(time.Second)
		out, err := f.PutObject(ctx, &sdk.PutObjectInput{Bucket: box, Key: aws.String("o"), ObjectLockMode: types.ObjectLockModeCompliance, ObjectLockRetainUntilDate: &until})
		if err != nil {
			t.Fatal(err)
		}
		wantCode(t, "compliance", drop("o", *out.VersionId, true), "AccessDenied")
		retain := func(mode types.ObjectLockRetentionMode, until time.Time) error {
			_, err := f.PutObjectRetention(ctx, &sdk.PutObjectRetentionInput{Bucket: box, Key: aws.String("o"), VersionId: out.VersionId, BypassGovernanceRetention: aws.Bool(true),
				Retention: &types.ObjectLockRetention{Mode: mode, RetainUntilDate: &until}})
			return err
		}
		wantCode(t, "a shorter time", retain(types.ObjectLockRetentionModeCompliance, until.Add(-time.Minute)), "AccessDenied")
		wantCode(t, "another mode", retain(types.ObjectLockRetentionModeGovernance, until.Add(time.Minute)), "AccessDenied")
		if err := retain(types.ObjectLockRetentionModeCompliance, until.Add(time.Minute)); err != nil {
			t.Error(err)
		}
		got, err := f.GetObjectRetention(ctx, &sdk.GetObjectRetentionInput{Bucket: box, Key: aws.String("o")})
		if err != nil || !got.Retention.RetainUntilDate.Equal(until.Add(time.Minute)) {
			t.Errorf("%+v, %v", got, err)
		}
		// A new version and a delete marker hide it, and it stays.
		f.put("o", "2")
		f.drop("o", "")
		f.wantVersion("o", *out.VersionId, "")

		// What came before has no lock, until there is a legal hold.
		f.want(200, "PUT", "/box/before?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")
		f.want(200, "GET", "/box/before?legal-hold", "", "<Status>ON</Status>")
		wantCode(t, "a legal hold", drop("before", "null", true), "AccessDenied")
		b, err := f.node.Bucket(ctx, "box")
		if err != nil {
			t.Fatal(err)
		}
		held, err := f.node.Stat(ctx, "box", "before")
		if err != nil {
			t.Fatal(err)
		}
		size := int64(0)
		if _, err := f.node.SetAttr(ctx, held.Inode.ID, replication.SetAttr{Size: &size}); !object.IsKind(err, object.KindPermission) {
			t.Errorf("cutting off a locked file: %v", err)
		}
		if err := f.node.Rename(ctx, b.Root, "before", b.Root, "moved", replication.RenameFlags{}); !object.IsKind(err, object.KindCrossDevice) {
			t.Errorf("renaming a locked file: %v", err)
		}
		if err := f.node.Unlink(ctx, b.Root, "before"); err != nil { // as a mount does: it becomes an old version
			t.Error(err)
		}
		f.wantVersion("before", "null", "x")
		f.want(200, "PUT", "/box/before?legal-hold&versionId=null", "<LegalHold><Status>OFF</Status></LegalHold>")
		if err := drop("before", "null", false); err != nil {
			t.Errorf("without a hold: %v", err)
		}
	})
}
