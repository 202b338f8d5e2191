package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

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
// It returns nil only if the listing reached its end. A source that announces the end is asked
// once more, for keys after the highest that it has listed.
func (s *importSource) list(ctx context.Context, prefix string, found func(types.Object)) error {
	var (
		at            listCursor
		visited       = map[listCursor]bool{}
		previous      map[string]bool // the keys of the last page that had any; pages may overlap
		last, highest string
		ended         bool // the previous page did not say that more follows
	)
	for {
		visited[at] = true
		page, err := s.page(ctx, prefix, at)
		switch {
		case at == listCursor{} && statusOf(err) == http.StatusNotImplemented:
			at.v1 = true
			continue
		case ended && statusOf(err) != http.StatusOK && saysNone(err): // there is indeed no such page
			return nil
		case err != nil:
			return fmt.Errorf("listing %s at the source: %w", s.bucket, err)
		case ended && at == listCursor{true, highest} && !slices.ContainsFunc(page.objects, func(o types.Object) bool { return *o.Key > highest }):
			return nil
		}
		keys := map[string]bool{}
		for _, o := range page.objects {
			if last = *o.Key; !previous[last] && !keys[last] {
				found(o)
			}
			keys[last], highest = true, max(highest, last)
		}
		ended = !aws.ToBool(page.truncated)
		candidates := []listCursor{{at.v1, page.next}, {true, last}}
		if ended {
			candidates[1].after = highest
			if len(keys) == 0 && page.truncated != nil {
				candidates = candidates[1:] // tokens of empty last pages might never end
			}
		}
		if len(keys) > 0 {
			previous = keys
		}
		switch i := slices.IndexFunc(candidates, func(c listCursor) bool { return c.after != "" && !visited[c] }); {
		case i >= 0:
			at = candidates[i]
		case ended:
			return nil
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
