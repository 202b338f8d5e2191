package s3

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

func text(r io.ReadCloser) string {
	defer r.Close()
	b, err := io.ReadAll(r)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

func TestServerSideEncryption(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx := t.Context()
		const aes = types.ServerSideEncryptionAes256
		body := strings.Repeat("0123456789abcdef", 40_000) + "x"
		put, err := f.PutObject(ctx, &sdk.PutObjectInput{Bucket: box, Key: aws.String("o"), Body: strings.NewReader(body), ServerSideEncryption: aes})
		sum := md5.Sum([]byte(body))
		if err != nil || put.ServerSideEncryption != aes || *put.ETag != `"`+hex.EncodeToString(sum[:])+`"` {
			t.Fatalf("%+v, %v", put, err)
		}
		got, err := f.GetObject(ctx, &sdk.GetObjectInput{Bucket: box, Key: aws.String("o"), Range: aws.String("bytes=262143-300001")})
		if err != nil || got.ServerSideEncryption != aes || text(got.Body) != body[262143:300002] {
			t.Fatalf("a range: %+v, %v", got, err)
		}
		f.put("plain", body)
		if head, err := f.HeadObject(ctx, &sdk.HeadObjectInput{Bucket: box, Key: aws.String("plain")}); err != nil || head.ServerSideEncryption != "" {
			t.Errorf("an object that is not encrypted: %+v, %v", head, err)
		}
		copied, err := f.CopyObject(ctx, &sdk.CopyObjectInput{Bucket: box, Key: aws.String("plain"), CopySource: aws.String("box/plain"), ServerSideEncryption: aes})
		if err != nil || copied.ServerSideEncryption != aes || f.get("plain") != body {
			t.Errorf("a copy over itself: %+v, %v", copied, err)
		}

		// A bucket's default.
		_, err = f.GetBucketEncryption(ctx, &sdk.GetBucketEncryptionInput{Bucket: box})
		wantCode(t, "a bucket without", err, "ServerSideEncryptionConfigurationNotFoundError")
		rules := func(a types.ServerSideEncryption) *types.ServerSideEncryptionConfiguration {
			return &types.ServerSideEncryptionConfiguration{Rules: []types.ServerSideEncryptionRule{{ApplyServerSideEncryptionByDefault: &types.ServerSideEncryptionByDefault{SSEAlgorithm: a}}}}
		}
		_, err = f.PutBucketEncryption(ctx, &sdk.PutBucketEncryptionInput{Bucket: box, ServerSideEncryptionConfiguration: rules(types.ServerSideEncryptionAwsKms)})
		wantCode(t, "keys of a service", err, "NotImplemented")
		f.want(400, "PUT", "/box?encryption", "<ServerSideEncryptionConfiguration></ServerSideEncryptionConfiguration>", "MalformedXML")
		if _, err := f.PutBucketEncryption(ctx, &sdk.PutBucketEncryptionInput{Bucket: box, ServerSideEncryptionConfiguration: rules(aes)}); err != nil {
			t.Fatal(err)
		}
		conf, err := f.GetBucketEncryption(ctx, &sdk.GetBucketEncryptionInput{Bucket: box})
		if err != nil || len(conf.ServerSideEncryptionConfiguration.Rules) != 1 || conf.ServerSideEncryptionConfiguration.Rules[0].ApplyServerSideEncryptionByDefault.SSEAlgorithm != aes {
			t.Errorf("%+v, %v", conf, err)
		}
		if out := f.put("default", "hello"); out.ServerSideEncryption != aes || f.get("default") != "hello" {
			t.Errorf("%+v", out)
		}
		up, err := f.CreateMultipartUpload(ctx, &sdk.CreateMultipartUploadInput{Bucket: box, Key: aws.String("parts")})
		if err != nil || up.ServerSideEncryption != aes {
			t.Fatalf("%+v, %v", up, err)
		}
		part, err := f.UploadPart(ctx, &sdk.UploadPartInput{Bucket: box, Key: up.Key, UploadId: up.UploadId, PartNumber: aws.Int32(1), Body: strings.NewReader(body)})
		if err != nil || part.ServerSideEncryption != aes {
			t.Fatalf("%+v, %v", part, err)
		}
		done, err := f.CompleteMultipartUpload(ctx, &sdk.CompleteMultipartUploadInput{Bucket: box, Key: up.Key, UploadId: up.UploadId,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: aws.Int32(1), ETag: part.ETag}}}})
		if err != nil || done.ServerSideEncryption != aes || f.get("parts") != body {
			t.Errorf("%+v, %v", done, err)
		}
		if _, err := f.DeleteBucketEncryption(ctx, &sdk.DeleteBucketEncryptionInput{Bucket: box}); err != nil {
			t.Fatal(err)
		}
		if out := f.put("after", "hello"); out.ServerSideEncryption != "" || f.get("default") != "hello" {
			t.Errorf("%+v", out)
		}
	})
}

// given are the three values that go with a client's own key.
func given(c byte) (algorithm, key, sum *string) {
	raw := bytes.Repeat([]byte{c}, sse.KeySize)
	md := md5.Sum(raw)
	return aws.String("AES256"), aws.String(base64.StdEncoding.EncodeToString(raw)), aws.String(base64.StdEncoding.EncodeToString(md[:]))
}

func TestCustomerKeys(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		ctx := t.Context()
		body := strings.Repeat("0123456789abcdef", 40_000) + "x"
		aes, key, sum := given('k')
		_, other, otherSum := given('o')
		put, err := f.PutObject(ctx, &sdk.PutObjectInput{Bucket: box, Key: aws.String("o"), Body: strings.NewReader(body), SSECustomerAlgorithm: aes, SSECustomerKey: key, SSECustomerKeyMD5: sum})
		md := md5.Sum([]byte(body))
		if err != nil || *put.SSECustomerAlgorithm != "AES256" || *put.SSECustomerKeyMD5 != *sum || strings.Contains(*put.ETag, hex.EncodeToString(md[:])) {
			t.Fatalf("%+v, %v", put, err)
		}
		if n, err := f.node.Stat(ctx, "box", "o"); err != nil || recordOf(n.Inode).Checksum != "" || n.Inode.SHA256 != nil {
			t.Errorf("a sum of what it says is kept: %+v, %v", recordOf(n.Inode), err)
		}
		get := &sdk.GetObjectInput{Bucket: box, Key: aws.String("o"), Range: aws.String("bytes=5-")}
		_, err = f.GetObject(ctx, get)
		wantCode(t, "without the key", err, "InvalidRequest")
		get.SSECustomerAlgorithm, get.SSECustomerKey, get.SSECustomerKeyMD5 = aes, other, otherSum
		_, err = f.GetObject(ctx, get)
		wantCode(t, "with another key", err, "AccessDenied")
		get.SSECustomerKeyMD5 = sum
		_, err = f.GetObject(ctx, get)
		wantCode(t, "with another sum", err, "InvalidArgument")
		get.SSECustomerKey = key
		got, err := f.GetObject(ctx, get)
		if err != nil || text(got.Body) != body[5:] || *got.SSECustomerKeyMD5 != *sum || *got.ETag != *put.ETag {
			t.Fatalf("%+v, %v", got, err)
		}
		if a := f.ask("HEAD", "/box/o", ""); a.status != 400 {
			t.Errorf("HEAD without the key: %d", a.status)
		}
		head, err := f.HeadObject(ctx, &sdk.HeadObjectInput{Bucket: box, Key: aws.String("o"), SSECustomerAlgorithm: aes, SSECustomerKey: key, SSECustomerKeyMD5: sum})
		if err != nil || *head.ContentLength != int64(len(body)) || *head.SSECustomerAlgorithm != "AES256" {
			t.Errorf("%+v, %v", head, err)
		}
		f.put("plain", "hello")
		get.Key, get.Range = aws.String("plain"), nil
		_, err = f.GetObject(ctx, get)
		wantCode(t, "a key for what has none", err, "InvalidRequest")

		// Copies: from a key to another, and to none.
		again := &sdk.CopyObjectInput{Bucket: box, Key: aws.String("again"), CopySource: aws.String("box/o"), SSECustomerAlgorithm: aes, SSECustomerKey: other, SSECustomerKeyMD5: otherSum}
		_, err = f.CopyObject(ctx, again)
		wantCode(t, "a copy without the source's key", err, "InvalidRequest")
		again.CopySourceSSECustomerAlgorithm, again.CopySourceSSECustomerKey, again.CopySourceSSECustomerKeyMD5 = aes, key, sum
		if out, err := f.CopyObject(ctx, again); err != nil || *out.SSECustomerKeyMD5 != *otherSum {
			t.Fatalf("%+v, %v", out, err)
		}
		open := &sdk.CopyObjectInput{Bucket: box, Key: aws.String("open"), CopySource: aws.String("box/again"),
			CopySourceSSECustomerAlgorithm: aes, CopySourceSSECustomerKey: other, CopySourceSSECustomerKeyMD5: otherSum}
		if _, err := f.CopyObject(ctx, open); err != nil || f.get("open") != body {
			t.Error("a copy without a key", err)
		}

		// Parts, one of them from another object.
		up, err := f.CreateMultipartUpload(ctx, &sdk.CreateMultipartUploadInput{Bucket: box, Key: aws.String("parts"), SSECustomerAlgorithm: aes, SSECustomerKey: key, SSECustomerKeyMD5: sum})
		if err != nil || *up.SSECustomerKeyMD5 != *sum {
			t.Fatalf("%+v, %v", up, err)
		}
		part := &sdk.UploadPartInput{Bucket: box, Key: up.Key, UploadId: up.UploadId, PartNumber: aws.Int32(1), Body: strings.NewReader("x")}
		_, err = f.UploadPart(ctx, part)
		wantCode(t, "a part without the key", err, "InvalidRequest")
		part.SSECustomerAlgorithm, part.SSECustomerKey, part.SSECustomerKeyMD5 = aes, other, otherSum
		_, err = f.UploadPart(ctx, part)
		wantCode(t, "a part with another key", err, "InvalidRequest")
		long := strings.Repeat(body, 9)
		part.SSECustomerKey, part.SSECustomerKeyMD5, part.Body = key, sum, strings.NewReader(long)
		one, err := f.UploadPart(ctx, part)
		if err != nil {
			t.Fatal(err)
		}
		two, err := f.UploadPartCopy(ctx, &sdk.UploadPartCopyInput{Bucket: box, Key: up.Key, UploadId: up.UploadId, PartNumber: aws.Int32(2), CopySource: aws.String("box/again"),
			SSECustomerAlgorithm: aes, SSECustomerKey: key, SSECustomerKeyMD5: sum, CopySourceSSECustomerAlgorithm: aes, CopySourceSSECustomerKey: other, CopySourceSSECustomerKeyMD5: otherSum})
		if err != nil {
			t.Fatal(err)
		}
		if _, err = f.CompleteMultipartUpload(ctx, &sdk.CompleteMultipartUploadInput{Bucket: box, Key: up.Key, UploadId: up.UploadId, MultipartUpload: &types.CompletedMultipartUpload{
			Parts: []types.CompletedPart{{PartNumber: aws.Int32(1), ETag: one.ETag}, {PartNumber: aws.Int32(2), ETag: two.CopyPartResult.ETag}}}}); err != nil {
			t.Fatal(err)
		}
		get.Key = up.Key
		if got, err := f.GetObject(ctx, get); err != nil || text(got.Body) != long+body {
			t.Errorf("an object of parts: %v", err)
		}

		for what, c := range map[string]struct{ code, algorithm, key, sum string }{
			"another algorithm": {"InvalidEncryptionAlgorithmError", "DES", *key, *sum}, "no key": {"InvalidArgument", "AES256", "", *sum},
			"a short key": {"InvalidArgument", "AES256", "eA==", *sum}, "no sum": {"InvalidArgument", "AES256", *key, ""}, "no algorithm": {"InvalidArgument", "", *key, *sum},
		} {
			const h = "x-amz-server-side-encryption-customer-"
			a := f.ask("PUT", "/box/bad", "x", h+"algorithm: "+c.algorithm, h+"key: "+c.key, h+"key-md5: "+c.sum)
			if a.status != http.StatusBadRequest || !strings.Contains(a.body, "<Code>"+c.code+"</Code>") || strings.Contains(a.body, *key) {
				t.Errorf("%s: %d %s", what, a.status, a.body)
			}
		}
	})
}
