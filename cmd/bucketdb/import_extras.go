package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// S3 leaves the tag count and the lock headers out of a response to a client that may not read
// them, and some stores never send them. So their absence proves nothing, and the source is asked.

// tags reads an object's tags. got is the response that carried its content.
func (s *importSource) tags(ctx context.Context, key string, got *s3.GetObjectOutput) (url.Values, error) {
	if got.TagCount != nil && *got.TagCount == 0 {
		return nil, nil
	}
	out, err := request(ctx, s, s.client.GetObjectTagging, &s3.GetObjectTaggingInput{Bucket: &s.bucket, Key: &key})
	if got.TagCount == nil && saysNone(err) {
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

// mayHaveLocks is false if the source says that the bucket has no object lock.
func (s *importSource) mayHaveLocks(ctx context.Context) (bool, error) {
	_, err := request(ctx, s, s.client.GetObjectLockConfiguration, &s3.GetObjectLockConfigurationInput{Bucket: &s.bucket})
	if errors.Is(err, errSourceDown) {
		return false, err
	}
	return !saysNone(err), nil
}

// lock describes the retention or legal hold that protects an object; "": none does. Without ask
// it goes by the headers of got alone.
func (s *importSource) lock(ctx context.Context, key string, got *s3.GetObjectOutput, ask bool) (string, error) {
	until, hold := got.ObjectLockRetainUntilDate, got.ObjectLockLegalHoldStatus
	if ask && until == nil {
		out, err := request(ctx, s, s.client.GetObjectRetention, &s3.GetObjectRetentionInput{Bucket: &s.bucket, Key: &key})
		if err != nil && !saysNone(err) {
			return "", err
		}
		if err == nil && out.Retention != nil {
			until = out.Retention.RetainUntilDate
		}
	}
	if until != nil && until.After(time.Now()) {
		return "retention until " + until.UTC().Format(time.RFC3339), nil
	}
	if ask && hold == "" {
		out, err := request(ctx, s, s.client.GetObjectLegalHold, &s3.GetObjectLegalHoldInput{Bucket: &s.bucket, Key: &key})
		if err != nil && !saysNone(err) {
			return "", err
		}
		if err == nil && out.LegalHold != nil {
			hold = out.LegalHold.Status
		}
	}
	if hold == types.ObjectLockLegalHoldStatusOn {
		return "legal hold", nil
	}
	return "", nil
}
