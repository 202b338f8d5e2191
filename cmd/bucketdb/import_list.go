package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// listCursor is where a listing continues: at a token of ListObjectsV2, or at a marker of the older
// ListObjects, for sources whose truncated pages have no token.
type listCursor struct {
	v1    bool
	after string
}

// sourcePage is a page of either kind of listing, with decoded keys.
type sourcePage struct {
	objects   []types.Object
	truncated *bool  // nil: the source did not say
	next      string // the token or marker, if the source gave one
}

// list calls found for each object under prefix, in the source's order, which need not be sorted.
// It returns nil only if the listing reached its end.
func (s *importSource) list(ctx context.Context, prefix string, found func(types.Object)) error {
	var at listCursor
	var previous map[string]bool // the keys of the last page that had any; pages may overlap
	last, visited := "", map[listCursor]bool{}
	for {
		visited[at] = true
		page, err := s.page(ctx, prefix, at)
		if at == (listCursor{}) && statusOf(err) == http.StatusNotImplemented {
			at.v1 = true
			continue
		}
		if err != nil {
			return fmt.Errorf("listing %s at the source: %w", s.bucket, err)
		}
		keys, fresh := map[string]bool{}, false
		for _, o := range page.objects {
			if last = *o.Key; !previous[last] && !keys[last] {
				fresh = true
				found(o)
			}
			keys[last] = true
		}
		if len(keys) > 0 {
			previous = keys
		}
		truncated := aws.ToBool(page.truncated)
		switch next := (listCursor{at.v1, page.next}); {
		case page.next != "" && !visited[next] && (truncated || fresh || page.truncated == nil):
			at = next // also where the page claims to be the last
		case !truncated && (page.truncated != nil || !fresh):
			return nil
		case last != "" && !visited[listCursor{true, last}]:
			at = listCursor{true, last}
		default:
			return fmt.Errorf("the listing of %s at the source is truncated after %q, and does not continue", s.bucket, last)
		}
	}
}

func (s *importSource) page(ctx context.Context, prefix string, at listCursor) (page sourcePage, err error) {
	var after, name *string
	if at.after != "" {
		after = &at.after
	}
	var encoding types.EncodingType
	var groups []types.CommonPrefix
	if at.v1 {
		out, err := request(ctx, s, s.client.ListObjects, &s3.ListObjectsInput{Bucket: &s.bucket, Prefix: &prefix, Marker: after, EncodingType: types.EncodingTypeUrl})
		if err != nil {
			return page, err
		}
		page, name, encoding, groups = sourcePage{out.Contents, out.IsTruncated, aws.ToString(out.NextMarker)}, out.Name, out.EncodingType, out.CommonPrefixes
	} else {
		out, err := request(ctx, s, s.client.ListObjectsV2, &s3.ListObjectsV2Input{Bucket: &s.bucket, Prefix: &prefix, ContinuationToken: after, EncodingType: types.EncodingTypeUrl})
		if err != nil {
			return page, err
		}
		page, name, encoding, groups = sourcePage{out.Contents, out.IsTruncated, aws.ToString(out.NextContinuationToken)}, out.Name, out.EncodingType, out.CommonPrefixes
	}
	switch {
	case name == nil && page.truncated == nil && page.next == "" && len(page.objects) == 0:
		return page, errors.New("the response is not a listing: is --from-s3 the address of the S3 API?")
	case len(groups) > 0:
		return page, fmt.Errorf("the response has the prefix %q in place of its keys, although no delimiter was given", aws.ToString(groups[0].Prefix))
	}
	for _, o := range page.objects {
		if aws.ToString(o.Key) == "" {
			return page, errors.New("the response has an object without a key")
		}
		if encoding == types.EncodingTypeUrl {
			if *o.Key, err = url.QueryUnescape(*o.Key); err != nil {
				return page, err
			}
		}
	}
	if at.v1 && encoding == types.EncodingTypeUrl {
		page.next, err = url.QueryUnescape(page.next)
	}
	return page, err
}
