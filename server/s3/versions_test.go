package s3

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
)

func (f *fixture) versioned(status types.BucketVersioningStatus) {
	f.t.Helper()
	_, err := f.PutBucketVersioning(f.t.Context(), &sdk.PutBucketVersioningInput{Bucket: box, VersioningConfiguration: &types.VersioningConfiguration{Status: status}})
	if err != nil {
		f.t.Fatal(err)
	}
	got, err := f.GetBucketVersioning(f.t.Context(), &sdk.GetBucketVersioningInput{Bucket: box})
	if err != nil || got.Status != status {
		f.t.Fatalf("%+v, %v", got, err)
	}
}

// versions are those of the bucket, as KEY=ID, "!" behind a delete marker's key and "*" behind the latest one's id; page is the length of a page.
func (f *fixture) versions(prefix, delimiter string, page int32) (list []string) {
	f.t.Helper()
	in := &sdk.ListObjectVersionsInput{Bucket: box, Prefix: &prefix, Delimiter: &delimiter, MaxKeys: &page}
	for {
		out, err := f.ListObjectVersions(f.t.Context(), in)
		if err != nil {
			f.t.Fatal(err)
		}
		star := func(latest *bool) string {
			if *latest {
				return "*"
			}
			return ""
		}
		for _, v := range out.Versions {
			list = append(list, *v.Key+"="+*v.VersionId+star(v.IsLatest))
		}
		for _, m := range out.DeleteMarkers {
			list = append(list, *m.Key+"!="+*m.VersionId+star(m.IsLatest))
		}
		for _, p := range out.CommonPrefixes {
			list = append(list, *p.Prefix)
		}
		if !*out.IsTruncated {
			slices.Sort(list)
			return list
		}
		in.KeyMarker, in.VersionIdMarker = out.NextKeyMarker, out.NextVersionIdMarker
	}
}

func (f *fixture) wantVersions(want ...string) {
	f.t.Helper()
	slices.Sort(want)
	for _, page := range []int32{1000, 1, 2} {
		if got := f.versions("", "", page); !slices.Equal(got, want) {
			f.t.Errorf("in pages of %d: %q\nwant %q", page, got, want)
		}
	}
}

func (f *fixture) wantVersion(key, id, body string) {
	f.t.Helper()
	o, err := f.GetObject(f.t.Context(), &sdk.GetObjectInput{Bucket: box, Key: &key, VersionId: &id})
	if err != nil {
		f.t.Errorf("version %s: %v", id, err)
		return
	}
	defer o.Body.Close()
	if got, err := io.ReadAll(o.Body); err != nil || string(got) != body || aws.ToString(o.VersionId) != id {
		f.t.Errorf("version %s: %q as %v, %v; want %q", id, got, aws.ToString(o.VersionId), err, body)
	}
}

func (f *fixture) drop(key, id string) *sdk.DeleteObjectOutput {
	f.t.Helper()
	in := &sdk.DeleteObjectInput{Bucket: box, Key: &key}
	if id != "" {
		in.VersionId = &id
	}
	out, err := f.DeleteObject(f.t.Context(), in)
	if err != nil {
		f.t.Fatalf("deleting %q of %s: %v", id, key, err)
	}
	return out
}

func TestVersions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx := t.Context()
		large := strings.Repeat("0123456789", 60_000)
		if out := f.put("a/o", "before"); out.VersionId != nil {
			t.Errorf("a version without versioning: %s", *out.VersionId)
		}
		f.versioned(types.BucketVersioningStatusEnabled)
		f.wantVersion("a/o", "null", "before")
		first, second := *f.put("a/o", large).VersionId, *f.put("a/o", "second").VersionId
		f.wantVersions("a/o=null", "a/o="+first, "a/o="+second+"*")
		f.wantVersion("a/o", "null", "before")
		f.wantVersion("a/o", first, large)
		f.wantVersion("a/o", second, "second")

		marker := f.drop("a/o", "")
		if !aws.ToBool(marker.DeleteMarker) || aws.ToString(marker.VersionId) == "" {
			t.Errorf("%+v", marker)
		}
		gone := *marker.VersionId
		f.wantVersions("a/o=null", "a/o="+first, "a/o="+second, "a/o!="+gone+"*")
		_, err := f.GetObject(ctx, &sdk.GetObjectInput{Bucket: box, Key: aws.String("a/o")})
		wantCode(t, "a deleted object", err, "NoSuchKey")
		var answer *smithyhttp.ResponseError
		if !errors.As(err, &answer) || answer.Response.Header.Get("X-Amz-Delete-Marker") != "true" {
			t.Errorf("no delete marker in %v", err)
		}
		_, err = f.GetObject(ctx, &sdk.GetObjectInput{Bucket: box, Key: aws.String("a/o"), VersionId: &gone})
		wantCode(t, "a delete marker", err, "MethodNotAllowed")
		if errors.As(err, &answer) && answer.Response.StatusCode != http.StatusMethodNotAllowed {
			t.Error(answer.Response.StatusCode)
		}
		if page, err := f.node.List(ctx, "box", replication.ListOptions{}); err != nil || len(page.Objects) != 0 {
			t.Errorf("%+v, %v", page, err)
		}

		// The marker goes, and the object is back.
		if out := f.drop("a/o", gone); !aws.ToBool(out.DeleteMarker) {
			t.Errorf("%+v", out)
		}
		if f.get("a/o") != "second" {
			t.Error("it is not back")
		}
		f.wantVersions("a/o=null", "a/o="+first, "a/o="+second+"*")
		// The latest one goes for good, and then one in the middle.
		f.drop("a/o", second)
		if f.get("a/o") != large {
			t.Error("the one before is not back")
		}
		f.wantVersions("a/o=null", "a/o="+first+"*")
		third := *f.put("a/o", "third").VersionId
		f.drop("a/o", first)
		f.wantVersions("a/o=null", "a/o="+third+"*")
		_, err = f.GetObject(ctx, &sdk.GetObjectInput{Bucket: box, Key: aws.String("a/o"), VersionId: &first})
		wantCode(t, "a version that was deleted", err, "NoSuchVersion")

		// A copy of a version brings it back, too.
		out, err := f.CopyObject(ctx, &sdk.CopyObjectInput{Bucket: box, Key: aws.String("copy"), CopySource: aws.String("box/a/o?versionId=null")})
		if err != nil || f.get("copy") != "before" {
			t.Errorf("%+v, %v", out, err)
		}
		f.drop("copy", *out.VersionId)

		// Suspended: what is put has the version null, and replaces only that.
		f.versioned(types.BucketVersioningStatusSuspended)
		if out := f.put("a/o", "new null"); out.VersionId != nil { // S3 does not name it here
			t.Errorf("version %q while versioning is suspended", *out.VersionId)
		}
		f.wantVersions("a/o="+third, "a/o=null*")
		f.wantVersion("a/o", "null", "new null")
		f.put("a/o", "newer null")
		f.wantVersions("a/o="+third, "a/o=null*")
		if out := f.drop("a/o", ""); aws.ToString(out.VersionId) != "null" || !aws.ToBool(out.DeleteMarker) {
			t.Errorf("%+v", out)
		}
		f.wantVersions("a/o="+third, "a/o!=null*")
		f.versioned(types.BucketVersioningStatusEnabled)

		_, err = f.DeleteBucket(ctx, &sdk.DeleteBucketInput{Bucket: box})
		wantCode(t, "a bucket with versions", err, "BucketNotEmpty")
		deleted, err := f.DeleteObjects(ctx, &sdk.DeleteObjectsInput{Bucket: box, Delete: &types.Delete{Objects: []types.ObjectIdentifier{
			{Key: aws.String("a/o"), VersionId: &third}, {Key: aws.String("a/o"), VersionId: aws.String("null")}}}})
		if err != nil || len(deleted.Errors) != 0 || len(deleted.Deleted) != 2 {
			t.Errorf("%+v, %v", deleted, err)
		}
		f.wantVersions()
		if _, err := f.DeleteBucket(ctx, &sdk.DeleteBucketInput{Bucket: box}); err != nil {
			t.Error(err)
		}
	})
}

// TestVersionsInOrder lists versions of many keys in pages, with prefixes and delimiters.
func TestVersionsInOrder(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.versioned(types.BucketVersioningStatusEnabled)
		var want []string
		for i, key := range []string{"a", "a.txt", "a/b", "a/b/c", "a/b.txt", "a/z", "b/x", "c"} {
			var ids []string
			for n := range 1 + i%3 {
				ids = append(ids, *f.put(key, fmt.Sprint(n)).VersionId)
			}
			if i%2 == 1 {
				want = append(want, key+"!="+*f.drop(key, "").VersionId+"*")
			} else {
				ids[len(ids)-1] += "*"
			}
			for _, id := range ids {
				want = append(want, key+"="+id)
			}
		}
		f.wantVersions(want...)
		under := func(prefix string) (list []string) {
			for _, v := range want {
				if strings.HasPrefix(v, prefix) {
					list = append(list, v)
				}
			}
			slices.Sort(list)
			return list
		}
		for _, page := range []int32{1000, 1, 3} {
			if got, want := f.versions("a/b", "", page), under("a/b"); !slices.Equal(got, want) {
				t.Errorf("pages of %d under a/b: %q\nwant %q", page, got, want)
			}
			top := append(under("a="), append(under("a.txt"), append(under("a!"), under("c")...)...)...)
			top = append(top, "a/", "b/")
			slices.Sort(top)
			if got := f.versions("", "/", page); !slices.Equal(got, top) {
				t.Errorf("pages of %d with a delimiter: %q\nwant %q", page, got, top)
			}
		}
	})
}

// Conditions are of what a key leads to: a version behind a delete marker is not deleted on the size of nothing.
func TestVersionIsNotDeletedOnACondition(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.versioned(types.BucketVersioningStatusEnabled)
		id := *f.put("o", "kept").VersionId
		f.drop("o", "")
		_, err := f.DeleteObject(t.Context(), &sdk.DeleteObjectInput{Bucket: box, Key: aws.String("o"), VersionId: &id, IfMatchSize: aws.Int64(99)})
		wantCode(t, "a version on a condition", err, "NotImplemented")
		f.wantVersion("o", id, "kept")
	})
}
