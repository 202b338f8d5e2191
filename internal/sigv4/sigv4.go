// Package sigv4 verifies AWS Signature Version 4 of HTTP
// requests, in header and query, and decodes the bodies that are signed with them.
//
// The canonical request is made here and not by the AWS SDK's signer, which decides by itself what it signs: never a
// Content-Length of 0 (s3cmd and the Java SDK do). The tests hold the two against each other.
//
// This package is an implementation detail of BucketDB and is not meant to be used as an API.
package sigv4

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/era"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	algorithm = "AWS4-HMAC-SHA256"
	terminal  = "aws4_request"
	// MaxSkew is how far a client's clock may be off.
	MaxSkew = 15 * time.Minute
	// MaxExpires bounds how long a presigned URL is good.
	MaxExpires = 7 * 24 * time.Hour

	timeFormat = "20060102T150405Z"
)

// Verifier verifies requests. It is safe for concurrent use.
type Verifier struct {
	// Secret returns the secret of an access key; KindPermission, KindUnauthenticated and KindNotFound say that there is no such key.
	Secret func(ctx context.Context, accessKey string) (string, error)
	// Region is the only one that requests may be signed for; "": any.
	Region string
	// Service is the one that requests have to be signed for; "": s3. What is signed for one door must not count at
	// another, where the same path means something else.
	Service string
	// Path is that of the request with its bucket, as it is sent, for signatures of version 2; nil: that of the URL.
	Path func(*http.Request) string
	// Payload is the SHA-256 of the body in hex, for a service whose clients sign that without sending it; "": they send it.
	Payload string
	// Now is the clock; nil: time.Now.
	Now func() time.Time
	// Dates, unless nil, replaces Now for signatures that have a date.
	Dates Dates
	// Caveat is added to the refusals that depend on the date.
	Caveat string
	// Keys saves deriving the signing key for each request; nil: it is derived.
	Keys *KeyCache
}

// Dates is a clock that may hold several dates to be possible.
type Dates interface {
	// DateFor returns the date by which to judge a signature, whose own date may be off by skew.
	DateFor(signature string, signed time.Time, skew time.Duration, isLink bool) time.Time
	// NoteSignature follows if the signature is valid by that date, and genuine.
	NoteSignature(signature string, signed, by time.Time)
}

// Signed is a request whose signature holds.
type Signed struct {
	AccessKey string
	Presigned bool
	// Region is the one that it was signed for; "" in version 2.
	Region string
	// Payload is what the signature says of the body: its SHA-256 in hex, or one of the constants.
	Payload string

	signer    signer
	signature string
}

// What x-amz-content-sha256 may be besides a hash.
const (
	UnsignedPayload          = "UNSIGNED-PAYLOAD"
	StreamingSigned          = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
	StreamingSignedTrailer   = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER"
	StreamingUnsignedTrailer = "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
)

// IsSigned reports whether a request claims to be signed, in whatever way of AWS: whether it is, Verify says.
func IsSigned(r *http.Request) bool {
	return strings.HasPrefix(r.Header.Get("Authorization"), "AWS") || isPresigned(r) || isV2(r)
}

func isPresigned(r *http.Request) bool {
	return strings.Contains(r.URL.RawQuery, "X-Amz-Signature=") || strings.Contains(r.URL.RawQuery, "X-Amz-Algorithm=")
}

// Token returns the session token in a request's header or query, or "".
func Token(r *http.Request) string {
	const name = "X-Amz-Security-Token"
	if values := r.Header[name]; len(values) > 0 {
		return values[0]
	}
	if !isPresigned(r) && !isV2(r) {
		return ""
	}
	q := r.URL.Query()
	return cmp.Or(q.Get(name), q.Get(strings.ToLower(name))) // version 2 has it in lower case
}

// Unsigned is a request without a signature, from nobody: only its body is yet to be verified, where it says something of it.
func Unsigned(r *http.Request) (*Signed, error) {
	payload, err := payloadOf(r.Header, nil, true)
	if err == nil && (payload == StreamingSigned || payload == StreamingSignedTrailer) {
		err = refuse(object.KindUnauthenticated, AccessDenied, "the body is signed, but the request is not")
	}
	return &Signed{Payload: payload}, err
}

// claim is what a request says of its signature.
type claim struct {
	accessKey, scope string // scope: date/region/service/aws4_request
	date, region     string
	service          string
	signedHeaders    string
	signature        string
	at               time.Time
	judgedBy         time.Time // the date by which it is valid
}

// Verify checks the signature of a request. What the signature says of the body is only believed when Body was read to its end.
func (v *Verifier) Verify(r *http.Request) (*Signed, error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, refuse(object.KindInvalid, InvalidURI, "the query is malformed: %v", err)
	}
	var c claim
	presigned := isPresigned(r)
	if isV2(r) && !presigned {
		return v.verifyV2(r, query)
	}
	if presigned {
		c, err = v.fromQuery(r, query)
	} else {
		c, err = v.fromHeader(r)
	}
	if err != nil {
		return nil, err
	}
	headers := strings.Split(c.signedHeaders, ";")
	if err := unsignedHeaders(r.Header, headers); err != nil {
		return nil, err
	}
	payload := v.Payload
	if payload == "" {
		if payload, err = payloadOf(r.Header, query, presigned); err != nil {
			return nil, err
		}
	}
	code := HeaderMalformed
	if presigned {
		code = QueryMalformed
	}
	as, err := v.signerOf(r.Context(), &c, code)
	if err != nil {
		return nil, err
	}
	s := &Signed{AccessKey: c.accessKey, Presigned: presigned, Region: c.region, Payload: payload, signature: c.signature, signer: as}
	for _, path := range canonicalPaths(r.URL) {
		if s.signer.matches(c.signature, s.signer.request(r, path, query, headers, payload)) {
			if v.Dates != nil {
				v.Dates.NoteSignature(c.signature, c.at, c.judgedBy)
			}
			return s, nil
		}
	}
	return nil, tell(refuse(object.KindUnauthenticated, Mismatch, "the signature does not match the request: check the secret key, and that no proxy changes the host, path or headers"),
		"AWSAccessKeyId", c.accessKey, "SignatureProvided", c.signature)
}

// VerifyText checks the signature of a text, which is all that a form in a browser has signed, and tells the access key. When it was signed
// does not matter: the text says how long it is good.
func (v *Verifier) VerifyText(ctx context.Context, algorithmName, credential, date, signature, text string) (accessKey string, err error) {
	var c claim
	if algorithmName != algorithm {
		return "", refuse(object.KindInvalid, InvalidArgument, "x-amz-algorithm %q is not supported; use %s", algorithmName, algorithm)
	}
	if err := c.readCredential(credential, cmp.Or(v.Service, "s3"), InvalidArgument); err != nil {
		return "", err
	}
	if c.at, err = time.Parse(timeFormat, date); err != nil || c.at.Format("20060102") != c.date {
		return "", refuse(object.KindInvalid, InvalidArgument, "x-amz-date must be written as YYYYMMDDTHHMMSSZ, on the day of the credential")
	}
	s, err := v.signerOf(ctx, &c, InvalidArgument)
	if err != nil {
		return "", err
	}
	if !s.matches(signature, hex.EncodeToString(mac(s.key, text))) {
		return "", tell(refuse(object.KindUnauthenticated, Mismatch, "the signature does not match the policy: check the secret key"), "AWSAccessKeyId", c.accessKey, "SignatureProvided", signature)
	}
	return c.accessKey, nil
}

// signerOf signs as who made a claim does, if it is one for this service and region.
func (v *Verifier) signerOf(ctx context.Context, c *claim, code Code) (signer, error) {
	if v.Region != "" && c.region != v.Region {
		return signer{}, refuse(object.KindInvalid, HeaderMalformed, "the region %q is wrong; expecting %q", c.region, v.Region)
	}
	secret, err := v.secret(ctx, c.accessKey)
	if err != nil {
		return signer{}, err
	}
	return newSigner(secret, *c, v.Keys), nil
}

func (v *Verifier) secret(ctx context.Context, accessKey string) (string, error) {
	secret, err := v.Secret(ctx, accessKey)
	switch object.KindOf(err) {
	case object.KindPermission, object.KindUnauthenticated, object.KindNotFound:
		return "", tell(refuse(object.KindUnauthenticated, UnknownKey, "there is no access key %q", accessKey), "AWSAccessKeyId", accessKey)
	}
	return secret, err
}

func (v *Verifier) now() time.Time {
	if v.Now != nil {
		return v.Now()
	}
	return time.Now()
}

// fromHeader reads "Authorization: AWS4-HMAC-SHA256 Credential=…, SignedHeaders=…, Signature=…".
func (v *Verifier) fromHeader(r *http.Request) (claim, error) {
	values := r.Header["Authorization"]
	if len(values) == 0 {
		return claim{}, refuse(object.KindUnauthenticated, AccessDenied, "the request is not signed")
	}
	c, err := parseAuthorization(strings.Join(values, ","), cmp.Or(v.Service, "s3"))
	if err != nil {
		return c, err
	}
	if c.at, err = timeOf(r.Header); err != nil {
		return c, err
	}
	if c.at.Format("20060102") != c.date {
		return c, refuse(object.KindInvalid, HeaderMalformed, "the credential's date, %s, differs from the request's", c.date)
	}
	c.judgedBy = v.dateFor(&c, false)
	if off := c.judgedBy.Sub(c.at); off.Abs() > MaxSkew {
		return c, refuse(object.KindUnauthenticated, Skewed, "the request's time differs from the server's by %v; up to %v is allowed: set the clock%s", off.Round(time.Second), MaxSkew, v.Caveat)
	}
	return c, nil
}

func (v *Verifier) dateFor(c *claim, isLink bool) time.Time {
	// A node binds a link to an era when it has dated that by Now.
	if _, bound := era.Split(c.region); v.Dates == nil || bound != 0 {
		return v.now()
	}
	return v.Dates.DateFor(c.signature, c.at, MaxSkew, isLink)
}

func parseAuthorization(header, service string) (c claim, err error) {
	rest, ours := strings.CutPrefix(header, algorithm)
	switch {
	case strings.HasPrefix(header, "AWS "):
		return c, refuse(object.KindInvalid, InvalidRequest, "The authorization mechanism you have provided is not supported. Please use %s.", algorithm)
	case !strings.Contains(header, " "):
		return c, tell(refuse(object.KindInvalid, InvalidArgument, "Authorization header is invalid -- one and only one ' ' (space) required."),
			"ArgumentName", "Authorization", "ArgumentValue", header)
	case !ours || rest == "" || rest[0] != ' ' && rest[0] != ',':
		scheme, _, _ := strings.Cut(header, " ")
		return c, tell(refuse(object.KindInvalid, InvalidArgument, "Unsupported Authorization Type"), "ArgumentName", "Authorization", "ArgumentValue", scheme)
	}
	fields := map[string]string{}
	for field := range strings.SplitSeq(rest, ",") {
		name, value, ok := strings.Cut(strings.TrimSpace(field), "=")
		if _, twice := fields[name]; !ok || value == "" || twice {
			return c, malformed(HeaderMalformed, "the authorization component %q is malformed.", field)
		}
		fields[name] = value
	}
	if len(fields) < 3 {
		return c, malformed(HeaderMalformed, "the authorization header requires three components: Credential, SignedHeaders, and Signature.")
	}
	for _, name := range []string{"Credential", "SignedHeaders", "Signature"} {
		if fields[name] == "" {
			return c, malformed(HeaderMalformed, "missing %s.", name)
		}
	}
	if err := c.readCredential(fields["Credential"], service, HeaderMalformed); err != nil {
		return c, err
	}
	c.signedHeaders, c.signature = fields["SignedHeaders"], fields["Signature"]
	return c, c.check(HeaderMalformed)
}

// malformed refuses a credential in Amazon's words.
func malformed(code Code, format string, args ...any) error {
	prefix := ""
	switch code {
	case HeaderMalformed:
		prefix = "The authorization header is malformed; "
	case QueryMalformed:
		prefix = "Error parsing the X-Amz-Credential parameter; "
	}
	return refuse(object.KindInvalid, code, "%s", prefix+fmt.Sprintf(format, args...))
}

// readCredential reads KEY/DATE/REGION/SERVICE/aws4_request. A key may contain slashes.
func (c *claim) readCredential(credential, service string, code Code) error {
	parts := strings.Split(credential, "/")
	n := len(parts)
	switch {
	case n < 5, n > 5 && parts[n-1] != terminal:
		return malformed(code, `the Credential is mal-formed; expecting "<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/%s".`, terminal)
	case parts[n-1] != terminal:
		return malformed(code, "incorrect terminal %q. This endpoint uses %q.", parts[n-1], terminal)
	}
	c.accessKey, c.scope = strings.Join(parts[:n-4], "/"), strings.Join(parts[n-4:], "/")
	c.date, c.region, c.service = parts[n-4], parts[n-3], parts[n-2]
	if c.service != service {
		return malformed(code, "incorrect service %q. This endpoint belongs to %q.", c.service, service)
	}
	if _, err := time.Parse("20060102", c.date); err != nil {
		return malformed(code, `incorrect date format %q. This date in the credential must be in the format "yyyyMMdd".`, c.date)
	}
	if c.accessKey == "" {
		return malformed(code, "the Credential has no access key.")
	}
	return nil
}

func (c *claim) check(code Code) error {
	if len(c.signature) != 64 {
		return refuse(object.KindInvalid, code, "the signature is not 64 hex digits")
	}
	headers := strings.Split(c.signedHeaders, ";")
	if !slices.Contains(headers, "host") {
		return refuse(object.KindInvalid, code, "the signed headers %q do not contain host", c.signedHeaders)
	}
	return nil
}

// timeOf is when a request was signed: x-amz-date, or Date.
func timeOf(h http.Header) (time.Time, error) {
	if v := h.Get("X-Amz-Date"); v != "" {
		if t, err := time.Parse(timeFormat, v); err == nil {
			return t, nil
		}
	}
	if t, err := http.ParseTime(h.Get("Date")); err == nil {
		return t.UTC(), nil
	}
	return time.Time{}, refuse(object.KindUnauthenticated, AccessDenied, "AWS authentication requires a valid Date or x-amz-date header.")
}

// fromQuery reads the parameters of a presigned URL.
func (v *Verifier) fromQuery(r *http.Request, q url.Values) (c claim, err error) {
	for _, name := range []string{"X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Date", "X-Amz-Expires", "X-Amz-SignedHeaders", "X-Amz-Signature"} {
		if len(q[name]) != 1 || q[name][0] == "" {
			return c, refuse(object.KindInvalid, QueryMalformed, "Query-string authentication version 4 requires the X-Amz-Algorithm, X-Amz-Credential, X-Amz-Signature, X-Amz-Date, X-Amz-SignedHeaders, and X-Amz-Expires parameters.")
		}
	}
	if len(r.Header["Authorization"]) > 0 {
		return c, refuse(object.KindInvalid, InvalidRequest, "only one signing method is allowed, but the request has both a query signature and an Authorization header")
	}
	if a := q.Get("X-Amz-Algorithm"); a != algorithm {
		return c, refuse(object.KindInvalid, QueryMalformed, "X-Amz-Algorithm only supports %q", algorithm)
	}
	if err := c.readCredential(q.Get("X-Amz-Credential"), cmp.Or(v.Service, "s3"), QueryMalformed); err != nil {
		return c, err
	}
	c.signedHeaders, c.signature = q.Get("X-Amz-SignedHeaders"), q.Get("X-Amz-Signature")
	if err := c.check(QueryMalformed); err != nil {
		return c, err
	}
	if c.at, err = time.Parse(timeFormat, q.Get("X-Amz-Date")); err != nil {
		return c, refuse(object.KindInvalid, QueryMalformed, `X-Amz-Date must be in the ISO8601 Long Format "yyyyMMdd'T'HHmmss'Z'"`)
	}
	if day := c.at.Format("20060102"); day != c.date {
		return c, refuse(object.KindInvalid, QueryMalformed, "Invalid credential date %q. This date is not the same as X-Amz-Date: %q.", c.date, day)
	}
	seconds, err := strconv.ParseInt(q.Get("X-Amz-Expires"), 10, 64)
	switch {
	case err != nil:
		return c, refuse(object.KindInvalid, QueryMalformed, "X-Amz-Expires should be a number")
	case seconds < 0:
		return c, refuse(object.KindInvalid, QueryMalformed, "X-Amz-Expires must be non-negative")
	case seconds > int64(MaxExpires/time.Second):
		return c, refuse(object.KindInvalid, QueryMalformed, "X-Amz-Expires must be less than a week (in seconds); that is, the given X-Amz-Expires must be less than %d seconds", MaxExpires/time.Second)
	}
	now := v.dateFor(&c, true)
	c.judgedBy = now
	if now.Before(c.at.Add(-MaxSkew)) {
		return c, refuse(object.KindUnauthenticated, AccessDenied, "the request is not valid yet%s", v.Caveat)
	}
	if end := c.at.Add(time.Duration(seconds) * time.Second); now.After(end) {
		return c, tell(refuse(object.KindUnauthenticated, AccessDenied, "Request has expired.%s", v.Caveat),
			"X-Amz-Expires", q.Get("X-Amz-Expires"), "Expires", end.UTC().Format(time.RFC3339), "ServerTime", now.UTC().Format(time.RFC3339))
	}
	return c, nil
}

// unsignedHeaders refuses headers that mean something to the service and that the signature does not cover: anybody on the way could have added them.
func unsignedHeaders(h http.Header, signed []string) error {
	var added []string
	for name := range h {
		if lower := strings.ToLower(name); strings.HasPrefix(lower, "x-amz-") && !slices.Contains(signed, lower) {
			added = append(added, lower)
		}
	}
	if len(added) == 0 {
		return nil
	}
	slices.Sort(added)
	return tell(refuse(object.KindUnauthenticated, AccessDenied, "There were headers present in the request which were not signed"), "HeadersNotSigned", strings.Join(added, ", "))
}

// payloadOf is what the request says of its body.
func payloadOf(h http.Header, q url.Values, presigned bool) (string, error) {
	payload := h.Get("X-Amz-Content-Sha256")
	if payload == "" && presigned {
		if payload = q.Get("X-Amz-Content-Sha256"); payload == "" {
			return UnsignedPayload, nil
		}
	}
	switch payload {
	case "":
		return "", refuse(object.KindInvalid, InvalidRequest, "missing required header for this request: x-amz-content-sha256")
	case UnsignedPayload, StreamingSigned, StreamingSignedTrailer, StreamingUnsignedTrailer:
		return payload, nil
	}
	if !isHash(payload) {
		return "", refuse(object.KindInvalid, InvalidArgument, "x-amz-content-sha256 must be %s, %s, %s, %s or a valid sha256 value",
			UnsignedPayload, StreamingUnsignedTrailer, StreamingSigned, StreamingSignedTrailer)
	}
	return payload, nil
}

func isHash(s string) bool {
	return len(s) == 64 && strings.Trim(s, "0123456789abcdefABCDEF") == ""
}
