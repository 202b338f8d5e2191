package s3import

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/logging"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// SourceOptions say how to reach the source. What is empty is found as AWS's tools find it.
type SourceOptions struct {
	Endpoint, Region, Profile          string
	AccessKey, SecretKey, SessionToken string
	Unsigned                           bool
	RetryFor                           time.Duration // how long to wait for a source that throttles or is unreachable
	Logger                             *slog.Logger
}

const (
	readTimeout  = time.Minute // for the source to send its next byte
	firstPause   = 100 * time.Millisecond
	longestPause = 10 * time.Second
	// sourceTries bounds the attempts after a failure that does not say "later", such as a 500.
	sourceTries = 4
)

// Source is the bucket that an import copies from. It is safe for concurrent use.
type Source struct {
	*store
	bucket string
}

// store is what the buckets of a source share.
type store struct {
	client   *s3.Client
	host     string
	retryFor time.Duration
	log      *slog.Logger
	warning  rate.Sometimes
	served   atomic.Int64 // requests that succeeded
}

// OpenSource finds the endpoint, region and credentials of the source as AWS's tools do.
func OpenSource(ctx context.Context, bucket string, o SourceOptions) (*Source, error) {
	options := []func(*config.LoadOptions) error{
		config.WithRegion(o.Region), config.WithSharedConfigProfile(o.Profile), config.WithLogger(logging.Nop{}),
		config.WithHTTPClient(awshttp.NewBuildableClient().WithReadTimeout(readTimeout)),
	}
	if o.Unsigned {
		options = append(options, config.WithCredentialsProvider(aws.AnonymousCredentials{}))
	} else if o.AccessKey != "" && o.Profile == "" {
		if o.SecretKey == "" {
			return nil, errors.New("AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not")
		}
		options = append(options, config.WithCredentialsProvider(credentials.NewStaticCredentialsProvider(o.AccessKey, o.SecretKey, o.SessionToken)))
	}
	cfg, err := config.LoadDefaultConfig(ctx, options...)
	if err != nil {
		return nil, fmt.Errorf("the AWS configuration: %w", err)
	}
	cfg.Region = cmp.Or(cfg.Region, "us-east-1")
	endpoint := cmp.Or(o.Endpoint, aws.ToString(s3.NewFromConfig(cfg).Options().BaseEndpoint))
	u, err := url.Parse(endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, cli.Usagef("--from-s3 is %q; give the URL of the other store, such as http://minio:9000 or https://s3.amazonaws.com", endpoint)
	}
	// The SDK's last resort is the role of an EC2 instance, which is of use at Amazon only.
	if aws.IsCredentialsProvider(cfg.Credentials, (*ec2rolecreds.Provider)(nil)) {
		if !strings.HasSuffix(u.Hostname(), ".amazonaws.com") {
			cfg.Credentials = aws.AnonymousCredentials{}
		} else if _, err := cfg.Credentials.Retrieve(ctx); err != nil {
			cfg.Credentials = aws.AnonymousCredentials{}
		}
	}
	client := s3.NewFromConfig(cfg, func(o *s3.Options) {
		o.Retryer, o.RetryMaxAttempts = aws.NopRetryer{}, 0 // request retries
		o.BaseEndpoint, o.UsePathStyle = &endpoint, true
		if u.Host == "s3.amazonaws.com" { // serves us-east-1 only; the SDK knows the endpoint of each region
			o.BaseEndpoint, o.UsePathStyle = nil, false
		}
	})
	return &Source{&store{client: client, host: u.Host, retryFor: o.RetryFor, log: o.Logger, warning: rate.Sometimes{Interval: time.Minute}}, bucket}, nil
}

// accessKey is the one with which requests are signed, or "".
func (s *store) accessKey(ctx context.Context) string {
	if provider := s.client.Options().Credentials; provider != nil {
		if c, err := provider.Retrieve(ctx); err == nil {
			return c.AccessKeyID
		}
	}
	return ""
}

// buckets returns the creation date of each bucket that the source shows, or "" if it tells none. A source may ignore
// the prefix, which is nil for all buckets.
func (s *Source) buckets(ctx context.Context, prefix *string) (map[string]string, error) {
	in, tokens, created := &s3.ListBucketsInput{Prefix: prefix}, map[string]bool{}, map[string]string{}
	for {
		out, err := request(ctx, s, s.client.ListBuckets, in)
		if err != nil {
			return nil, fmt.Errorf("listing the buckets of the source: %w", err)
		}
		for _, b := range out.Buckets {
			date := ""
			if at := aws.ToTime(b.CreationDate); at.Unix() > 0 {
				date = at.UTC().Format(time.RFC3339Nano)
			}
			created[aws.ToString(b.Name)] = date
		}
		switch token := aws.ToString(out.ContinuationToken); {
		case token == "":
			return created, nil
		case tokens[token]:
			return nil, errors.New("the listing of the source's buckets is truncated, and does not continue")
		default:
			tokens[token], in.ContinuationToken = true, &token
		}
	}
}

// deniedAdvice is the advice for a 403 from the source.
const deniedAdvice = "The source denies access. Check the credentials in AWS_ACCESS_KEY_ID, --profile or ~/.aws; " +
	"--no-sign-request reads a public bucket without them."

// errSourceDown ends an import: the source has served no request for --retry-for.
var errSourceDown = errors.New("the source is throttling or unreachable")

// request sends one request to the source. While the source throttles or is unreachable it waits,
// with growing pauses, for up to RetryFor.
func request[In, Out any](ctx context.Context, s *Source, send func(context.Context, *In, ...func(*s3.Options)) (*Out, error), in *In) (*Out, error) {
	deadline, served := time.Now().Add(s.retryFor), s.served.Load()
	for failures, pauses := 0, wait.Doubling(firstPause*3/4, longestPause*3/4, 1.0/3); ; { // half of each pause, or more
		out, err := send(ctx, in)
		if err == nil {
			s.served.Add(1)
			return out, nil
		}
		delay := pauses.NextBackOff()
		switch {
		case ctx.Err() != nil:
			return nil, err
		case !s.isTemporary(err):
			if failures++; failures == sourceTries || retry.IsErrorRetryables(retry.DefaultRetryables).IsErrorRetryable(err) != aws.TrueTernary {
				return nil, err
			}
		case time.Now().Before(deadline):
			s.warning.Do(func() { s.log.Warn("waiting for the source", "up_to", s.retryFor, "error", err) })
			delay = min(max(delay, retryAfter(err)), time.Until(deadline))
		case s.served.Load() == served:
			return nil, fmt.Errorf("%w, for longer than --retry-for (%v): %w", errSourceDown, s.retryFor, err)
		default:
			return nil, err // other objects are being served
		}
		if err := wait.Sleep(ctx, delay); err != nil {
			return nil, err
		}
	}
}

// isTemporary reports whether err is throttling or an outage.
func (s *Source) isTemporary(err error) bool {
	switch statusOf(err) {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return s.served.Load() > 0 // before that, the address is probably wrong
	}
	return retry.IsErrorThrottles(retry.DefaultThrottles).IsErrorThrottle(err) == aws.TrueTernary
}

func responseOf(err error) *http.Response {
	if e, ok := errors.AsType[*smithyhttp.ResponseError](err); ok && e.Response != nil && e.Response.Response != nil {
		return e.Response.Response
	}
	return &http.Response{}
}

// statusOf is the HTTP status of the source's response; 0: there was none.
func statusOf(err error) int { return responseOf(err).StatusCode }

func retryAfter(err error) time.Duration {
	value := responseOf(err).Header.Get("Retry-After")
	if seconds, err := strconv.ParseInt(value, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil {
		return time.Until(at)
	}
	return 0
}

// isAbsent reports whether the response to a request for tags or a lock means that there is none,
// or that the source has no such thing. One that does not know the request may send the object.
func isAbsent(err error) bool {
	code := codeOf(err)
	switch code {
	case "AccessDenied", "ExpiredToken", "InvalidToken", "RequestTimeout", "NoSuchBucket":
		return false
	}
	switch statusOf(err) {
	case http.StatusBadRequest, http.StatusNotFound: // without a code, it may be a proxy's
		return code != "" && !errors.Is(err, errSourceDown)
	case http.StatusOK, http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return !errors.Is(err, errSourceDown)
	}
	return false
}

// codeOf is the S3 error code in the body of the source's response; "": it has none.
func codeOf(err error) string {
	e, ok := errors.AsType[smithy.APIError](err)
	if !ok {
		return ""
	}
	// For a body without a code the SDK makes one up: "UnknownError", or the text of the status.
	status := http.StatusText(statusOf(err))
	if e.ErrorCode() == "UnknownError" || e.ErrorCode() == strings.ReplaceAll(status, " ", "") && e.ErrorMessage() == status {
		return ""
	}
	return e.ErrorCode()
}
