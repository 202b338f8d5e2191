package s3import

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

	"github.com/skshohagmiah/bucketdb/server/api"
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

// listedKeys remembers the first and the latest keys of a listing, in bounded memory. Those are
// the ones that sources repeat: pages overlap, or an ignored marker starts the listing over. A key
// that was forgotten is only looked at twice.
type listedKeys struct{ first, older, newer map[string]bool }

const keysPerGeneration = 50_000

// add reports whether key is new.
func (l *listedKeys) add(key string) bool {
	if l.first[key] || l.older[key] || l.newer[key] {
		return false
	}
	if l.newer == nil || len(l.newer) == keysPerGeneration {
		l.older, l.newer = l.newer, map[string]bool{}
	}
	if l.first == nil {
		l.first = l.newer
	}
	l.newer[key] = true
	return true
}

// list calls found for each object under prefix, in the source's order, which need not be sorted.
// It returns nil only if the listing reached its end, or found wants no more. A source that announces
// the end is queried for what follows its last key and its highest key, until that brings nothing new.
func (s *Source) list(ctx context.Context, prefix string, found func(version) (more bool)) error {
	var (
		at            listCursor
		visited       = map[listCursor]bool{}
		listed        listedKeys
		last, highest string
		ended         bool // the previous page did not say that more follows
		verifying     bool // no new key has come since the source announced the end
	)
	for {
		visited[at] = true
		page, err := s.page(ctx, prefix, at)
		switch {
		case at == listCursor{} && statusOf(err) == http.StatusNotImplemented:
			at.v1 = true
			continue
		case ended && statusOf(err) != http.StatusOK && isAbsent(err): // there is indeed no such page
			page = sourcePage{}
		case err != nil && ended:
			return fmt.Errorf("listing %s at the source, to verify that no key follows %q: %w", s.bucket, last, err)
		case err != nil:
			return fmt.Errorf("listing %s at the source: %w", s.bucket, err)
		}
		for _, o := range page.objects {
			last, highest = *o.Key, max(highest, *o.Key)
			if listed.add(last) {
				verifying = false
				if !found(version{key: last, id: api.NullVersion, etag: aws.ToString(o.ETag), size: aws.ToInt64(o.Size), modified: aws.ToTime(o.LastModified)}) {
					return nil
				}
			}
		}
		candidates := []listCursor{{at.v1, page.next}, {true, last}}
		if ended = !aws.ToBool(page.truncated); ended {
			verifying = true
			if len(page.objects) == 0 && page.truncated != nil {
				candidates = candidates[1:] // tokens of empty last pages might never end
			}
		}
		if verifying {
			candidates = append(candidates, listCursor{true, highest})
		}
		switch i := slices.IndexFunc(candidates, func(c listCursor) bool { return c.after != "" && !visited[c] }); {
		case i >= 0:
			at = candidates[i]
		case verifying:
			return nil
		default:
			return fmt.Errorf("the listing of %s at the source is truncated after %q, and does not continue", s.bucket, last)
		}
	}
}

func (s *Source) page(ctx context.Context, prefix string, at listCursor) (page sourcePage, err error) {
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
