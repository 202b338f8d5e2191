package s3import

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file reads what belongs to a version at the source, besides its content.

// description is all of that.
type description struct {
	contentType string
	meta        map[string]string
	record      s3Record
	encrypted   bool
	lostParts   bool // the source serves parts that the record lacks
	changeable
}

// changeable is the part of a description that changes neither a version's ETag nor its Last-Modified.
type changeable struct {
	tags      *string // encoded as a query; nil if they are skipped or unreadable
	retention *api.Retention
	hold      bool
	lacks     omissions
}

// omissions are the parts of an object that cannot be brought.
type omissions struct{ kinds, reasons []string }

func (o *omissions) add(kind, format string, args ...any) {
	o.kinds, o.reasons = append(o.kinds, kind), append(o.reasons, fmt.Sprintf(format, args...))
}

// attrRecord is where the S3 gateway looks for an object's s3Record.
const attrRecord = "trusted.bucketdb.s3"

// s3Record has what S3 knows of an object, and an inode has no field for.
type s3Record struct {
	Headers  map[string]string `json:"headers,omitempty"`
	ETag     string            `json:"etag,omitempty"`     // Content-Encoding and the rest end with this content
	Checksum string            `json:"checksum,omitempty"` // ALGORITHM:BASE64, and -PARTS if it is composite
	Whole    bool              `json:"whole,omitempty"`
	Parts    string            `json:"parts,omitempty"` // sizes, as in "5242880x99,77"
	Sums     []byte            `json:"sums,omitempty"`  // of the parts
}

// xattrs returns the attributes that store S3's headers, checksums and tags.
func (d *description) xattrs() (list []api.Xattr) {
	if r := d.record; len(r.Headers) > 0 || r.Checksum != "" || r.Parts != "" {
		raw, _ := json.Marshal(r) // all its types can be encoded
		list = append(list, api.Xattr{Name: attrRecord, Value: raw})
	}
	if tags := aws.ToString(d.tags); tags != "" {
		list = append(list, api.Xattr{Name: object.XattrTags, Value: []byte(tags)})
	}
	return list
}

// lockInForce describes the retention or legal hold that protects the version, or returns "".
func (c *changeable) lockInForce() string {
	switch {
	case c.retention != nil && c.retention.Until.After(time.Now()):
		return "retention until " + c.retention.Until.UTC().Format(time.RFC3339)
	case c.hold:
		return "legal hold"
	}
	return ""
}

// describe completes the headers of a response for a version.
func (im *importer) describe(ctx context.Context, v version, got *s3.GetObjectOutput) (d description, err error) {
	d = description{contentType: aws.ToString(got.ContentType), meta: got.Metadata, encrypted: got.ServerSideEncryption != "",
		record: s3Record{Headers: headersOf(got), ETag: v.plainETag()}}
	if got.ContentRange == nil && !v.isDir() { // a range may come with the checksum of a part
		if err := im.from.addChecksums(ctx, v, got, &d); err != nil {
			return d, err
		}
	}
	d.changeable, err = im.readChangeable(ctx, v, got)
	if n := aws.ToInt32(got.MissingMeta); n > 0 {
		d.lacks.add("metadata", "%d metadata entries that the source cannot send as headers", n)
	}
	return d, err
}

func headersOf(got *s3.GetObjectOutput) map[string]string {
	headers := map[string]string{}
	for name, v := range map[string]*string{"Cache-Control": got.CacheControl, "Content-Disposition": got.ContentDisposition, "Content-Encoding": got.ContentEncoding,
		"Content-Language": got.ContentLanguage, "Expires": got.ExpiresString, "X-Amz-Website-Redirect-Location": got.WebsiteRedirectLocation} {
		if aws.ToString(v) != "" {
			headers[name] = *v
		}
	}
	// Other classes say where the source keeps the object, and would have clients wait for a restore.
	if class := string(got.StorageClass); slices.Contains([]string{"REDUCED_REDUNDANCY", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR"}, class) {
		headers["X-Amz-Storage-Class"] = class
	}
	return headers
}

// maxPacked bounds the sizes and the checksums of an object's parts in its record, as the gateway does.
const maxPacked = 4 << 10

// addChecksums adds a version's checksum to its record and, if the source shows them, its parts.
func (s *Source) addChecksums(ctx context.Context, v version, got *s3.GetObjectOutput, d *description) error {
	r, algorithm := &d.record, ""
	if response, ok := awsmiddleware.GetRawResponse(got.ResultMetadata).(*smithyhttp.Response); ok {
		for _, name := range []string{"CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256", "SHA512", "MD5", "XXHASH64", "XXHASH3", "XXHASH128"} {
			if sum := response.Header.Get("X-Amz-Checksum-" + name); sum != "" {
				algorithm, r.Checksum, r.Whole = name, name+":"+sum, !strings.Contains(sum, "-")
			}
		}
	}
	_, suffix, _ := strings.Cut(v.plainETag(), "-")
	count, _ := strconv.Atoi(suffix)
	if count < 1 || count > maxParts {
		return nil
	}
	isFatal := func(err error) bool { return err != nil && (ctx.Err() != nil || errors.Is(err, errSourceDown)) }
	parts, err := s.partsOf(ctx, v)
	if !isFatal(err) && (len(parts) == 0 || sizeOfAll(parts) != v.size) {
		parts, err = s.measureParts(ctx, v, parts, count)
	}
	if isFatal(err) {
		return err
	}
	var sums []byte
	for _, p := range parts {
		sum, _ := base64.StdEncoding.DecodeString(aws.ToString(map[string]*string{"CRC32": p.ChecksumCRC32, "CRC32C": p.ChecksumCRC32C,
			"SHA1": p.ChecksumSHA1, "SHA256": p.ChecksumSHA256}[algorithm]))
		sums = append(sums, sum...)
	}
	if sizes := packSizes(parts); err == nil && sizeOfAll(parts) == v.size && len(sizes) <= maxPacked {
		if r.Parts = sizes; !r.Whole && len(sums) <= maxPacked {
			r.Sums = sums
		}
	}
	d.lostParts = len(parts) > 0 && r.Parts == ""
	return nil
}

// warnOfParts names the parts that the copy of a version lacks.
func (d *description) warnOfParts(v version, out *outcome) {
	if d.lostParts {
		out.warn(v, "its copy cannot be read by part number, because the sizes of its parts are unreadable or too many to store")
	}
}

func sizeOfAll(parts []types.ObjectPart) (total int64) {
	for _, p := range parts {
		total += aws.ToInt64(p.Size)
	}
	return total
}

// measureParts requests the size of each of count parts. MinIO lists the sizes on its disks, which encryption and
// compression change, and Amazon lists only parts with checksums. If the source serves no parts, it returns those listed.
func (s *Source) measureParts(ctx context.Context, v version, listed []types.ObjectPart, count int) ([]types.ObjectPart, error) {
	parts := slices.Clone(listed)
	for i := 0; len(listed) == 0 && i < count; i++ {
		parts = append(parts, types.ObjectPart{PartNumber: new(int32(i + 1))})
	}
	head := func(ctx context.Context, p types.ObjectPart) (*s3.HeadObjectOutput, error) {
		return request(ctx, s, s.client.HeadObject, &s3.HeadObjectInput{Bucket: &s.bucket, Key: &v.key, VersionId: v.requestID(), IfMatch: &v.etag, PartNumber: p.PartNumber})
	}
	first, err := head(ctx, parts[0])
	if err != nil || first.PartsCount == nil {
		return listed, err
	}
	parts[0].Size = first.ContentLength
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(16) // the response with the content is waiting
	for i := 1; i < len(parts); i++ {
		g.Go(func() error {
			h, err := head(ctx, parts[i])
			if err == nil {
				parts[i].Size = h.ContentLength
			}
			return err
		})
	}
	return parts, g.Wait()
}

// maxParts is how many parts an upload can have.
const maxParts = 10_000

func (s *Source) partsOf(ctx context.Context, v version) (parts []types.ObjectPart, err error) {
	in := &s3.GetObjectAttributesInput{Bucket: &s.bucket, Key: &v.key, VersionId: v.requestID(), ObjectAttributes: []types.ObjectAttributes{types.ObjectAttributesObjectParts}}
	for len(parts) < maxParts {
		out, err := request(ctx, s, s.client.GetObjectAttributes, in)
		if err != nil || out.ObjectParts == nil {
			return nil, err
		}
		parts, in.PartNumberMarker = append(parts, out.ObjectParts.Parts...), out.ObjectParts.NextPartNumberMarker
		if !aws.ToBool(out.ObjectParts.IsTruncated) || len(out.ObjectParts.Parts) == 0 {
			break
		}
	}
	return parts, nil
}

func packSizes(parts []types.ObjectPart) string {
	var runs []string
	for len(parts) > 0 {
		size, n := aws.ToInt64(parts[0].Size), 1
		for n < len(parts) && aws.ToInt64(parts[n].Size) == size {
			n++
		}
		run := strconv.FormatInt(size, 10)
		if n > 1 {
			run += "x" + strconv.Itoa(n)
		}
		runs, parts = append(runs, run), parts[n:]
	}
	return strings.Join(runs, ",")
}

// readChangeable reads a version's tags, lock and ACL. got may be empty.
//
// S3 leaves the tag count and the lock headers out of a response to a client that may not read
// them, and some stores never send them. Their absence proves nothing, so the source is queried.
func (im *importer) readChangeable(ctx context.Context, v version, got *s3.GetObjectOutput) (c changeable, err error) {
	if !im.NoTags {
		tags, err := im.from.tags(ctx, v, got)
		if err == nil {
			err = object.CheckTags([]byte(tags.Encode()))
		}
		switch {
		case errors.Is(err, errSourceDown):
			return c, err
		case isGone(err) && got.TagCount == nil:
		case err != nil:
			c.lacks.add("tags", "its tags (skip them with --no-tags): %v", err)
		default:
			c.tags = new(tags.Encode())
		}
	}
	if !im.NoLocks {
		switch err := im.from.readLock(ctx, v, got, im.queryLocks, &c); {
		case errors.Is(err, errSourceDown):
			return c, err
		case err != nil:
			c.lacks.add("lock", "its retention and legal hold, if it has any (skip them with --no-locks): %v", err)
		case c.lockInForce() != "" && !im.History:
			c.lacks.add("lock", "its %s, which only --history copies (skip it with --no-locks)", c.lockInForce())
		case c.lockInForce() != "" && v.isDir():
			c.lacks.add("lock", "its %s, because a directory cannot be locked (skip it with --no-locks)", c.lockInForce())
		}
	}
	if im.queryACLs {
		if err := im.checkACL(ctx, v, &c.lacks); err != nil {
			return c, err
		}
	}
	return c, ctx.Err()
}

func (s *Source) tags(ctx context.Context, v version, got *s3.GetObjectOutput) (url.Values, error) {
	if got.TagCount != nil && *got.TagCount == 0 {
		return nil, nil
	}
	out, err := request(ctx, s, s.client.GetObjectTagging, &s3.GetObjectTaggingInput{Bucket: &s.bucket, Key: &v.key, VersionId: v.requestID()})
	if got.TagCount == nil && isAbsent(err) && !isGone(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	tags := url.Values{}
	for _, t := range out.TagSet {
		tags.Set(aws.ToString(t.Key), aws.ToString(t.Value))
	}
	if announced := int(aws.ToInt32(got.TagCount)); len(tags) < announced {
		return nil, fmt.Errorf("the source announced %d and returned %d", announced, len(tags))
	}
	return tags, nil
}

// isGone reports whether the source no longer has a version that it has listed. That says nothing of its tags.
func isGone(err error) bool { return codeOf(err) == "NoSuchKey" || codeOf(err) == "NoSuchVersion" }

// mayHaveLocks is false if the source says that the bucket has no object lock.
func (s *Source) mayHaveLocks(ctx context.Context) (bool, error) {
	_, err := request(ctx, s, s.client.GetObjectLockConfiguration, &s3.GetObjectLockConfigurationInput{Bucket: &s.bucket})
	if errors.Is(err, errSourceDown) {
		return false, err
	}
	return !isAbsent(err), nil
}

// readLock sets the retention and the legal hold of c. Without query it goes by the headers of got alone.
func (s *Source) readLock(ctx context.Context, v version, got *s3.GetObjectOutput, query bool, c *changeable) error {
	mode, until, hold := string(got.ObjectLockMode), got.ObjectLockRetainUntilDate, got.ObjectLockLegalHoldStatus
	c.hold = hold == types.ObjectLockLegalHoldStatusOn
	if query && until == nil {
		out, err := request(ctx, s, s.client.GetObjectRetention, &s3.GetObjectRetentionInput{Bucket: &s.bucket, Key: &v.key, VersionId: v.requestID()})
		if err != nil && !isAbsent(err) {
			return err
		}
		if err == nil && out.Retention != nil {
			mode, until = string(out.Retention.Mode), out.Retention.RetainUntilDate
		}
	}
	if until != nil && until.Unix() > 0 { // MinIO shows a removed retention with the zero time
		c.retention = &api.Retention{Mode: strings.ToLower(mode), Until: until.UTC()}
	}
	if query && hold == "" {
		out, err := request(ctx, s, s.client.GetObjectLegalHold, &s3.GetObjectLegalHoldInput{Bucket: &s.bucket, Key: &v.key, VersionId: v.requestID()})
		if err != nil && !isAbsent(err) {
			return err
		}
		c.hold = err == nil && out.LegalHold != nil && out.LegalHold.Status == types.ObjectLockLegalHoldStatusOn
	}
	return nil
}
