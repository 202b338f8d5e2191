package sigv4

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/net/http/httpguts"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Version 2 is for what boto3 makes of its own accord in the region us-east-1: presigned URLs and forms. Requests that are signed in
// their headers have to be of version 4, and so does everything for another service than S3, as version 2 does not say for which it is.

// isV2 reports whether a URL claims to be presigned with version 2.
func isV2(r *http.Request) bool { return strings.Contains(r.URL.RawQuery, "AWSAccessKeyId=") }

// signedByV2 are the parameters of a query that version 2 signs, if they are there. Everybody can add others to a URL, so there must be none.
func signedByV2(name string) bool {
	return strings.HasPrefix(name, "response-") || slices.Contains([]string{"acl", "cors", "delete", "lifecycle", "location", "logging", "notification", "partNumber", "policy", "requestPayment", "restore",
		"tagging", "torrent", "uploadId", "uploads", "versionId", "versioning", "versions", "website"}, name)
}

// verifyV2 checks the signature of a URL, and takes headers out of it that were signed there.
func (v *Verifier) verifyV2(r *http.Request, q url.Values) (*Signed, error) {
	for _, name := range []string{"AWSAccessKeyId", "Signature", "Expires"} {
		if len(q[name]) != 1 || q.Get(name) == "" {
			return nil, refuse(object.KindUnauthenticated, AccessDenied, "Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters")
		}
	}
	if v.Service != "" || len(r.Header["Authorization"]) > 0 {
		return nil, refuse(object.KindInvalid, InvalidRequest, "Signature Version 2 URLs are not accepted here: use %s", algorithm)
	}
	expires, err := strconv.ParseInt(q.Get("Expires"), 10, 64)
	now := v.now()
	switch {
	case err != nil || expires > now.Add(MaxExpires+MaxSkew).Unix():
		return nil, refuse(object.KindUnauthenticated, AccessDenied, "Expires must be a Unix time less than a week away%s", v.Caveat)
	case expires <= now.Unix():
		return nil, refuse(object.KindUnauthenticated, AccessDenied, "Request has expired.%s", v.Caveat)
	}
	var resource []string
	for name, values := range q {
		lower := strings.ToLower(name)
		switch {
		case name == "AWSAccessKeyId" || name == "Signature" || name == "Expires":
		case strings.Contains(name, "&"), !httpguts.ValidHeaderFieldName(name), strings.ContainsFunc(values[0], func(r rune) bool { return r == '&' || unicode.IsControl(r) }): // one value would be signed as two are
			return nil, refuse(object.KindUnauthenticated, AccessDenied, "the parameter %q has characters that are ambiguous in Signature Version 2: sign with %s", name, algorithm)
		case len(values) == 1 && signedByV2(name):
			if values[0] != "" {
				name += "=" + values[0]
			}
			resource = append(resource, name)
		case len(values) == 1 && (strings.HasPrefix(lower, "x-amz-") && !strings.HasPrefix(lower, "x-amz-copy-") || lower == "content-type" || lower == "content-md5"):
			if r.Header.Get(name) == "" { // otherwise the header is what has to be signed
				r.Header.Set(name, values[0])
			}
		default:
			return nil, refuse(object.KindUnauthenticated, AccessDenied, "Signature Version 2 does not cover the parameter %q: sign with %s (in boto3, signature_version=\"s3v4\")", name, algorithm)
		}
	}
	payload, err := payloadOf(r.Header, nil, true)
	if err == nil && (payload == StreamingSigned || payload == StreamingSignedTrailer) {
		err = refuse(object.KindInvalid, InvalidRequest, "a body with signed chunks needs a request signed with %s", algorithm)
	}
	if err != nil {
		return nil, err
	}
	path := r.URL.EscapedPath()
	if v.Path != nil {
		path = v.Path(r)
	}
	if slices.Sort(resource); len(resource) > 0 {
		path += "?" + strings.Join(resource, "&")
	}
	text := strings.Join([]string{r.Method, r.Header.Get("Content-Md5"), r.Header.Get("Content-Type"), q.Get("Expires"), amzHeaders(r.Header) + path}, "\n")
	if err := v.VerifyTextV2(r.Context(), q.Get("AWSAccessKeyId"), q.Get("Signature"), text); err != nil {
		return nil, err
	}
	return &Signed{AccessKey: q.Get("AWSAccessKeyId"), Presigned: true, Payload: payload}, nil
}

// amzHeaders are all of x-amz-*, a line each.
func amzHeaders(h http.Header) string {
	var lines []string
	for name, values := range h {
		if strings.HasPrefix(name, "X-Amz-") {
			lines = append(lines, strings.ToLower(name)+":"+strings.Join(values, ",")+"\n")
		}
	}
	slices.SortFunc(lines, func(a, b string) int {
		x, _, _ := strings.Cut(a, ":")
		y, _, _ := strings.Cut(b, ":")
		return cmp.Compare(x, y)
	})
	return strings.Join(lines, "")
}

// VerifyTextV2 is nil if a text, such as the policy of a form, has the signature of a key.
func (v *Verifier) VerifyTextV2(ctx context.Context, accessKey, signature, text string) error {
	secret, err := v.secret(ctx, accessKey)
	if err != nil {
		return err
	}
	h := hmac.New(sha1.New, []byte(secret))
	h.Write([]byte(text))
	if given, err := base64.StdEncoding.DecodeString(signature); err != nil || !hmac.Equal(given, h.Sum(nil)) {
		return refuse(object.KindUnauthenticated, Mismatch, "the signature does not match: check the secret key") // that may hold a client's key for encryption
	}
	return nil
}
