package httpx

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ParseETags parses a list of entity tags (RFC 9110 section 8.8.3). Weak tags are included only if
// weak is set, because they never match in a strong comparison.
func ParseETags(header string, weak bool) ([]string, error) {
	bad := func() ([]string, error) {
		return nil, object.Errorf(object.KindInvalid, `%q is not a list of entity tags; write "TAG" with its quotes, or *`, header)
	}
	rest := strings.Trim(header, " \t")
	if rest == "*" {
		return []string{"*"}, nil
	}
	tags := []string{}
	for {
		rest = strings.TrimLeft(rest, " \t,")
		if rest == "" {
			break
		}
		isWeak := strings.HasPrefix(rest, "W/")
		rest = strings.TrimPrefix(rest, "W/")
		if rest == "" || rest[0] != '"' {
			return bad()
		}
		end := strings.IndexByte(rest[1:], '"')
		if end < 0 {
			return bad()
		}
		tag := rest[1 : 1+end]
		rest = strings.TrimLeft(rest[end+2:], " \t")
		if rest != "" && rest[0] != ',' {
			return bad()
		}
		if !isWeak || weak {
			tags = append(tags, tag)
		}
	}
	if len(tags) == 0 && strings.Trim(header, " \t,") == "" {
		return bad()
	}
	if len(tags) == 0 {
		tags = append(tags, "W/") // only weak tags: match nothing
	}
	return tags, nil
}

// ParseConditions parses the conditional headers. It ignores invalid dates, as RFC 9110 requires
// (but see CheckDates), and rejects invalid tags, so that a misread condition cannot permit a
// write.
func ParseConditions(h http.Header) (c replication.Conditions, err error) {
	if v := h["If-Match"]; len(v) > 0 {
		if c.IfMatch, err = ParseETags(strings.Join(v, ","), false); err != nil {
			return c, err
		}
	}
	if v := h["If-None-Match"]; len(v) > 0 {
		if c.IfNoneMatch, err = ParseETags(strings.Join(v, ","), true); err != nil {
			return c, err
		}
	}
	if v := h["If-Modified-Since"]; len(v) == 1 && c.IfNoneMatch == nil {
		c.IfModifiedSince = parseDate(v[0])
	}
	if v := h["If-Unmodified-Since"]; len(v) == 1 && c.IfMatch == nil {
		c.IfUnmodifiedSince = parseDate(v[0])
	}
	return c, nil
}

// CheckDates rejects dates that ParseConditions ignored, which would make a mutation unconditional.
func CheckDates(h http.Header, c replication.Conditions) error {
	for _, d := range []struct {
		name    string
		ignored bool
	}{
		{"If-Unmodified-Since", c.IfUnmodifiedSince.IsZero() && c.IfMatch == nil},
		{"If-Modified-Since", c.IfModifiedSince.IsZero() && c.IfNoneMatch == nil},
	} {
		if v := h[d.name]; len(v) > 0 && d.ignored {
			return object.Errorf(object.KindInvalid, `%s: %q is not a single HTTP date; write it once, such as "Mon, 02 Jan 2006 15:04:05 GMT"`, d.name, strings.Join(v, ", "))
		}
	}
	return nil
}

func parseDate(s string) time.Time {
	t, err := http.ParseTime(s)
	if err != nil {
		return time.Time{}
	}
	return t
}

// IsUnconditional reports whether c has no conditions.
func IsUnconditional(c replication.Conditions) bool {
	return c.IfMatch == nil && c.IfNoneMatch == nil && c.IfModifiedSince.IsZero() && c.IfUnmodifiedSince.IsZero()
}

// EvaluateRead evaluates the conditions of a read in the order of RFC 9110 section
// 13.2.2. The error is KindPrecondition (412) or KindNotModified (304).
func EvaluateRead(c replication.Conditions, n *object.Inode) error {
	if IsUnconditional(c) {
		return nil
	}
	etag, modified := n.ETag(), time.Unix(0, n.LastModified()).Truncate(time.Second)
	switch {
	case c.IfMatch != nil && !matches(c.IfMatch, etag):
		return object.Errorf(object.KindPrecondition, "If-Match failed: the ETag is %q", etag)
	case !c.IfUnmodifiedSince.IsZero() && modified.After(c.IfUnmodifiedSince):
		return object.Errorf(object.KindPrecondition, "If-Unmodified-Since failed: the object was modified %s", modified.UTC().Format(time.RFC3339))
	case c.IfNoneMatch != nil && matches(c.IfNoneMatch, etag):
		return object.Errorf(object.KindNotModified, "not modified")
	case !c.IfModifiedSince.IsZero() && !modified.After(c.IfModifiedSince):
		return object.Errorf(object.KindNotModified, "not modified")
	}
	return nil
}

func matches(tags []string, etag string) bool {
	return slices.Contains(tags, "*") || slices.Contains(tags, etag)
}

// IfRangeHolds evaluates If-Range (RFC 9110 section 13.1.5), which must equal the strong tag or the
// modification time.
func IfRangeHolds(header string, n *object.Inode) bool {
	if header == "" {
		return true
	}
	if header[0] == '"' {
		return header == `"`+n.ETag()+`"`
	}
	t, err := http.ParseTime(header)
	return err == nil && t.Equal(time.Unix(0, n.LastModified()).Truncate(time.Second))
}
