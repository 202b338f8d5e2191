// Package remote parses locations in the store, and lists, measures and removes what is there.
package remote

import (
	"path"
	"strings"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// Scheme marks a location in the store. It is optional where no local path could stand.
const Scheme = "bd://"

// Location is a bucket and a key. Key "" is the bucket itself.
type Location struct {
	Bucket, Key string
}

// Parse reads BUCKET[/KEY] or bd://BUCKET[/KEY].
func Parse(s string) (Location, error) {
	bucket, key, _ := strings.Cut(TrimScheme(s), "/")
	if bucket == "" {
		return Location{}, cli.Usagef("%q names no bucket; write BUCKET/KEY or %sBUCKET/KEY", s, Scheme)
	}
	return Location{bucket, key}, nil
}

// ParseObject is Parse where a key is needed.
func ParseObject(s string) (Location, error) {
	l, err := Parse(s)
	if err == nil && l.Key == "" {
		err = cli.Usagef("%q names a bucket; add the object's key: %s%s/KEY", s, Scheme, l.Bucket)
	}
	return l, err
}

// HasScheme reports whether an argument begins with a scheme.
func HasScheme(s string) bool { return TrimScheme(s) != s }

// TrimScheme removes scheme, or its synonym s3://.
func TrimScheme(s string) string {
	if rest, ok := strings.CutPrefix(s, "s3://"); ok {
		return rest
	}
	return strings.TrimPrefix(s, Scheme)
}

func (l Location) String() string { return Scheme + l.Bucket + "/" + l.Key }

// IsDir reports whether it is written as a directory: what goes there goes into it.
func (l Location) IsDir() bool { return l.Key == "" || strings.HasSuffix(l.Key, "/") }

// Base is the last component of the key, with the "/" of a directory.
func (l Location) Base() string {
	b := path.Base(l.Key)
	if strings.HasSuffix(l.Key, "/") {
		b += "/"
	}
	return b
}

// Into returns the location for a name: in l if l is a directory, else l itself.
func (l Location) Into(name string) Location {
	if l.IsDir() {
		l.Key += name
	}
	return l
}

// Under returns the location of rel below l.
func (l Location) Under(rel string) Location {
	if !l.IsDir() {
		l.Key += "/"
	}
	l.Key += rel
	return l
}

// BucketName returns the bucket that an argument names, with or without a scheme.
func BucketName(arg string) string {
	return strings.TrimSuffix(TrimScheme(arg), "/")
}

// AdvertisedURL returns the URL of a node that the endpoint via has listed, or "" if the node
// advertises no address. Nodes advertise no scheme, so it is that of via.
func AdvertisedURL(n api.ClusterNode, via string) string {
	if n.API == "" {
		return ""
	}
	if scheme, _, given := strings.Cut(via, "://"); given {
		return scheme + "://" + n.API
	}
	return "http://" + n.API
}
