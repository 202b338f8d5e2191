package s3import

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// The SDK drops what it does not know, such as MinIO's own conditions in a lifecycle rule, and the order between
// versions and delete markers. So those are read as documents, with the SDK's addressing, signatures and errors.

const maxDocument = 32 << 20

// document is the body of a response about a bucket.
type document struct {
	body   []byte
	server product
}

// product is the name in a Server header, in lower case.
type product string

const minio, bucketDB, amazon product = "minio", "bucketdb", "amazons3"

func (p product) mayBeMinIO() bool { return p != bucketDB && p != amazon }

// fetch sends a GET with a query to the bucket or, unless that is "", to another path of the store.
func (s *Source) fetch(ctx context.Context, otherPath string, query url.Values) (d document, err error) {
	address := middleware.FinalizeMiddlewareFunc("Address", func(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
		u := in.Request.(*smithyhttp.Request).URL
		if u.RawQuery = strings.ReplaceAll(query.Encode(), "+", "%20"); otherPath != "" {
			u.Path, u.RawPath = path.Join(path.Dir(path.Clean(u.Path)), otherPath), ""
		}
		return next.HandleFinalize(ctx, in)
	})
	keep := middleware.DeserializeMiddlewareFunc("Keep", func(ctx context.Context, in middleware.DeserializeInput, next middleware.DeserializeHandler) (middleware.DeserializeOutput, middleware.Metadata, error) {
		out, metadata, err := next.HandleDeserialize(ctx, in)
		if r, ok := out.RawResponse.(*smithyhttp.Response); ok && err == nil && r.StatusCode == http.StatusOK {
			name, _, _ := strings.Cut(strings.ToLower(r.Header.Get("Server")), "/")
			d.server = product(name)
			d.body, err = io.ReadAll(io.LimitReader(r.Body, maxDocument+1))
			r.Body.Close()
			if r.Body = http.NoBody; err != nil {
				err = &cutOff{err}
			} else if len(d.body) > maxDocument {
				err = fmt.Errorf("the response is larger than %d MiB", maxDocument>>20)
			}
		}
		return out, metadata, err
	})
	send := func(ctx context.Context, in *s3.GetBucketVersioningInput, _ ...func(*s3.Options)) (*s3.GetBucketVersioningOutput, error) {
		return s.client.GetBucketVersioning(ctx, in, s3.WithAPIOptions(func(stack *middleware.Stack) error {
			return errors.Join(stack.Finalize.Insert(address, "Signing", middleware.Before), stack.Deserialize.Add(keep, middleware.After))
		}))
	}
	if _, err = request(ctx, s, send, &s3.GetBucketVersioningInput{Bucket: &s.bucket}); err != nil {
		return document{}, &fetchError{err}
	}
	return d, nil
}

// cutOff is the failure to read a body. Its method has request try again.
type cutOff struct{ error }

func (*cutOff) RetryableError() bool { return true }

// fetchError leaves out the name of the operation that fetch has borrowed.
type fetchError struct{ error }

func (e *fetchError) Unwrap() error { return e.error }
func (e *fetchError) Error() string {
	return strings.Replace(e.error.Error(), "operation error S3: GetBucketVersioning, ", "", 1)
}
