package s3

import (
	"maps"
	"net/http"
	"slices"
	"strings"
)

// A request is understood whole or refused. This file decides that for the query and the headers;
// xml.go does it for request bodies.

const amzPrefix = "x-amz-"

// parametersOf lists the query parameters that an operation reads, other than its sub-resource.
func parametersOf(operation string) []string {
	switch operation {
	case "ListBuckets":
		return []string{"bucket-region", "continuation-token", "max-buckets", "prefix"}
	case "ListObjects":
		return []string{"delimiter", "encoding-type", "marker", "max-keys", "prefix"}
	case "ListObjectsV2":
		return []string{"continuation-token", "delimiter", "encoding-type", "fetch-owner", "max-keys", "prefix", "start-after"}
	case "ListObjectVersions":
		return []string{"delimiter", "encoding-type", "key-marker", "max-keys", "prefix", "version-id-marker"}
	case "ListMultipartUploads":
		return []string{"delimiter", "encoding-type", "key-marker", "max-uploads", "prefix", "upload-id-marker"}
	case "ListParts":
		return []string{"encoding-type", "max-parts", "part-number-marker"}
	case "GetObject", "HeadObject":
		return []string{"partNumber", "versionId", "response-cache-control", "response-content-disposition",
			"response-content-encoding", "response-content-language", "response-content-type", "response-expires"}
	case "UploadPart", "UploadPartCopy":
		return []string{"partNumber"}
	case "DeleteObject", "GetObjectAttributes", "GetObjectAcl", "PutObjectAcl", "GetObjectTagging", "PutObjectTagging",
		"DeleteObjectTagging", "GetObjectRetention", "PutObjectRetention", "GetObjectLegalHold", "PutObjectLegalHold", "RestoreObject":
		return []string{"versionId"}
	case "ListBucketInventoryConfigurations", "ListBucketAnalyticsConfigurations", "ListBucketMetricsConfigurations",
		"ListBucketIntelligentTieringConfigurations":
		return []string{"continuation-token", "id"}
	case "DeleteBucketInventoryConfiguration", "DeleteBucketAnalyticsConfiguration", "DeleteBucketMetricsConfiguration",
		"DeleteBucketIntelligentTieringConfiguration":
		return []string{"id"}
	}
	return nil
}

// checkQuery refuses query parameters that the operation would otherwise ignore.
func (x *call) checkQuery() error {
	if len(x.query) == 0 {
		return nil
	}
	if x.query.Get("x-id") == "ListDirectoryBuckets" { // nothing else distinguishes it from ListBuckets
		return fail(codeNotImplemented, "directory buckets are not implemented")
	}
	known := parametersOf(x.operation)
	if s := subresource(x.key, x.query); s != "" && x.bucket != "" {
		known = append(known, s)
	}
	for _, name := range slices.Sorted(maps.Keys(x.query)) {
		values := x.query[name]
		switch {
		case slices.Contains(known, name):
			if slices.ContainsFunc(values, func(v string) bool { return v != values[0] }) {
				return argument(name, values[0], "The query gives %s more than one value.", name)
			}
		case !x.harmlessParameter(name, known):
			return fail(codeNotImplemented, "the query parameter %q is not implemented for %s", name, x.operation)
		}
	}
	return nil
}

// harmlessParameter reports whether a parameter that the operation does not read can be ignored.
func (x *call) harmlessParameter(name string, known []string) bool {
	lower := strings.ToLower(name)
	presigned := x.query.Has("X-Amz-Signature") || x.query.Has("AWSAccessKeyId")
	is := func(other string) bool { return strings.EqualFold(name, other) }
	switch {
	case strings.HasPrefix(lower, amzPrefix):
		// In a presigned URL it stands for a header, and checkHeaders sees it. Elsewhere it has no effect.
		return presigned && implementedHeader(lower) || informationalHeader(lower)
	case strings.HasPrefix(lower, "x-"), lower == "traceparent", lower == "tracestate":
		return true // S3 reserves x-* for clients' own use in access logs
	case presigned && slices.ContainsFunc([]string{"AWSAccessKeyId", "Expires", "Signature", "Cache-Control", "Content-MD5", "Content-Type"}, is):
		return true // some SDKs repeat these headers in the URL
	case !x.reads(), slices.ContainsFunc(known, is), slices.ContainsFunc(selectors(x.key), is):
		return false
	}
	// A read may carry a cache buster. In a signed request, a bare word is a newer sub-resource.
	word := strings.Trim(lower, "abcdefghijklmnopqrstuvwxyz-") == "" && !strings.Contains(lower, "cache")
	return !word || x.query.Get(name) != "" || x.who.User == ""
}

func (x *call) reads() bool {
	return x.Request.Method == http.MethodGet || x.Request.Method == http.MethodHead
}

// checkHeaders refuses x-amz-* headers that are not implemented, and conditions that the operation
// would not evaluate.
func (x *call) checkHeaders() error {
	for name, values := range x.Request.Header {
		if !strings.HasPrefix(name, "X-Amz-") && !strings.HasPrefix(name, "If-") && name != "Content-Range" {
			continue
		}
		lower := strings.ToLower(name)
		supported := true
		if only, restricted := operationsOf(lower); restricted {
			supported = x.reads() || slices.Contains(only, x.operation)
		} else if lower == "x-amz-bucket-namespace" {
			supported = values[0] == "global"
		} else if lower == "x-amz-account-id" {
			supported = x.operation == controlListTags
		} else if lower == "x-amz-server-side-encryption-aws-kms-key-id" {
			supported = strings.Join(values, "") == ""
		} else if strings.HasPrefix(lower, amzPrefix) {
			supported = implementedHeader(lower)
		}
		if !supported {
			return tell(fail(codeNotImplemented, "the header %s is not implemented for %s", lower, x.operation), "Header", lower)
		}
	}
	return nil
}

// operationsOf lists the only writes that honor a header which limits what a request changes.
func operationsOf(header string) (operations []string, restricted bool) {
	switch header {
	case "if-match":
		return []string{"PutObject", "CopyObject", "CompleteMultipartUpload", "DeleteObject"}, true
	case "if-none-match":
		return []string{"PutObject", "CopyObject", "CompleteMultipartUpload"}, true
	case "if-modified-since", "if-unmodified-since", "content-range":
		return nil, true
	case "x-amz-if-match-size", "x-amz-if-match-last-modified-time":
		return []string{"DeleteObject"}, true
	case "x-amz-if-match-initiated-time":
		return []string{"AbortMultipartUpload"}, true
	case "x-amz-copy-source", "x-amz-copy-source-if-match", "x-amz-copy-source-if-none-match",
		"x-amz-copy-source-if-modified-since", "x-amz-copy-source-if-unmodified-since":
		return []string{"CopyObject", "UploadPartCopy"}, true
	case "x-amz-copy-source-range":
		return []string{"UploadPartCopy"}, true
	}
	return nil, false
}

// implementedHeader reports whether some operation honors an x-amz-* header, given in lower case.
// The others ignore it, as Amazon's do: clients repeat an object's description on each of its parts.
func implementedHeader(header string) bool {
	if _, restricted := operationsOf(header); restricted || informationalHeader(header) {
		return true
	}
	name := strings.TrimPrefix(header, amzPrefix)
	switch strings.TrimPrefix(name, "copy-source-") {
	case "server-side-encryption-customer-algorithm", "server-side-encryption-customer-key", "server-side-encryption-customer-key-md5":
		return true
	}
	switch name {
	case "acl", "bucket-namespace", "bucket-object-lock-enabled", "bypass-governance-retention", "decoded-content-length",
		"expected-bucket-owner", "max-parts", "metadata-directive", "mp-object-size", "object-attributes",
		"object-lock-legal-hold", "object-lock-mode", "object-lock-retain-until-date", "object-ownership",
		"part-number-marker", "server-side-encryption", "source-expected-bucket-owner", "storage-class",
		"tagging", "tagging-directive", "trailer", "website-redirect-location":
		return true
	}
	// The handlers refuse unknown checksums and grants by name.
	return strings.HasPrefix(name, "meta-") || strings.HasPrefix(name, "checksum-") || strings.HasPrefix(name, "grant-")
}

// informationalHeader reports whether an x-amz-* header leaves the outcome of a request unchanged.
func informationalHeader(header string) bool {
	name := strings.TrimPrefix(header, amzPrefix)
	switch name {
	case "algorithm", "content-sha256", "credential", "date", "expires", "region-set", "security-token", "signature", "signedheaders":
		return true // the signature
	case "api-version", "cf-id", "id-2", "request-id", "te", "user-agent":
		return true // the client or a proxy
	case "abort-date", "abort-rule-id", "access-point-alias", "archive-status", "bucket-arn", "bucket-region",
		"copy-source-version-id", "delete-marker", "expiration", "missing-meta", "mp-parts-count", "object-size",
		"replication-status", "request-charged", "restore", "tagging-count", "version-id":
		return true // headers of responses, which s3cmd modify sends back
	case "bucket-object-lock-token", "confirm-remove-self-bucket-access", "object-annotation-directive",
		"optional-object-attributes", "request-payer", "server-side-encryption-bucket-key-enabled",
		"skip-destination-validation", "transition-default-minimum-object-size":
		return true // options of features that no bucket has, so every value has the same effect
	}
	return strings.HasPrefix(name, "sdk-") || strings.Contains(name, "trace")
}

// checkRequest refuses a request of which the operation would ignore a part.
func (x *call) checkRequest() error {
	if err := x.checkQuery(); err != nil {
		return err
	}
	return x.checkHeaders()
}
