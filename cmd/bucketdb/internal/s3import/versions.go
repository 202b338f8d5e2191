package s3import

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/unmarshal"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// version is an object, a version of one or a delete marker, as the source lists it.
type version struct {
	key      string
	id       string // api.NullVersion if it was stored without versioning
	named    bool   // requests name it by its ID
	marker   bool
	etag     string // as listed, so usually in quotes
	size     int64
	modified time.Time
}

func (v version) plainETag() string { return strings.Trim(v.etag, `"`) }
func (v version) isDir() bool       { return strings.HasSuffix(v.key, "/") }
func (v version) isNull() bool      { return v.id == api.NullVersion }

func (v version) requestID() *string {
	if v.named {
		return &v.id
	}
	return nil
}

// maxVersions bounds the versions of one key, which are compared in memory.
const maxVersions = 100_000

var errTooManyVersions = fmt.Errorf("it has more than %d versions", maxVersions)

// versionPage is a page of ListObjectVersions.
type versionPage struct {
	XMLName                            xml.Name `xml:"ListVersionsResult"`
	IsTruncated                        bool
	NextKeyMarker, NextVersionIdMarker string
	EncodingType                       string
	// Entries has the versions and the markers in their common order, among other elements.
	Entries []struct {
		XMLName              xml.Name
		Key, VersionId, ETag string
		Size                 int64
		LastModified         time.Time
	} `xml:",any"`
}

// eachKey calls found with the versions of each key under prefix, newest first, until it returns false. Of a key with
// too many it gets maxVersions+1. Without versioned, the bucket is listed as one that has never had versions.
func (s *Source) eachKey(ctx context.Context, prefix string, versioned bool, found func([]version) bool) error {
	if !versioned {
		return s.list(ctx, prefix, func(v version) bool { return found([]version{v}) })
	}
	query := url.Values{"versions": {""}, "prefix": {prefix}, "encoding-type": {"url"}}
	var pending []version
	var markers listedKeys
	for {
		list, next, err := s.versionPage(ctx, query)
		if err != nil {
			return fmt.Errorf("listing the versions of %s at the source: %w", s.bucket, err)
		}
		for _, v := range list {
			if len(pending) > 0 && pending[0].key != v.key {
				if !found(pending) {
					return nil
				}
				pending = nil
			}
			if len(pending) <= maxVersions {
				pending = append(pending, v)
			}
		}
		if next == nil {
			break
		}
		if next[0] == "" || !markers.add(next[0]+"\x00"+next[1]) {
			return fmt.Errorf("the listing of the versions of %s at the source is truncated, and does not continue", s.bucket)
		}
		query.Set("key-marker", next[0])
		if query.Del("version-id-marker"); next[1] != "" {
			query.Set("version-id-marker", next[1])
		}
	}
	if len(pending) > 0 {
		found(pending)
	}
	return nil
}

// versionPage returns a page and, unless it is the last, the key and the version ID after which the listing continues.
func (s *Source) versionPage(ctx context.Context, query url.Values) (list []version, next *[2]string, err error) {
	d, err := s.fetch(ctx, "", query)
	if err != nil {
		return nil, nil, err
	}
	var page versionPage
	if err := unmarshal.XML(d.body, &page); err != nil {
		return nil, nil, fmt.Errorf("the response is not a listing of versions: %w", err)
	}
	decode := func(key string) (string, error) { return key, nil }
	if page.EncodingType == "url" {
		decode = url.QueryUnescape
	}
	for _, e := range page.Entries {
		kind := e.XMLName.Local
		if kind == "CommonPrefixes" {
			return nil, nil, errors.New("the response has a prefix in place of its keys, although no delimiter was given")
		} else if kind != "Version" && kind != "DeleteMarker" {
			continue
		}
		key, err := decode(e.Key)
		if err != nil || key == "" || e.LastModified.Unix() < 0 {
			return nil, nil, cmp.Or(err, errors.New("the response has a version without a key or a time"))
		}
		list = append(list, version{key: key, id: cmp.Or(e.VersionId, api.NullVersion), named: true, marker: kind == "DeleteMarker",
			etag: e.ETag, size: e.Size, modified: e.LastModified})
	}
	if !page.IsTruncated {
		return list, nil, nil
	}
	key, err := decode(page.NextKeyMarker)
	return list, &[2]string{key, page.NextVersionIdMarker}, err
}

// versionsOf lists one key again.
func (s *Source) versionsOf(ctx context.Context, key string, versioned bool) (list []version, err error) {
	err = s.eachKey(ctx, key, versioned, func(found []version) bool {
		if found[0].key == key {
			list = found
		}
		return list == nil
	})
	return list, err
}
