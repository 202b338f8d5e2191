package s3

import (
	"encoding/xml"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// failedCall adds details to the error of a call.
type failedCall struct{ *call }

// detailed is an error with more elements for the body of its response.
type detailed struct {
	error
	facts []fact
}

func (d detailed) Unwrap() error { return d.error }

// withDetails adds the elements of Amazon's error bodies that follow from the request. Clients
// branch on some of them.
func (x failedCall) withDetails(err error) error {
	if err == nil {
		return nil
	}
	err = x.orNoSuchBucket(x.bucket, err)
	p, _ := describe(err)
	if p.Code == codeNoSuchKey && len(x.key) > object.MaxKey && x.source.key == "" { // such a key is served only if a mount created it
		err = fail(codeKeyTooLong, "")
		p, _ = describe(err)
	}
	d := detailed{error: err}
	add := func(name, value string) {
		if value != "" && !slices.ContainsFunc(p.Facts, func(f fact) bool { return f.XMLName.Local == name }) {
			d.facts = append(d.facts, fact{xml.Name{Local: name}, value})
		}
	}
	switch p.Code {
	case codePreconditionFailed:
		add("Condition", x.failedCondition())
	case codeBucketExists, codeBucketYours, codeBucketNotEmpty, codeInvalidBucketName, codeNoCORS, codeNoEncryption, codeNoLifecycle,
		codeNoObjectLock, codeNoOwnership, codeNoPolicy, codeNoPublicAccessBlock, codeNoReplication, codeNoTags, codeNoWebsite:
		add("BucketName", x.bucket)
	case codeInvalidPart, codeInvalidPartOrder:
		add("UploadId", x.query.Get("uploadId"))
	case codeInvalidDigest:
		add("Content-MD5", x.header("Content-Md5"))
	case codeInvalidStorageClass:
		add("StorageClassRequested", x.header(headerStorageClass))
	case codeKeyTooLong:
		add("Size", strconv.Itoa(len(x.key)))
		add("MaxSizeAllowed", strconv.Itoa(object.MaxKey))
	case codeMethodNotAllowed:
		add("Method", x.Request.Method)
		add("ResourceType", strings.ToUpper(resourceOf(x.bucket, x.key)))
	}
	return d
}

var bucketName = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`)

// orNoSuchBucket turns a denial in a bucket that does not exist into NoSuchBucket. Every user may
// create a bucket with a valid name, and so could find that out anyway.
func (x *call) orNoSuchBucket(bucket string, err error) error {
	if x.who.User == "" || x.operation == "CreateBucket" || !bucketName.MatchString(bucket) || !object.IsKind(err, object.KindPermission) {
		return err
	}
	if _, missing := x.node.Bucket(x.ctx, bucket); object.IsKind(missing, object.KindBucketNotFound) {
		return missing
	}
	return err
}

// failedCondition names the header that caused a PreconditionFailed.
func (x failedCall) failedCondition() string {
	if name := x.failedSourceCondition(); name != "" {
		return "x-amz-copy-source-" + name
	}
	names := []string{"If-Match", "If-None-Match", "x-amz-if-match-size", "x-amz-if-match-last-modified-time", "x-amz-if-match-initiated-time"}
	if x.reads() {
		names = []string{"If-Match", "If-Unmodified-Since"}
	}
	for _, name := range names {
		if len(x.Request.Header[http.CanonicalHeaderKey(name)]) > 0 {
			return name
		}
	}
	return ""
}

// failedSourceCondition names the first condition that the source of a copy does not meet, or is "".
func (x failedCall) failedSourceCondition() string {
	if x.source.key == "" {
		return ""
	}
	obj, err := x.node.StatVersion(x.ctx, x.source.bucket, x.source.key, x.source.version)
	if err != nil {
		return ""
	}
	c := x.sourceConditions()
	for _, one := range []struct {
		name string
		replication.Conditions
	}{
		{"If-Match", replication.Conditions{IfMatch: c.IfMatch}},
		{"If-Unmodified-Since", replication.Conditions{IfUnmodifiedSince: c.IfUnmodifiedSince}},
		{"If-None-Match", replication.Conditions{IfNoneMatch: c.IfNoneMatch}},
		{"If-Modified-Since", replication.Conditions{IfModifiedSince: c.IfModifiedSince}},
	} {
		if evaluateSource(one.Conditions, obj.Inode) != nil {
			return one.name
		}
	}
	return ""
}
