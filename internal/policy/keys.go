package policy

import (
	"crypto/tls"
	"maps"
	"math"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The condition keys that end in the name of a tag.
const (
	existingTag = "s3:existingobjecttag/"
	requestTag  = "s3:requestobjecttag/"
)

// canonicalKey is a condition key in lower case, except for the name of a tag.
func canonicalKey(key string) string {
	if name, tag, found := strings.Cut(key, "/"); found {
		return strings.ToLower(name) + "/" + tag
	}
	return strings.ToLower(key)
}

// kindOf is the kind of a canonical key's values; false: the key is not supported.
func kindOf(key string) (kind, bool) {
	switch key {
	case "aws:sourceip":
		return address, true
	case "aws:principalisawsservice", "aws:securetransport", "aws:viaawsservice", "s3:objectcreationoperation":
		return truth, true
	case "aws:currenttime", "s3:object-lock-retain-until-date":
		return date, true
	case "aws:epochtime", "s3:max-keys", "s3:object-lock-remaining-retention-days", "s3:signatureage", "s3:tlsversion":
		return number, true
	case "aws:principalarn", "aws:principaltype", "aws:userid", "s3:authtype", "s3:if-match", "s3:if-none-match",
		"s3:object-lock-legal-hold", "s3:object-lock-mode", "s3:requestobjecttagkeys", "s3:signatureversion", "s3:versionid",
		"s3:x-amz-grant-full-control", "s3:x-amz-grant-read", "s3:x-amz-grant-read-acp", "s3:x-amz-grant-write",
		"s3:x-amz-grant-write-acp", "s3:x-amz-object-ownership", "s3:x-amz-server-side-encryption-aws-kms-key-id",
		"s3:x-amz-server-side-encryption-customer-algorithm", "s3:x-amz-website-redirect-location",
		"aws:username", "aws:useragent", "aws:referer", "s3:prefix", "s3:delimiter", "s3:x-amz-acl", "s3:x-amz-copy-source",
		"s3:x-amz-metadata-directive", "s3:x-amz-server-side-encryption", "s3:x-amz-storage-class", "s3:x-amz-content-sha256":
		return text, true
	}
	if name, tag, _ := strings.Cut(key, "/"); tag != "" {
		return text, name+"/" == existingTag || name+"/" == requestTag
	}
	return 0, false
}

// present is a list of one value, or of none if the value is empty.
func present(value string) []string {
	if value == "" {
		return nil
	}
	return []string{value}
}

// values are those that the request has for a canonical key.
func (r *Request) values(key string) []string {
	switch key {
	case "aws:username", "aws:userid":
		return present(r.User)
	case "aws:principalarn":
		if r.User == "" {
			return nil
		}
		return present(arnIAM + ":user/" + r.User)
	case "aws:principaltype":
		if r.User == "" {
			return present("Anonymous")
		}
		return present("User")
	case "aws:principalisawsservice", "aws:viaawsservice":
		return present("false")
	case "aws:currenttime":
		return present(r.now().UTC().Format(time.RFC3339Nano))
	case "aws:epochtime":
		return present(strconv.FormatInt(r.now().Unix(), 10))
	case "s3:versionid":
		return present(r.Version)
	case "s3:objectcreationoperation":
		return present(strconv.FormatBool(!slices.Contains([]string{"CreateMultipartUpload", "UploadPart", "UploadPartCopy"}, r.Operation)))
	}
	if tag, ok := strings.CutPrefix(key, existingTag); ok && r.Tags != nil {
		raw, _ := r.Tags() // whoever supplies Tags handles its error
		return parseTags(string(raw))[tag]
	}
	if r.HTTP == nil {
		return nil
	}
	return r.httpValues(key)
}

// parseTags returns the tags that can be decoded. A request with others is refused anyway.
func parseTags(encoded string) url.Values {
	tags, _ := url.ParseQuery(encoded)
	return tags
}

// first keeps the first value of a header or parameter, which is the one that takes effect.
func first(values []string) []string { return values[:min(1, len(values))] }

func (r *Request) httpValues(key string) []string {
	switch key {
	case "aws:sourceip":
		from, err := netip.ParseAddrPort(r.HTTP.RemoteAddr)
		if err != nil {
			return nil
		}
		return present(from.Addr().Unmap().WithZone("").String())
	case "aws:securetransport":
		return present(strconv.FormatBool(r.HTTP.TLS != nil))
	case "s3:tlsversion":
		if r.HTTP.TLS == nil {
			return nil
		}
		return present(strings.TrimPrefix(tls.VersionName(r.HTTP.TLS.Version), "TLS "))
	case "s3:prefix", "s3:delimiter", "s3:max-keys":
		return first(r.Query[strings.TrimPrefix(key, "s3:")])
	case "aws:useragent":
		return first(r.HTTP.Header["User-Agent"])
	case "aws:referer":
		return first(r.HTTP.Header["Referer"])
	case "s3:if-match", "s3:if-none-match":
		return first(r.HTTP.Header.Values(strings.TrimPrefix(key, "s3:")))
	}
	if r.REST {
		return nil
	}
	return r.s3Values(key)
}

// s3Values are the values that only a request of the S3 API has.
func (r *Request) s3Values(key string) []string {
	stated := r.Stated
	if stated == nil {
		stated = func() http.Header { return r.HTTP.Header }
	}
	switch key {
	case "s3:authtype", "s3:signatureversion", "s3:signatureage":
		return present(r.signature(key))
	case "s3:requestobjecttagkeys":
		return slices.Collect(maps.Keys(parseTags(stated().Get("X-Amz-Tagging"))))
	case "s3:object-lock-legal-hold", "s3:object-lock-mode", "s3:object-lock-retain-until-date":
		return present(stated().Get("x-amz-" + strings.TrimPrefix(key, "s3:")))
	case "s3:object-lock-remaining-retention-days":
		until, err := time.Parse(time.RFC3339, stated().Get("X-Amz-Object-Lock-Retain-Until-Date"))
		if err != nil {
			return nil
		}
		return present(strconv.Itoa(int(math.Ceil(until.Sub(r.now()).Hours() / 24))))
	}
	if tag, ok := strings.CutPrefix(key, requestTag); ok {
		return parseTags(stated().Get("X-Amz-Tagging"))[tag]
	}
	if header, ok := strings.CutPrefix(key, "s3:x-amz-"); ok {
		return first(r.HTTP.Header.Values("x-amz-" + header))
	}
	return nil
}

// signature is the value of a key that describes how the request was signed, or "".
func (r *Request) signature(key string) string {
	if r.User == "" {
		return ""
	}
	authType, version, date := "REST-QUERY-STRING", "AWS4-HMAC-SHA256", r.Query.Get("X-Amz-Date")
	switch {
	case r.Operation == "PostObject":
		authType, date = "POST", r.HTTP.Header.Get("X-Amz-Date")
		if r.HTTP.Header.Get("X-Amz-Signature") == "" {
			version, date = "AWS", ""
		}
	case r.HTTP.Header.Get("Authorization") != "":
		authType, date = "REST-HEADER", r.HTTP.Header.Get("X-Amz-Date")
	case r.Query.Has("AWSAccessKeyId"):
		version, date = "AWS", ""
	}
	switch key {
	case "s3:authtype":
		return authType
	case "s3:signatureversion":
		return version
	}
	at, err := time.Parse("20060102T150405Z", date)
	if err != nil {
		return ""
	}
	return strconv.FormatInt(r.now().Sub(at).Milliseconds(), 10)
}

func (r *Request) now() time.Time {
	if r.Now == nil {
		return time.Now()
	}
	return r.Now()
}
