package s3

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// What Amazon's formal model of S3, which its clients are made of, says of answers.

func (f *fixture) wantHeader(a answered, name, value string) {
	f.t.Helper()
	if got := a.header.Get(name); got != value {
		f.t.Errorf("%s: %q, want %q", name, got, value)
	}
}

func (f *fixture) wantNone(a answered, element string) {
	f.t.Helper()
	if strings.Contains(a.body, "<"+element) {
		f.t.Errorf("there is a %s in %s", element, a.body)
	}
}

// TestMembersOfAnswers: an answer has what the model says, and only then.
func TestMembersOfAnswers(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("a", "1")
		f.put("b/c", "2")
		a := f.want(200, "GET", "/box/a", "")
		f.wantHeader(a, "X-Amz-Storage-Class", "STANDARD")
		f.wantHeader(a, "X-Amz-Id-2", "bucketdb")
		f.wantHeader(f.ask("PUT", "/box/rare", "x", "X-Amz-Storage-Class: STANDARD_IA"), "X-Amz-Storage-Class", "")
		f.wantHeader(f.want(200, "HEAD", "/box/rare", ""), "X-Amz-Storage-Class", "STANDARD_IA")
		f.want(200, "GET", "/box?max-keys=1", "", "<IsTruncated>true<", "<NextMarker>a</NextMarker>")
		f.want(200, "GET", "/box?delimiter=%2F&max-keys=1", "", "<NextMarker>a</NextMarker>")
		page := f.want(200, "GET", "/box?max-keys=1&versions=", "", "<NextKeyMarker>a</NextKeyMarker><NextVersionIdMarker>null</NextVersionIdMarker>")
		f.wantNone(page, "CommonPrefixes")
		f.want(200, "GET", "/box?key-marker=a&max-keys=1&version-id-marker=null&versions=", "", "<Key>b/c</Key>")
		f.wantHeader(f.want(200, "HEAD", "/box", ""), "X-Amz-Access-Point-Alias", "false")
		f.want(416, "GET", "/box/a?partNumber=2", "", "InvalidPartNumber")
		ranged := f.ask("GET", "/box/a", "", "Range: bytes=7-")
		if !strings.Contains(ranged.body, "<RangeRequested>bytes=7-</RangeRequested><ActualObjectSize>1</ActualObjectSize>") {
			t.Error(ranged.body)
		}
		f.want(404, "DELETE", "/box/a?uploadId=x", "", "<UploadId>x</UploadId>")
		f.want(400, "PUT", "/box?versioning=", "<VersioningConfiguration/>", "IllegalVersioningConfigurationException")
		f.want(400, "PUT", "/box/a?tagging=", "<Tagging><TagSet><Tag><Key>aws:x</Key><Value>y</Value></Tag></TagSet></Tagging>", "InvalidTag")
		attributes := f.ask("GET", "/box/a?attributes=", "", "X-Amz-Object-Attributes: ETag")
		f.wantHeader(attributes, "Etag", "")
		if attributes.header.Get("Last-Modified") == "" || attributes.status != 200 {
			t.Errorf("%+v", attributes)
		}
	})
}

// TestVersionsInAnswers: a copy names the version that it took, and a delete marker when it was made.
func TestVersionsInAnswers(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.versioned(types.BucketVersioningStatusEnabled)
		id := *f.put("o", "1").VersionId
		f.wantHeader(f.ask("PUT", "/box/copy", "", "X-Amz-Copy-Source: /box/o"), "X-Amz-Copy-Source-Version-Id", id)
		up, err := f.CreateMultipartUpload(t.Context(), &sdk.CreateMultipartUploadInput{Bucket: box, Key: aws.String("parts")})
		if err != nil {
			t.Fatal(err)
		}
		f.wantHeader(f.ask("PUT", "/box/parts?partNumber=1&uploadId="+*up.UploadId, "", "X-Amz-Copy-Source: /box/o"), "X-Amz-Copy-Source-Version-Id", id)
		before := time.Now().Truncate(time.Second)
		marker := *f.drop("o", "").VersionId
		a := f.want(405, "GET", "/box/o?versionId="+marker, "", "MethodNotAllowed", "<ResourceType>DeleteMarker</ResourceType>")
		if at, err := http.ParseTime(a.header.Get("Last-Modified")); err != nil || at.Before(before) || at.After(time.Now()) {
			t.Errorf("the marker was made at %v, %v; the test began to at %v", at, err, before)
		}
		out, err := f.DeleteObjects(t.Context(), &sdk.DeleteObjectsInput{Bucket: box, Delete: &types.Delete{Objects: []types.ObjectIdentifier{{Key: aws.String("o"), VersionId: &id}, {Key: aws.String("copy")}}}})
		if err != nil || len(out.Deleted) != 2 || aws.ToBool(out.Deleted[0].DeleteMarker) || !aws.ToBool(out.Deleted[1].DeleteMarker) || out.Deleted[1].DeleteMarkerVersionId == nil {
			t.Errorf("%+v, %v", out, err)
		}
	})
}

// TestPartsOfAnObject: their sizes and checksums are told page by page where the client chose the checksum, and that of one part with the part.
func TestPartsOfAnObject(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		key, bodies := aws.String("o"), []string{strings.Repeat("x", minPart), "the end"}
		up, err := f.CreateMultipartUpload(t.Context(), &sdk.CreateMultipartUploadInput{Bucket: box, Key: key, ChecksumAlgorithm: types.ChecksumAlgorithmCrc32})
		if err != nil {
			t.Fatal(err)
		}
		var parts []types.CompletedPart
		for i, body := range bodies {
			n := aws.Int32(int32(i + 1))
			p, err := f.UploadPart(t.Context(), &sdk.UploadPartInput{Bucket: box, Key: key, UploadId: up.UploadId, PartNumber: n, Body: strings.NewReader(body), ChecksumAlgorithm: types.ChecksumAlgorithmCrc32})
			if err != nil {
				t.Fatal(err)
			}
			parts = append(parts, types.CompletedPart{PartNumber: n, ETag: p.ETag, ChecksumCRC32: p.ChecksumCRC32})
		}
		if _, err := f.CompleteMultipartUpload(t.Context(), &sdk.CompleteMultipartUploadInput{Bucket: box, Key: key, UploadId: up.UploadId, MultipartUpload: &types.CompletedMultipartUpload{Parts: parts}}); err != nil {
			t.Fatal(err)
		}
		in := &sdk.GetObjectAttributesInput{Bucket: box, Key: key, ObjectAttributes: []types.ObjectAttributes{types.ObjectAttributesObjectParts}, MaxParts: aws.Int32(1)}
		for i, body := range bodies {
			out, err := f.GetObjectAttributes(t.Context(), in)
			if err != nil {
				t.Fatal(err)
			}
			got := out.ObjectParts
			if aws.ToInt32(got.TotalPartsCount) != 2 || len(got.Parts) != 1 || aws.ToBool(got.IsTruncated) != (i == 0) {
				t.Fatalf("%+v", got)
			}
			if p := got.Parts[0]; *p.PartNumber != int32(i+1) || *p.Size != int64(len(body)) || aws.ToString(p.ChecksumCRC32) != *parts[i].ChecksumCRC32 {
				t.Errorf("part %d: %+v", i+1, p)
			}
			in.PartNumberMarker = got.NextPartNumberMarker
			head, err := f.HeadObject(t.Context(), &sdk.HeadObjectInput{Bucket: box, Key: key, PartNumber: aws.Int32(int32(i + 1)), ChecksumMode: types.ChecksumModeEnabled})
			if err != nil || aws.ToString(head.ChecksumCRC32) != *parts[i].ChecksumCRC32 {
				t.Errorf("part %d: %+v, %v", i+1, head, err)
			}
		}
	})
}

func TestPartsAreListedWithoutTheirStoredChecksums(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		for checksum, listed := range map[string]int{`"SHA256:AAAA-200"`: 200, `"CRC64NVME:AAAA","whole":true`: 0} {
			seal := func(n *object.Inode) {
				setAttr(n, attrRecord, []byte(`{"etag":"e-200","parts":"1x200","checksum":`+checksum+`}`))
			}
			_, err := f.node.Put(t.Context(), "box", "o", strings.NewReader(strings.Repeat("x", 200)), replication.PutOptions{Size: 200, ETag: "e-200", Seal: seal})
			if err != nil {
				t.Fatal(err)
			}
			a := f.ask("GET", "/box/o?attributes", "", "X-Amz-Object-Attributes: ObjectParts")
			if !strings.Contains(a.body, "<PartsCount>200<") || strings.Count(a.body, "<Size>1</Size></Part>") != listed {
				t.Errorf("with the checksum %s: %.400s", checksum, a.body)
			}
		}
	})
}

// TestFeaturesThatAreOff read so, can be switched off once more, and not on.
func TestFeaturesThatAreOff(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("o", "1")
		for _, s := range []struct {
			status             int
			method, what, body string
			want               string
		}{
			{200, "GET", "logging", "", "<BucketLoggingStatus"},
			{200, "PUT", "logging", "<BucketLoggingStatus/>", ""},
			{501, "PUT", "logging", "<BucketLoggingStatus><LoggingEnabled><TargetBucket>box</TargetBucket></LoggingEnabled></BucketLoggingStatus>", "--audit-log"},
			{200, "GET", "requestPayment", "", "<Payer>BucketOwner</Payer>"},
			{200, "PUT", "requestPayment", "<RequestPaymentConfiguration><Payer>BucketOwner</Payer></RequestPaymentConfiguration>", ""},
			{501, "PUT", "requestPayment", "<RequestPaymentConfiguration><Payer>Requester</Payer></RequestPaymentConfiguration>", "NotImplemented"},
			{200, "PUT", "accelerate", "<AccelerateConfiguration><Status>Suspended</Status></AccelerateConfiguration>", ""},
			{501, "PUT", "accelerate", "<AccelerateConfiguration><Status>Enabled</Status></AccelerateConfiguration>", "NotImplemented"},
			{200, "PUT", "notification", "<NotificationConfiguration/>", ""},
			{501, "PUT", "notification", "<NotificationConfiguration><EventBridgeConfiguration/></NotificationConfiguration>", "webhook"},
			{400, "PUT", "notification", "<Other/>", "MalformedXML"},
			{404, "GET", "website", "", "NoSuchWebsiteConfiguration"},
			{204, "DELETE", "website", "", ""},
			{204, "DELETE", "replication", "", ""},
			{200, "GET", "inventory", "", "<IsTruncated>false</IsTruncated>"},
			{404, "GET", "id=x&metrics", "", "NoSuchConfiguration"},
			{404, "DELETE", "analytics=&id=x", "", "NoSuchConfiguration"},
			{200, "GET", "abac", "", "<Status>Disabled</Status>"},
		} {
			target := "/box?" + s.what + "="
			if strings.Contains(s.what, "=&") {
				target = "/box?" + s.what
			}
			f.want(s.status, s.method, target, s.body, s.want)
			f.want(404, s.method, strings.Replace(target, "box", "none", 1), s.body, "NoSuchBucket")
		}
		f.want(403, "POST", "/box/o?restore=", "", "InvalidObjectState")
		f.want(404, "POST", "/box/none?restore=", "", "NoSuchKey")
	})
}

// TestBucketsOfRegions: a bucket is told to be where it was made for, and names are refused that Amazon keeps for itself.
func TestBucketsOfRegions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.want(200, "PUT", "/far", "<CreateBucketConfiguration><LocationConstraint>eu-west-1</LocationConstraint></CreateBucketConfiguration>")
		f.want(200, "GET", "/far?location=", "", ">eu-west-1</LocationConstraint>")
		f.wantHeader(f.want(200, "HEAD", "/far", ""), "X-Amz-Bucket-Region", "eu-west-1")
		f.want(200, "GET", "/box?location=", "", "></LocationConstraint>")
		f.want(200, "GET", "/", "", "<Name>far</Name>", "<BucketRegion>eu-west-1</BucketRegion>")
		f.wantNone(f.want(200, "GET", "/?bucket-region=eu-west-1", "", "<BucketRegion>eu-west-1</BucketRegion>"), "Name>box")
		f.want(400, "PUT", "/else", "<CreateBucketConfiguration><LocationConstraint>a b</LocationConstraint></CreateBucketConfiguration>", "InvalidLocationConstraint")
		for _, name := range []string{"xn--a", "sthree-a", "amzn-s3-demo-a", "a-s3alias", "a--ol-s3", "a.mrap", "a--x-s3", "a--table-s3"} {
			f.want(400, "PUT", "/"+name, "", "InvalidBucketName")
		}
	})
}

// TestExpiryInAnswers: who reads or writes an object, or uploads its parts, is told when a rule ends it, and which.
func TestExpiryInAnswers(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("log/o", "1")
		f.wantHeader(f.want(200, "GET", "/box/log/o", ""), "X-Amz-Expiration", "")
		const rule = "<Filter><Prefix>log/</Prefix></Filter><Status>Enabled</Status><Expiration><Days>3</Days></Expiration><AbortIncompleteMultipartUpload><DaysAfterInitiation>2</DaysAfterInitiation></AbortIncompleteMultipartUpload>"
		put := f.want(200, "PUT", "/box?lifecycle=", lifecycleXML("<ID>old logs</ID>"+rule))
		f.wantHeader(put, "X-Amz-Transition-Default-Minimum-Object-Size", "all_storage_classes_128K")
		// It is early on 1 January 2030, and the days of a rule end at midnight.
		for _, method := range []string{"PUT", "GET", "HEAD"} {
			f.wantHeader(f.want(200, method, "/box/log/o", ""), "X-Amz-Expiration", `expiry-date="Sat, 05 Jan 2030 00:00:00 GMT", rule-id="old+logs"`)
		}
		f.wantHeader(f.want(200, "PUT", "/box/other", ""), "X-Amz-Expiration", "")
		up := f.want(200, "POST", "/box/log/up?uploads=", "")
		f.wantHeader(up, "X-Amz-Abort-Date", "Fri, 04 Jan 2030 00:00:00 GMT")
		f.wantHeader(up, "X-Amz-Abort-Rule-Id", "old logs")
		f.want(200, "PUT", "/box?lifecycle=", lifecycleXML(rule))
		if a := f.want(200, "GET", "/box?lifecycle=", ""); strings.Contains(a.body, "<ID></ID>") || !strings.Contains(a.body, "<ID>") {
			t.Errorf("the rule got no name: %s", a.body)
		}
		f.want(204, "DELETE", "/box?lifecycle=", "")
		f.wantHeader(f.want(200, "GET", "/box/log/o", ""), "X-Amz-Expiration", "")
	})
}

// TestKeysAreNotTold: who may read objects, and not list them, does not learn which there are.
func TestKeysAreNotTold(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("o", "1")
		f.rule(`'Effect':'Allow','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::box/*'`)
		for target, want := range map[string]int{"/box/o": 200, "/box/none": 403} {
			if a := f.unsigned("GET", target, ""); a.status != want {
				t.Errorf("%s: %d, want %d: %s", target, a.status, want, a.body)
			}
		}
		f.rule(`'Effect':'Allow','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::box/*'`, `'Effect':'Allow','Principal':'*','Action':'s3:ListBucket','Resource':'arn:aws:s3:::box'`)
		if a := f.unsigned("GET", "/box/none", ""); a.status != 404 {
			t.Errorf("%d: %s", a.status, a.body)
		}
	})
}
