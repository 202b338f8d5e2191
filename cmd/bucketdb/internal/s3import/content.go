package s3import

import (
	"context"
	"crypto/md5" // it is S3's ETag
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// This file reads the content of a version at the source, and verifies it.

var (
	errCustomerKey = errors.New("it is encrypted with a customer's key (SSE-C): copy it with a client that has the key")
	errChanged     = errors.New("it changed at the source after it was listed")
)

// get fetches n bytes of the version that was listed.
func (s *Source) get(ctx context.Context, v version, at, n int64) (*s3.GetObjectOutput, error) {
	in := &s3.GetObjectInput{Bucket: &s.bucket, Key: &v.key, VersionId: v.requestID(), ChecksumMode: types.ChecksumModeEnabled}
	if v.etag != "" {
		in.IfMatch = &v.etag
	}
	if n < v.size {
		in.Range = new(fmt.Sprintf("bytes=%d-%d", at, at+n-1))
	}
	got, err := request(ctx, s, s.client.GetObject, in)
	switch {
	case needsCustomerKey(err):
		return nil, errCustomerKey
	case err != nil:
		return nil, err
	case got.ContentLength != nil && *got.ContentLength >= 0 && *got.ContentLength != n:
		err = fmt.Errorf("the source sent %d bytes, but its listing says %d", *got.ContentLength, n)
	case got.ETag != nil && v.etag != "" && strings.Trim(strings.TrimPrefix(*got.ETag, "W/"), `"`) != v.plainETag():
		err = errChanged
	default:
		return got, nil
	}
	got.Body.Close()
	return nil, err
}

// needsCustomerKey reports whether err is the refusal to read an SSE-C object. S3 has no code for that.
func needsCustomerKey(err error) bool {
	if statusOf(err) != http.StatusBadRequest {
		return false
	}
	text := strings.ReplaceAll(strings.ToLower(err.Error()), "-", " ")
	return strings.Contains(text, "server side encryption") || strings.Contains(text, "sse c")
}

// head returns what get would, without the content.
func (s *Source) head(ctx context.Context, v version) (*s3.GetObjectOutput, error) {
	h, err := request(ctx, s, s.client.HeadObject,
		&s3.HeadObjectInput{Bucket: &s.bucket, Key: &v.key, VersionId: v.requestID(), ChecksumMode: types.ChecksumModeEnabled})
	if status := statusOf(err); status == http.StatusBadRequest || status == http.StatusPreconditionFailed { // only a GET says why
		got, err := s.get(ctx, v, 0, min(v.size, 1))
		if err != nil {
			return nil, err
		}
		return got, got.Body.Close()
	}
	if err != nil {
		return nil, err
	}
	return &s3.GetObjectOutput{
		ContentType: h.ContentType, Metadata: h.Metadata, MissingMeta: h.MissingMeta, TagCount: h.TagCount,
		CacheControl: h.CacheControl, ContentDisposition: h.ContentDisposition, ContentEncoding: h.ContentEncoding,
		ContentLanguage: h.ContentLanguage, ExpiresString: h.ExpiresString, WebsiteRedirectLocation: h.WebsiteRedirectLocation,
		ObjectLockMode: h.ObjectLockMode, ObjectLockRetainUntilDate: h.ObjectLockRetainUntilDate, ObjectLockLegalHoldStatus: h.ObjectLockLegalHoldStatus,
		ServerSideEncryption: h.ServerSideEncryption, StorageClass: h.StorageClass, ChecksumType: h.ChecksumType, ResultMetadata: h.ResultMetadata,
	}, nil
}

// verified returns the content of a response that has a whole version, or its first part.
func (im *importer) verified(v version, got *s3.GetObjectOutput) *verifiedBody {
	im.progress.Expect(v.size)
	body := &verifiedBody{r: io.TeeReader(got.Body, im.progress), left: v.size}
	if !im.NoMD5 && isMD5(v.plainETag(), got) {
		body.want, body.sum = v.plainETag(), md5.New()
	}
	return body
}

// isMD5 reports whether an ETag has to be the MD5 of the content, as far as the source lets on.
func isMD5(etag string, got *s3.GetObjectOutput) bool {
	sum, err := hex.DecodeString(etag)
	checked, _ := s3.GetChecksumValidationMetadata(got.ResultMetadata)
	return err == nil && len(sum) == md5.Size &&
		(got.ServerSideEncryption == "" || got.ServerSideEncryption == types.ServerSideEncryptionAes256) &&
		got.SSECustomerAlgorithm == nil && got.StorageClass != types.StorageClassExpressOnezone &&
		len(checked.AlgorithmsUsed) == 0 // the SDK verifies a checksum that does not need guessing
}

// verifiedBody has a known length, and ends only if its MD5, where that is known, is right.
type verifiedBody struct {
	r    io.Reader
	left int64
	want string
	sum  hash.Hash
}

func (w *verifiedBody) Read(b []byte) (int, error) {
	if w.left == 0 {
		return 0, io.EOF
	}
	n, err := w.r.Read(b[:min(int64(len(b)), w.left)])
	w.left -= int64(n)
	if w.sum != nil {
		w.sum.Write(b[:n])
	}
	if w.left == 0 && err == nil { // the SDK compares checksums at the end of the body
		if _, err = io.ReadFull(w.r, make([]byte, 1)); err == nil {
			return 0, errors.New("the source sent more bytes than its listing says")
		}
	}
	switch {
	case err != nil && (err != io.EOF || w.left > 0):
		return 0, fmt.Errorf("the source's response was cut off: %w", err)
	case w.left == 0 && w.want != "" && !strings.EqualFold(hex.EncodeToString(w.sum.Sum(nil)), w.want):
		return 0, fmt.Errorf("the MD5 of the received data differs from the source's ETag %s; if its ETags are not MD5 sums, use --no-md5", w.want)
	}
	return n, nil
}
