package s3

import (
	"net/http"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// conditionsOf reads the conditional headers, whose names may have a prefix (those of a copy's source do). S3's clients
// write entity tags with and without quotes.
func conditionsOf(h http.Header, prefix string, now time.Time) (c replication.Conditions) {
	c.IfMatch, c.IfNoneMatch = tagsOf(h.Values(prefix+"If-Match")), tagsOf(h.Values(prefix+"If-None-Match"))
	if t, ok := dateOf(h.Get(prefix + "If-Unmodified-Since")); ok && c.IfMatch == nil {
		c.IfUnmodifiedSince = t
	}
	// A date to come is no condition (RFC 9110, section 13.1.3, as S3 reads it).
	if t, ok := dateOf(h.Get(prefix + "If-Modified-Since")); ok && c.IfNoneMatch == nil && !t.After(now) {
		c.IfModifiedSince = t
	}
	return c
}

// dateOf parses a header's date. It returns early for an absent header, since each failed format costs an error.
func dateOf(value string) (_ time.Time, ok bool) {
	if value == "" {
		return time.Time{}, false
	}
	t, err := http.ParseTime(value)
	return t, err == nil
}

// tagsOf reads lists of tags; nil: there is none. An empty tag counts, and matches nothing: whoever lost the tag must not
// write unconditionally.
func tagsOf(lists []string) (tags []string) {
	for _, list := range lists {
		for t := range strings.SplitSeq(list, ",") {
			tags = append(tags, strings.Trim(strings.TrimPrefix(strings.TrimSpace(t), "W/"), `"`))
		}
	}
	return tags
}

// writeConditions are those that S3 knows of a write: a tag that has to be there, or that there is nothing.
func (x *call) writeConditions() (c replication.Conditions, err error) {
	c = conditionsOf(x.Request.Header, "", x.node.Now())
	if c.IfNoneMatch != nil && (c.IfMatch != nil || len(c.IfNoneMatch) != 1 || c.IfNoneMatch[0] != "*") {
		return c, tell(fail(codeNotImplemented, "a write accepts only If-Match, or If-None-Match: *"), "Header", "If-None-Match")
	}
	return c, nil
}

// conditional gives the error of a conditional write S3's form: where an object was to match and there is none, it is missing.
func (x *call) conditional(err error, c replication.Conditions) error {
	if c.IfMatch == nil || !object.IsKind(err, object.KindPrecondition) {
		return err
	}
	if _, missing := x.node.Stat(x.ctx, x.bucket, x.key); object.IsKind(missing, object.KindNotFound) {
		return missing
	}
	return err
}

// evaluateSource evaluates the conditions of a copy on its source. One that is as the client has it is refused: a copy has no 304.
func evaluateSource(c replication.Conditions, n *object.Inode) error {
	err := httpx.EvaluateRead(c, n)
	if object.IsKind(err, object.KindNotModified) {
		return fail(codePreconditionFailed, "")
	}
	return err
}
