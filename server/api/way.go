package api

import (
	"context"
	"net/url"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// waysKey is where a context has what WithWays gave it.
type waysKey struct{}

// WithWays returns a context in which calls by inode ID send path hints (HeaderWay), which a user
// without a role on all buckets may need. ways returns nil for an inode without known names.
func WithWays(ctx context.Context, ways func(object.InodeID) []object.Spot) context.Context {
	return context.WithValue(ctx, waysKey{}, ways)
}

// tellWays adds the headers of a call's numbers.
func (k *call) tellWays(ctx context.Context, add func(name, value string)) {
	ways, _ := ctx.Value(waysKey{}).(func(object.InodeID) []object.Spot)
	if ways == nil {
		return
	}
	for _, ino := range k.inodes {
		for _, at := range ways(ino) {
			add(HeaderWay, FormatWay(ino, at))
		}
	}
}

// FormatWay returns the value of HeaderWay for an inode and one of its names.
func FormatWay(ino object.InodeID, at object.Spot) string {
	return ino.String() + "/" + at.Dir.String() + "/" + url.PathEscape(at.Name)
}

// ParseWay is the inverse of FormatWay.
func ParseWay(s string) (ino object.InodeID, at object.Spot, err error) {
	parts := strings.Split(s, "/")
	if len(parts) == 3 {
		if ino, err = object.ParseInodeID(parts[0]); err == nil {
			at.Dir, err = object.ParseInodeID(parts[1])
		}
		if err == nil {
			at.Name, err = url.PathUnescape(parts[2])
		}
	}
	if len(parts) != 3 || err != nil || at.Name == "" || strings.ContainsAny(at.Name, "/\x00") {
		return 0, at, object.Errorf(object.KindInvalid, "%s: %.100q is not INODE/DIRECTORY/NAME, two inode numbers and a percent-encoded name", HeaderWay, s)
	}
	return ino, at, nil
}

// WhoAmI returns the user as which this client is authenticated, and that user's role on all
// buckets.
func (c *Client) WhoAmI(ctx context.Context) (l Login, err error) {
	return l, c.doJSON(ctx, &call{op: "get identity", method: "GET", path: "/login"}, &l)
}
