package s3

import (
	"cmp"
	"encoding/xml"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

type tag struct{ Key, Value string }

type tagging struct {
	XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ Tagging"`
	Tags    []tag    `xml:"TagSet>Tag"`
}

// tagSet is the same as clients send it, with a namespace or without.
type tagSet struct {
	Tags []tag `xml:"TagSet>Tag"`
}

// parseTags reads x-amz-tagging.
func parseTags(header string) (url.Values, error) {
	q, err := url.ParseQuery(header)
	if err != nil {
		return nil, argument("x-amz-tagging", header, "The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query parameters without tag name duplicates.")
	}
	var tags []tag
	for key, values := range q {
		if len(values) > 1 || key == "" {
			return nil, argument("x-amz-tagging", header, "The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query parameters without tag name duplicates.")
		}
		tags = append(tags, tag{key, values[0]})
	}
	return checkTags(tags, object.MaxTags)
}

func checkTags(tags []tag, most int) (url.Values, error) {
	q := url.Values{}
	for _, t := range tags {
		switch {
		case q.Has(t.Key):
			return nil, tell(fail(codeInvalidTag, "Cannot provide multiple Tags with the same key"), "TagKey", t.Key)
		case strings.HasPrefix(t.Key, "aws:"):
			return nil, fail(codeInvalidTag, "System tags cannot be added/updated by requester")
		case !object.FitTagName(t.Key):
			return nil, tell(fail(codeInvalidTag, "The TagKey you have provided is invalid"), "TagKey", t.Key)
		case !object.FitTagValue(t.Value):
			return nil, tell(fail(codeInvalidTag, "The TagValue you have provided is invalid"), "TagKey", t.Key, "TagValue", t.Value)
		}
		q.Set(t.Key, t.Value)
	}
	switch {
	case len(tags) <= most:
		return q, nil
	case most == object.MaxBucketTags:
		return nil, fail(codeBadRequest, "Bucket tag count cannot be greater than 50")
	}
	return nil, fail(codeBadRequest, "Object tags cannot be greater than 10")
}

// subject is the inode that carries the tags and the ACL: the object's, or the bucket's directory.
func (x metadataCall) subject() (*object.Inode, error) {
	if x.key == "" {
		b, err := x.node.Bucket(x.ctx, x.bucket)
		if err != nil {
			return nil, err
		}
		return x.node.GetAttr(replication.WithoutRecall(x.ctx), b.Root)
	}
	return x.look()
}

// setAttribute sets an attribute of the request's subject, or removes it if value is nil.
func (x metadataCall) setAttribute(subject *object.Inode, name string, value []byte) error {
	if id := x.node.VersionOf(x.ctx, x.bucket, subject); id != "" && !subject.IsDir() {
		return x.node.SetVersionXattr(x.ctx, x.bucket, x.key, cmp.Or(x.query.Get("versionId"), id), name, value)
	}
	if value != nil {
		return x.node.SetXattr(x.ctx, subject.ID, name, value, false, false)
	}
	if err := x.node.RemoveXattr(x.ctx, subject.ID, name); !object.IsKind(err, object.KindNoAttr) {
		return err
	}
	return nil
}

// readTags returns the tags of the request's subject, by key.
func (x metadataCall) readTags() ([]tag, error) {
	n, err := x.subject()
	if err != nil {
		return nil, err
	}
	q, err := url.ParseQuery(string(n.Xattrs[attrTags]))
	if err != nil {
		return nil, object.Errorf(object.KindCorrupt, "the attribute %s was changed outside S3 and is invalid: set the tags again: %w", attrTags, err)
	}
	tags := []tag{}
	for _, key := range slices.Sorted(maps.Keys(q)) {
		tags = append(tags, tag{key, q.Get(key)})
	}
	return tags, nil
}

func (x metadataCall) getTags() error {
	tags, err := x.readTags()
	if err != nil {
		return err
	}
	if len(tags) == 0 && x.key == "" {
		return fail(codeNoTags, "")
	}
	return x.xml(tagging{Tags: tags})
}

func (x metadataCall) putTags() error {
	var in tagSet
	if err := x.document("Tagging", &in); err != nil {
		return err
	}
	most := object.MaxTags
	if x.key == "" {
		most = object.MaxBucketTags
	}
	q, err := checkTags(in.Tags, most)
	if err != nil {
		return err
	}
	n, err := x.subject()
	if err == nil {
		err = x.setAttribute(n, attrTags, []byte(q.Encode()))
	}
	if err != nil {
		return err
	}
	if x.key == "" {
		return x.empty(http.StatusNoContent)
	}
	return x.empty(http.StatusOK)
}

func (x metadataCall) deleteTags() error {
	n, err := x.subject()
	if err == nil {
		err = x.setAttribute(n, attrTags, nil)
	}
	if err != nil {
		return err
	}
	return x.empty(http.StatusNoContent)
}
