package s3

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

func TestSnapshotPrefix(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx := newFixture(t), t.Context()
		f.versioned(types.BucketVersioningStatusEnabled)
		for _, key := range []string{"a", "hidden", "pub/b", "listed"} {
			f.put(key, "old")
		}
		f.want(200, "PUT", "/box/a?tagging", "<Tagging><TagSet><Tag><Key>k</Key><Value>then</Value></Tag></TagSet></Tagging>")
		if a := f.ask("PUT", "/box/listed?acl", "", "X-Amz-Acl: public-read"); a.status != 200 {
			t.Fatal(a.body)
		}
		if _, err := f.node.CreateSnapshot(ctx, "box", "s"); err != nil {
			t.Fatal(err)
		}
		f.put("a", "new")
		const old = "/box/.snapshots/s/a"
		if a := f.want(200, "GET", old, "", "old"); a.header.Get(headerVersion) != "" {
			t.Errorf("it names version %s, which cannot be requested", a.header.Get(headerVersion))
		}
		f.want(200, "HEAD", old, "")
		f.want(200, "GET", old+"?tagging", "", "then")
		f.want(404, "GET", "/box/.snapshots/none/a", "", "NoSuchKey")
		f.want(200, "GET", "/box?prefix=.snapshots/&delimiter=/", "", "<Prefix>.snapshots/s/</Prefix>")
		f.want(200, "GET", "/box?list-type=2&prefix=.snapshots/s/p", "", "<Key>.snapshots/s/pub/b</Key>")

		if a := f.ask("PUT", "/box/copy", "", "X-Amz-Copy-Source: "+old); a.status != 200 || f.get("copy") != "old" {
			t.Errorf("CopyObject: %s", a.body)
		}
		up, err := f.CreateMultipartUpload(ctx, &sdk.CreateMultipartUploadInput{Bucket: box, Key: aws.String("parts")})
		if err != nil {
			t.Fatal(err)
		}
		part := "/box/parts?partNumber=1&uploadId=" + *up.UploadId
		if a := f.ask("PUT", part, "", "X-Amz-Copy-Source: "+old); a.status != 200 {
			t.Errorf("UploadPartCopy: %s", a.body)
		}

		for _, c := range [][2]string{{"PUT", old}, {"DELETE", old}, {"DELETE", old + "?tagging"}, {"POST", old + "?uploads"}, {"PUT", "/box/.snapshots"}} {
			f.want(403, c[0], c[1], "", "read-only")
		}
		out, err := f.DeleteObjects(ctx, &sdk.DeleteObjectsInput{Bucket: box,
			Delete: &types.Delete{Objects: []types.ObjectIdentifier{{Key: aws.String(".snapshots/s/a")}, {Key: aws.String("copy")}}}})
		if err != nil || len(out.Errors) != 1 || len(out.Deleted) != 1 {
			t.Errorf("DeleteObjects: %+v, %v", out, err)
		}

		f.want(204, "PUT", "/box?policy", `{"Statement":[
		{"Effect":"Allow","Principal":{"AWS":"guest"},"Action":"s3:GetObject","Resource":"arn:aws:s3:::box/pub/*"},
		{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::box/hidden"}]}`)
		for key, code := range map[string]string{"listed": "", ".snapshots/s/listed": "AccessDenied", ".snapshots/s/pub/b": "", ".snapshots/s/a": "AccessDenied"} {
			got, err := f.client("guest").GetObject(ctx, &sdk.GetObjectInput{Bucket: box, Key: &key})
			if wantCode(t, key, err, code); err == nil {
				got.Body.Close()
			}
		}
		f.want(403, "GET", "/box/.snapshots/s/hidden", "")
		for _, target := range []string{"/box/copy", part} {
			if a := f.ask("PUT", target, "", "X-Amz-Copy-Source: /box/.snapshots/s/hidden"); a.status != 403 {
				t.Errorf("copying a denied key to %s: %d", target, a.status)
			}
		}
	})
}

func TestSnapshotsOfAPublicBucketAreNotPublic(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		for _, key := range []string{"pub/kept", "pub/deleted", "home/guest/a"} {
			f.put(key, "text")
		}
		_, err := f.node.CreateSnapshot(t.Context(), "box", "s")
		f.noError(err)
		f.succeed("DELETE", "/box/pub/deleted", "")
		hidesNames := func() {
			f.wantAnonymous(200, "/box?prefix=pub/")
			f.wantAnonymous(403, "/box?prefix=.snapshots/")
			f.wantAnonymous(403, "/box?list-type=2&prefix=.snapshots/s/pub/")
		}
		f.succeed("PUT", "/box?acl", "", "X-Amz-Acl: public-read")
		hidesNames()
		f.succeed("PUT", "/box?acl", "", "X-Amz-Acl: private")
		f.succeed("PUT", "/box?policy", `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:*",
			"Resource":["arn:aws:s3:::box", "arn:aws:s3:::box/*pub/*", "arn:aws:s3:::box/home/${aws:username}/*"]}]}`)
		hidesNames()
		f.wantAnonymous(403, "/box?versions&prefix=.snapshots/s/")
		f.wantAnonymous(403, "/box?versions&prefix=.snapshots/none/")
		f.wantAnonymous(200, "/box/pub/kept")
		for _, query := range []string{"", "?tagging", "?acl", "?attributes", "?retention"} {
			f.wantAnonymous(403, "/box/.snapshots/s/pub/deleted"+query)
		}
		f.want(200, "GET", "/box/.snapshots/s/pub/deleted", "")
		for key, code := range map[string]string{"pub/deleted": "AccessDenied", "home/guest/a": ""} {
			_, err := f.client("guest").CopyObject(t.Context(),
				&sdk.CopyObjectInput{Bucket: box, Key: new("pub/copy"), CopySource: new("box/.snapshots/s/" + key)})
			wantCode(t, key, err, code)
		}
	})
}

func TestListingAMissingSnapshotFails(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		want := func(status int, prefix string) {
			t.Helper()
			for _, list := range []string{"", "list-type=2&", "versions&", "uploads&"} {
				f.want(status, "GET", "/box?"+list+"prefix="+prefix, "")
			}
		}
		want(404, ".snapshots/nightly/")
		want(200, ".snapshots/")

		f.put(".snapshots/real/a", "text")
		want(200, ".snapshots/nightly/")
		f.succeed("DELETE", "/box/.snapshots/real/a", "")

		_, err := f.node.CreateSnapshot(t.Context(), "box", "empty")
		f.noError(err)
		want(200, ".snapshots/empty/")
		want(404, ".snapshots/nightly/")
	})
}
