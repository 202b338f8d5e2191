package s3

import (
	"encoding/xml"
	"net/http"
	"strings"

	"github.com/skshohagmiah/bucketdb/server/auth"
)

// This file serves the part of Amazon's S3 Control API through which Terraform reads a bucket's tags.

const (
	controlPath     = "/v20180820/"
	controlListTags = "ListTagsForResource"
)

// isControl reports whether a request is for S3 Control. Its path alone could name an object, and its
// host, which begins with the account, a bucket.
func isControl(r *http.Request) bool {
	return strings.HasPrefix(r.URL.Path, controlPath) && len(r.Header["X-Amz-Account-Id"]) > 0
}

// controlOperation returns the operation and the bucket of a request for S3 Control.
func controlOperation(r *http.Request) (op operation, bucket string, err error) {
	bucket, ok := strings.CutPrefix(r.URL.Path, controlPath+"tags/arn:aws:s3:::")
	switch {
	case !ok || bucket == "":
		return op, "", fail(codeNotImplemented, "of S3 Control, only %s for arn:aws:s3:::BUCKET is implemented", controlListTags)
	case r.Method != http.MethodGet: // on this code, Terraform does as the message says
		return op, bucket, fail(codeMethodNotAllowed, "change the tags of a bucket with PutBucketTagging")
	}
	return operation{controlListTags, auth.Read, as(metadataCall.listResourceTags)}, bucket, nil
}

func (x metadataCall) listResourceTags() error {
	tags, err := x.readTags()
	if err != nil {
		return err
	}
	return x.xml(struct {
		XMLName xml.Name `xml:"http://awss3control.amazonaws.com/doc/2018-08-20/ ListTagsForResourceResult"`
		Tags    []tag    `xml:"Tags>Tag"`
	}{Tags: tags})
}

// controlError is the envelope in which the clients of S3 Control look for an error.
type controlError struct {
	XMLName   xml.Name `xml:"ErrorResponse"`
	Error     problem
	RequestID string `xml:"RequestId"`
}
