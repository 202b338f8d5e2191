package search

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// s3Store is the bucket through Amazon's client. That does not retry, because S3 has no idempotency
// tokens. Like a load balancer, it prefers the nodes that are well.
type s3Store struct {
	sdk  *s3.Client
	site *site

	mu  sync.Mutex // guards rng
	rng *rand.Rand
}

func (s *site) newS3(host *sim.Host, user api.Credentials, rng *rand.Rand) *s3Store {
	return &s3Store{site: s, rng: rng, sdk: s3.New(s3.Options{
		UsePathStyle: true, Region: "us-east-1", Retryer: aws.NopRetryer{}, DisableLogOutputChecksumValidationSkipped: true,
		HTTPClient: &http.Client{Timeout: opTimeout, Transport: &http.Transport{DialContext: host.Env().Dial, DisableKeepAlives: true}},
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: user.AccessKey, SecretAccessKey: user.SecretKey}, nil
		}),
	})}
}

func (c *s3Store) anyNode(o *s3.Options) {
	nodes := c.site.nodes()
	if well := slices.DeleteFunc(slices.Clone(nodes), func(n *simcluster.Node) bool { return !c.site.timeline.isWell(n) }); len(well) > 0 {
		nodes = well
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	o.BaseEndpoint = new("http://" + pick(c.rng, nodes...).S3)
}

// s3Kinds has the codes that are not failures. A read-only bucket denies access.
var s3Kinds = map[string]object.Kind{
	"NoSuchKey": object.KindNotFound, "PreconditionFailed": object.KindPrecondition, "InvalidRange": object.KindRange,
	"QuotaExceeded": object.KindQuota, "InsufficientStorage": object.KindNoSpace, "AccessDenied": object.KindReadOnly,
	"ServiceUnavailable": object.KindUnavailable, "SlowDown": object.KindOverload, "RequestCanceled": object.KindCanceled,
	"InternalError":  object.KindTimeout, // S3's clients take it for an unknown outcome
	"IncompleteBody": object.KindTimeout, "RequestTimeout": object.KindTimeout,
	// A lone node that restarts with a wrong date refuses the signatures of the second in which it stopped.
	"RequestTimeTooSkewed": object.KindUnavailable,
}

func fromS3(err error) error {
	if err == nil {
		return nil
	}
	if refusal, ok := errors.AsType[smithy.APIError](err); ok {
		return &object.Error{Kind: s3Kinds[refusal.ErrorCode()], Err: err}
	}
	return &object.Error{Kind: object.KindTimeout, Err: err}
}

// customerKey returns the SSE-C parameters of a key, which are nil unless its name calls for them.
func customerKey(key string) (algorithm, secret, digest *string) {
	if !model.IsSecret(key) {
		return nil, nil, nil
	}
	raw := []byte(strings.Repeat("k", 32))
	sum := md5.Sum(raw)
	return new("AES256"), new(base64.StdEncoding.EncodeToString(raw)), new(base64.StdEncoding.EncodeToString(sum[:]))
}

func (c condition) s3() (ifMatch, ifNoneMatch *string) {
	if c.etag != "" {
		ifMatch = &c.etag
	}
	if c.absent {
		ifNoneMatch = new("*")
	}
	return ifMatch, ifNoneMatch
}

func (c *s3Store) get(ctx context.Context, key string, offset, length int64) (fetched, error) {
	in := &s3.GetObjectInput{Bucket: new(bucket), Key: &key}
	if length > 0 {
		in.Range = new(fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
	}
	return c.fetch(ctx, in)
}

func (c *s3Store) fetch(ctx context.Context, in *s3.GetObjectInput) (fetched, error) {
	in.SSECustomerAlgorithm, in.SSECustomerKey, in.SSECustomerKeyMD5 = customerKey(*in.Key)
	out, err := c.sdk.GetObject(ctx, in, c.anyNode)
	if err != nil {
		return fetched{}, fromS3(err)
	}
	defer out.Body.Close()
	data, err := io.ReadAll(out.Body)
	return fetched{data: string(data), etag: aws.ToString(out.ETag)}, fromS3(err)
}

func (c *s3Store) put(ctx context.Context, key, data string, cond condition) (model.Number, error) {
	in := &s3.PutObjectInput{Bucket: new(bucket), Key: &key, Body: strings.NewReader(data)}
	in.IfMatch, in.IfNoneMatch = cond.s3()
	in.SSECustomerAlgorithm, in.SSECustomerKey, in.SSECustomerKeyMD5 = customerKey(key)
	_, err := c.sdk.PutObject(ctx, in, c.anyNode)
	return 0, fromS3(err)
}

// upload names only the second of its parts, because every other would need 5 MiB.
func (c *s3Store) upload(ctx context.Context, key, data string) (complete func(condition) error, abort func() error, _ error) {
	u, err := c.sdk.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: new(bucket), Key: &key}, c.anyNode)
	var part *s3.UploadPartOutput
	for i, piece := range []string{data[:len(data)/2], data} {
		if err == nil {
			part, err = c.sdk.UploadPart(ctx, &s3.UploadPartInput{Bucket: new(bucket), Key: &key, UploadId: u.UploadId,
				PartNumber: new(int32(i + 1)), Body: strings.NewReader(piece)}, c.anyNode)
		}
	}
	complete = func(cond condition) error {
		in := &s3.CompleteMultipartUploadInput{Bucket: new(bucket), Key: &key, UploadId: u.UploadId,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: new(int32(2)), ETag: part.ETag}}}}
		in.IfMatch, in.IfNoneMatch = cond.s3()
		_, err := c.sdk.CompleteMultipartUpload(ctx, in, c.anyNode)
		return fromS3(err)
	}
	abort = func() error {
		_, err := c.sdk.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{Bucket: new(bucket), Key: &key, UploadId: u.UploadId}, c.anyNode)
		return fromS3(err)
	}
	return complete, abort, fromS3(err)
}

func (c *s3Store) copy(ctx context.Context, from, to string) error {
	c.mu.Lock()
	inParts := c.rng.IntN(2) == 0
	c.mu.Unlock()
	if inParts {
		return fromS3(c.copyInParts(ctx, from, to))
	}
	_, err := c.sdk.CopyObject(ctx, &s3.CopyObjectInput{Bucket: new(bucket), Key: &to, CopySource: new(bucket + "/" + from)}, c.anyNode)
	return fromS3(err)
}

// copyInParts copies as `aws s3 cp` does with a large object, but in one part.
func (c *s3Store) copyInParts(ctx context.Context, from, to string) error {
	u, err := c.sdk.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: new(bucket), Key: &to}, c.anyNode)
	if err != nil {
		return err
	}
	part, err := c.sdk.UploadPartCopy(ctx, &s3.UploadPartCopyInput{Bucket: new(bucket), Key: &to, UploadId: u.UploadId,
		PartNumber: new(int32(1)), CopySource: new(bucket + "/" + from)}, c.anyNode)
	if err != nil {
		_, _ = c.sdk.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{Bucket: new(bucket), Key: &to, UploadId: u.UploadId}, c.anyNode) // or it is abandoned
		return err
	}
	_, err = c.sdk.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: new(bucket), Key: &to, UploadId: u.UploadId,
		MultipartUpload: &types.CompletedMultipartUpload{Parts: []types.CompletedPart{{PartNumber: new(int32(1)), ETag: part.CopyPartResult.ETag}}}}, c.anyNode)
	return err
}

func (c *s3Store) remove(ctx context.Context, key string) error {
	_, err := c.sdk.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: new(bucket), Key: &key}, c.anyNode)
	return fromS3(err)
}

func (c *s3Store) scan(ctx context.Context, prefix, after string, limit int) (page []model.Size, more bool, _ error) {
	out, err := c.sdk.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: new(bucket), Prefix: &prefix, StartAfter: &after, MaxKeys: new(int32(limit))}, c.anyNode)
	if err != nil {
		return nil, false, fromS3(err)
	}
	for _, o := range out.Contents {
		page = append(page, model.Size{Key: *o.Key, Bytes: *o.Size})
	}
	return page, aws.ToBool(out.IsTruncated), nil
}

// readTree reads the objects below a prefix.
func (c *s3Store) readTree(ctx context.Context, prefix string) (*model.Tree, error) {
	tree := &model.Tree{Files: map[string]model.File{}, ContentOnly: true}
	for pages := s3.NewListObjectsV2Paginator(c.sdk, &s3.ListObjectsV2Input{Bucket: new(bucket), Prefix: &prefix}); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx, c.anyNode)
		if err != nil {
			return nil, fromS3(err)
		}
		for _, o := range page.Contents {
			if strings.HasSuffix(*o.Key, "/") {
				continue
			}
			found, err := c.get(ctx, *o.Key, 0, 0)
			if err != nil {
				return nil, err
			}
			tree.Files[strings.TrimPrefix(*o.Key, prefix)] = model.File{Data: found.data}
		}
	}
	return tree, nil
}

// readVersions returns the contents of a key's versions, the oldest first.
func (c *s3Store) readVersions(ctx context.Context, key string) (contents []string, _ error) {
	for pages := s3.NewListObjectVersionsPaginator(c.sdk, &s3.ListObjectVersionsInput{Bucket: new(bucket), Prefix: &key}); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx, c.anyNode)
		if err != nil {
			return nil, fromS3(err)
		}
		for _, v := range page.Versions {
			found, err := c.fetch(ctx, &s3.GetObjectInput{Bucket: new(bucket), Key: v.Key, VersionId: v.VersionId})
			if contents = append(contents, found.data); err != nil {
				return nil, err
			}
		}
	}
	slices.Reverse(contents)
	return contents, nil
}
