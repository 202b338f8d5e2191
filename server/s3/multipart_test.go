package s3

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"hash"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"pgregory.net/rapid"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestJoinedChecksums: the checksum of a whole, from those of its parts.
func TestJoinedChecksums(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		for _, algorithm := range []string{"CRC32", "CRC32C", "CRC64NVME"} {
			all, j := newSum(algorithm), newJoined(algorithm, true)
			for range rapid.IntRange(1, 5).Draw(t, "parts") {
				part := rapid.SliceOfN(rapid.Byte(), 0, 3000).Draw(t, "part")
				all.Write(part)
				one := newSum(algorithm)
				one.Write(part)
				j.add(kept(algorithm, one), int64(len(part)))
			}
			if got, want := j.value(), kept(algorithm, all); got != want {
				t.Fatalf("%s, want %s", got, want)
			}
		}
	})
}

func kept(algorithm string, h hash.Hash) string {
	return algorithm + ":" + base64.StdEncoding.EncodeToString(h.Sum(nil))
}

func TestSizesOfParts(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		sizes := rapid.SliceOfN(rapid.Int64Range(0, 3), 1, 20).Draw(t, "sizes")
		r := record{Parts: packSizes(sizes)}
		at := int64(0)
		for i, s := range sizes {
			offset, length, count, ok := r.part(i + 1)
			if !ok || offset != at || length != s || count != len(sizes) {
				t.Fatalf("part %d of %q: %d %d %d %v", i+1, r.Parts, offset, length, count, ok)
			}
			at += s
		}
		if _, _, _, ok := r.part(len(sizes) + 1); ok {
			t.Fatal("a part too many")
		}
	})
	if _, _, _, ok := (record{}).part(1); ok {
		t.Error("an object without parts has one")
	}
}

func TestMultipart(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx, key := t.Context(), aws.String("big")
		bodies := map[int32][]byte{1: testrand.Bytes(1, minPart), 2: testrand.Bytes(2, minPart+7), 9: []byte("the end")}
		for _, c := range []struct {
			algorithm types.ChecksumAlgorithm
			kind      types.ChecksumType
		}{{"", ""}, {types.ChecksumAlgorithmCrc32c, types.ChecksumTypeFullObject}, {types.ChecksumAlgorithmSha256, types.ChecksumTypeComposite}} {
			up, err := f.CreateMultipartUpload(ctx, &sdk.CreateMultipartUploadInput{Bucket: box, Key: key, ChecksumAlgorithm: c.algorithm, ChecksumType: c.kind, ContentType: aws.String("x/y")})
			if err != nil {
				t.Fatal(err)
			}
			var done []types.CompletedPart
			for _, n := range []int32{9, 2, 1} { // in any order
				p, err := f.UploadPart(ctx, &sdk.UploadPartInput{Bucket: box, Key: key, UploadId: up.UploadId, PartNumber: &n, Body: bytes.NewReader(bodies[n]), ChecksumAlgorithm: c.algorithm})
				if err != nil {
					t.Fatal(err)
				}
				done = append(done, types.CompletedPart{PartNumber: &n, ETag: p.ETag, ChecksumCRC32C: p.ChecksumCRC32C, ChecksumSHA256: p.ChecksumSHA256})
			}
			list, err := f.ListParts(ctx, &sdk.ListPartsInput{Bucket: box, Key: key, UploadId: up.UploadId, MaxParts: aws.Int32(2)})
			if err != nil || len(list.Parts) != 2 || !*list.IsTruncated || *list.Parts[1].Size != minPart+7 {
				t.Errorf("%+v, %v", list, err)
			}
			uploads, err := f.ListMultipartUploads(ctx, &sdk.ListMultipartUploadsInput{Bucket: box})
			if err != nil || len(uploads.Uploads) != 1 || *uploads.Uploads[0].UploadId != *up.UploadId {
				t.Errorf("%+v, %v", uploads, err)
			}
			in := &sdk.CompleteMultipartUploadInput{Bucket: box, Key: key, UploadId: up.UploadId, MultipartUpload: &types.CompletedMultipartUpload{Parts: done}}
			_, err = f.CompleteMultipartUpload(ctx, in)
			wantCode(t, "parts out of order", err, "InvalidPartOrder")
			slices.Reverse(done)
			in.MpuObjectSize = aws.Int64(int64(len(bodies[1]) + len(bodies[2]) + len(bodies[9])))
			first, err := f.CompleteMultipartUpload(ctx, in)
			if err != nil {
				t.Fatal(err)
			}
			again, err := f.CompleteMultipartUpload(ctx, in) // its answer was lost
			if err != nil || *again.ETag != *first.ETag || !strings.HasSuffix(*first.ETag, `-3"`) {
				t.Errorf("%+v, %v", again, err)
			}
			wrongSize := *in
			wrongSize.MpuObjectSize = aws.Int64(1)
			_, err = f.CompleteMultipartUpload(ctx, &wrongSize)
			wantCode(t, "a second completion with another size", err, "InvalidRequest")
			other := slices.Clone(done)
			other[2].ETag = other[0].ETag
			for name, parts := range map[string][]types.CompletedPart{"fewer parts": done[:2], "another last part": other} {
				in.MultipartUpload.Parts = parts
				_, err = f.CompleteMultipartUpload(ctx, in)
				wantCode(t, "a second completion with "+name, err, "NoSuchUpload")
			}
			whole := slices.Concat(bodies[1], bodies[2], bodies[9])
			if f.get("big") != string(whole) {
				t.Error("another body")
			}
			head, err := f.HeadObject(ctx, &sdk.HeadObjectInput{Bucket: box, Key: key, PartNumber: aws.Int32(2)})
			if err != nil || *head.PartsCount != 3 || *head.ContentLength != minPart+7 || *head.ContentType != "x/y" {
				t.Errorf("%+v, %v", head, err)
			}
			head, err = f.HeadObject(ctx, &sdk.HeadObjectInput{Bucket: box, Key: key, ChecksumMode: types.ChecksumModeEnabled})
			if err != nil {
				t.Fatal(err)
			}
			if c.kind != types.ChecksumTypeComposite {
				name, got := "CRC64NVME", head.ChecksumCRC64NVME
				if c.algorithm != "" {
					name, got = "CRC32C", head.ChecksumCRC32C
				}
				sum := newSum(name)
				sum.Write(whole)
				if name+":"+aws.ToString(got) != kept(name, sum) {
					t.Errorf("%s: %s", name, aws.ToString(got))
				}
			} else if !strings.HasSuffix(aws.ToString(head.ChecksumSHA256), "-3") {
				t.Errorf("%+v", head)
			}
		}
	})
}

func TestPartCopiesAndRefusals(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx, key := t.Context(), aws.String("big")
		f.put("source", "0123456789")
		up, err := f.CreateMultipartUpload(ctx, &sdk.CreateMultipartUploadInput{Bucket: box, Key: key})
		if err != nil {
			t.Fatal(err)
		}
		copyPart := func(n int32, ranged string) (*sdk.UploadPartCopyOutput, error) {
			in := &sdk.UploadPartCopyInput{Bucket: box, Key: key, UploadId: up.UploadId, PartNumber: &n, CopySource: aws.String("box/source")}
			if ranged != "" {
				in.CopySourceRange = &ranged
			}
			return f.UploadPartCopy(ctx, in)
		}
		for _, bad := range []string{"bytes=5-", "bytes=5-4", "5-6", "bytes=5-10"} {
			_, err := copyPart(1, bad)
			wantCode(t, bad, err, "InvalidArgument")
		}
		one, err := copyPart(1, "bytes=3-5")
		if err != nil {
			t.Fatal(err)
		}
		two, err := copyPart(2, "")
		if err != nil {
			t.Fatal(err)
		}
		complete := func(parts ...types.CompletedPart) error {
			_, err := f.CompleteMultipartUpload(ctx, &sdk.CompleteMultipartUploadInput{Bucket: box, Key: key, UploadId: up.UploadId, MultipartUpload: &types.CompletedMultipartUpload{Parts: parts}})
			return err
		}
		p1 := types.CompletedPart{PartNumber: aws.Int32(1), ETag: one.CopyPartResult.ETag}
		wantCode(t, "a small part before the last", complete(p1, types.CompletedPart{PartNumber: aws.Int32(2), ETag: two.CopyPartResult.ETag}), "EntityTooSmall")
		wantCode(t, "a part that is not there", complete(types.CompletedPart{PartNumber: aws.Int32(3), ETag: two.CopyPartResult.ETag}), "InvalidPart")
		wantCode(t, "another tag", complete(types.CompletedPart{PartNumber: aws.Int32(1), ETag: two.CopyPartResult.ETag}), "InvalidPart")
		wantCode(t, "no parts", complete(), "MalformedXML")
		wantCode(t, "one part", complete(p1), "")
		if got := f.get("big"); got != "345" {
			t.Errorf("%q", got)
		}
		_, err = f.AbortMultipartUpload(ctx, &sdk.AbortMultipartUploadInput{Bucket: box, Key: key, UploadId: up.UploadId})
		wantCode(t, "an upload that is over", err, "NoSuchUpload")
		f.want(404, "PUT", fmt.Sprintf("/none/big?uploadId=%s&partNumber=1", *up.UploadId), "x", "NoSuchBucket")
	})
}

// begun is an upload of one part.
func (f *fixture) begun(key, body string, algorithm types.ChecksumAlgorithm) *sdk.CompleteMultipartUploadInput {
	f.t.Helper()
	up, err := f.CreateMultipartUpload(f.t.Context(), &sdk.CreateMultipartUploadInput{Bucket: box, Key: &key, ChecksumAlgorithm: algorithm})
	if err != nil {
		f.t.Fatal(err)
	}
	one := aws.Int32(1)
	p, err := f.UploadPart(f.t.Context(), &sdk.UploadPartInput{Bucket: box, Key: &key, UploadId: up.UploadId, PartNumber: one, Body: strings.NewReader(body), ChecksumAlgorithm: algorithm})
	if err != nil {
		f.t.Fatal(err)
	}
	return &sdk.CompleteMultipartUploadInput{Bucket: box, Key: &key, UploadId: up.UploadId,
		MultipartUpload: &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: one, ETag: p.ETag, ChecksumCRC32C: p.ChecksumCRC32C}}}}
}

// TestChecksumOfTheWhole: the checksum that a completion has in its headers is the object's, not that of its document.
func TestChecksumOfTheWhole(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		in := f.begun("o", "hello", "")
		sum := func(algorithm, text string) *string {
			h := newSum(algorithm)
			h.Write([]byte(text))
			return aws.String(strings.TrimPrefix(kept(algorithm, h), algorithm+":"))
		}
		in.ChecksumCRC64NVME = sum("CRC64NVME", "hullo")
		_, err := f.CompleteMultipartUpload(t.Context(), in)
		wantCode(t, "another checksum", err, "BadDigest")
		in.ChecksumCRC64NVME, in.ChecksumCRC32 = nil, sum("CRC32", "hello")
		_, err = f.CompleteMultipartUpload(t.Context(), in)
		wantCode(t, "one of another kind than the upload's", err, "InvalidRequest")
		in.ChecksumCRC64NVME, in.ChecksumCRC32 = sum("CRC64NVME", "hello"), nil
		_, err = f.CompleteMultipartUpload(t.Context(), in)
		wantCode(t, "the object's", err, "")

		in = f.begun("o", "hello", types.ChecksumAlgorithmCrc32c) // composite
		raw, err := base64.StdEncoding.DecodeString(*sum("CRC32C", "hello"))
		if err != nil {
			t.Fatal(err)
		}
		in.ChecksumCRC32C = aws.String(*sum("CRC32C", string(raw)) + "-2")
		_, err = f.CompleteMultipartUpload(t.Context(), in)
		wantCode(t, "another number of parts", err, "BadDigest")
		in.ChecksumCRC32C = sum("CRC32C", string(raw)) // as MinIO's clients send it
		_, err = f.CompleteMultipartUpload(t.Context(), in)
		wantCode(t, "without the number of parts", err, "")
	})
}

// TestCompletedAndLeft: the object was made, and the node died before it ended the upload.
func TestCompletedAndLeft(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		in := f.begun("o", "hello", "")
		in.IfNoneMatch = aws.String("*")
		const etag = "62109206880d38a4010a98e11243924a-1" // the MD5 of the MD5 of "hello"
		_, err := f.node.Put(t.Context(), "box", "o", strings.NewReader("hello"), replication.PutOptions{Size: 5, Seal: func(n *object.Inode) {
			n.ETagValue = etag
			record{ETag: etag, Upload: *in.UploadId}.put(n)
		}})
		if err != nil {
			t.Fatal(err)
		}
		out, err := f.CompleteMultipartUpload(t.Context(), in)
		if err != nil || *out.ETag != quote(etag) {
			t.Errorf("%+v, %v", out, err)
		}
		uploads, err := f.ListMultipartUploads(t.Context(), &sdk.ListMultipartUploadsInput{Bucket: box})
		if err != nil || len(uploads.Uploads) != 0 {
			t.Errorf("what is left: %+v, %v", uploads, err)
		}
	})
}

func TestPagesOfUploads(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		for _, key := range []string{"a", "b/1", "b/2", "c", "c", "d/1"} {
			if _, err := f.CreateMultipartUpload(t.Context(), &sdk.CreateMultipartUploadInput{Bucket: box, Key: &key}); err != nil {
				t.Fatal(err)
			}
		}
		var got []string
		in := &sdk.ListMultipartUploadsInput{Bucket: box, Delimiter: aws.String("/"), MaxUploads: aws.Int32(1)}
		for more := true; more && len(got) < 9; {
			page, err := f.ListMultipartUploads(t.Context(), in)
			if err != nil {
				t.Fatal(err)
			}
			for _, u := range page.Uploads {
				got = append(got, *u.Key)
			}
			for _, p := range page.CommonPrefixes {
				got = append(got, *p.Prefix)
			}
			more, in.KeyMarker, in.UploadIdMarker = *page.IsTruncated, page.NextKeyMarker, page.NextUploadIdMarker
		}
		if want := []string{"a", "b/", "c", "c", "d/"}; !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	})
}
