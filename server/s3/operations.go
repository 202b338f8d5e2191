package s3

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/skshohagmiah/bucketdb/server/auth"
)

// operation is one of S3's.
type operation struct {
	name  string
	needs auth.Action // in the bucket, or one of those below
	serve func(*call) error
}

const (
	aUser      auth.Action = 0   // whoever is known; the operation looks at what it shows and does
	eachKey    auth.Action = 254 // the operation asks about each key that it names
	asksNobody auth.Action = 255 // the operation finds out by itself who may do it
)

const unknownOperation = "Unknown"

// operations are those that there are, by method, by what the path names (service, bucket or object), and by the
// parameter of the query that selects them.
func operations() map[string]operation {
	cors, rules, block, cycle, owning := corsDocument(), policyDocument(), blockDocument(), lifecycleDocument(), ownershipDocument()
	return map[string]operation{
		"GET service": {"ListBuckets", aUser, as(bucketCall.listBuckets)},

		"PUT bucket":                        {"CreateBucket", aUser, as(bucketCall.createBucket)},
		"HEAD bucket":                       {"HeadBucket", auth.Read, as(bucketCall.headBucket)},
		"DELETE bucket":                     {"DeleteBucket", auth.Own, as(bucketCall.deleteBucket)},
		"GET bucket":                        {"ListObjects", auth.Read, as(listCall.listObjects)},
		"GET bucket list-type":              {"ListObjectsV2", auth.Read, as(listCall.listObjectsV2)},
		"GET bucket versions":               {"ListObjectVersions", auth.Read, as(listCall.listVersions)},
		"GET bucket uploads":                {"ListMultipartUploads", auth.Read, as(uploadCall.listUploads)},
		"POST bucket":                       {"PostObject", asksNobody, as(objectCall.postObject)},
		"POST bucket delete":                {"DeleteObjects", eachKey, as(objectCall.deleteObjects)},
		"GET bucket location":               {"GetBucketLocation", auth.Read, as(bucketCall.location)},
		"GET bucket versioning":             {"GetBucketVersioning", auth.Read, as(listCall.getVersioning)},
		"PUT bucket versioning":             {"PutBucketVersioning", auth.Own, as(listCall.putVersioning)},
		"GET bucket acl":                    {"GetBucketAcl", auth.Read, as(metadataCall.getACL)},
		"PUT bucket acl":                    {"PutBucketAcl", auth.Own, as(metadataCall.putACL)},
		"GET bucket tagging":                {"GetBucketTagging", auth.Read, as(metadataCall.getTags)},
		"PUT bucket tagging":                {"PutBucketTagging", auth.Own, as(metadataCall.putTags)},
		"DELETE bucket tagging":             {"DeleteBucketTagging", auth.Own, as(metadataCall.deleteTags)},
		"GET bucket cors":                   {"GetBucketCors", auth.Read, cors.get},
		"PUT bucket cors":                   {"PutBucketCors", auth.Own, cors.put},
		"DELETE bucket cors":                {"DeleteBucketCors", auth.Own, cors.remove},
		"GET bucket policy":                 {"GetBucketPolicy", auth.Own, rules.get},
		"PUT bucket policy":                 {"PutBucketPolicy", auth.Own, rules.put},
		"DELETE bucket policy":              {"DeleteBucketPolicy", auth.Own, rules.remove},
		"GET bucket policyStatus":           {"GetBucketPolicyStatus", auth.Read, as(bucketCall.policyStatus)},
		"GET bucket lifecycle":              {"GetBucketLifecycleConfiguration", auth.Read, withMinimum(cycle.get)},
		"PUT bucket lifecycle":              {"PutBucketLifecycleConfiguration", auth.Own, withMinimum(cycle.put)},
		"DELETE bucket lifecycle":           {"DeleteBucketLifecycle", auth.Own, cycle.remove},
		"GET bucket encryption":             {"GetBucketEncryption", auth.Read, as(metadataCall.getEncryption)},
		"PUT bucket encryption":             {"PutBucketEncryption", auth.Own, as(metadataCall.putEncryption)},
		"DELETE bucket encryption":          {"DeleteBucketEncryption", auth.Own, as(metadataCall.deleteEncryption)},
		"GET bucket object-lock":            {"GetObjectLockConfiguration", auth.Read, as(metadataCall.getLocks)},
		"PUT bucket object-lock":            {"PutObjectLockConfiguration", auth.Own, as(metadataCall.putLocks)},
		"GET bucket replication":            {"GetBucketReplication", auth.Read, getAbsent(codeNoReplication)},
		"DELETE bucket replication":         {"DeleteBucketReplication", auth.Own, deleteAbsent},
		"GET bucket website":                {"GetBucketWebsite", auth.Read, getAbsent(codeNoWebsite)},
		"DELETE bucket website":             {"DeleteBucketWebsite", auth.Own, deleteAbsent},
		"GET bucket logging":                {"GetBucketLogging", auth.Read, getFixed("BucketLoggingStatus", "")},
		"PUT bucket logging":                {"PutBucketLogging", auth.Own, putDisabled("BucketLoggingStatus", "", "", "access logging to a bucket is not supported: start the nodes with --audit-log")},
		"GET bucket notification":           {"GetBucketNotificationConfiguration", auth.Read, getFixed("NotificationConfiguration", "")},
		"PUT bucket notification":           {"PutBucketNotificationConfiguration", auth.Own, putDisabled("NotificationConfiguration", "", "", "notification queues are not supported: set a webhook with 'bucketdb bucket webhook'")},
		"GET bucket accelerate":             {"GetBucketAccelerateConfiguration", auth.Read, getFixed("AccelerateConfiguration", "")},
		"PUT bucket accelerate":             {"PutBucketAccelerateConfiguration", auth.Own, putDisabled("AccelerateConfiguration", "Status", "Suspended", "transfer acceleration is not supported")},
		"GET bucket requestPayment":         {"GetBucketRequestPayment", auth.Read, getFixed("RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>")},
		"PUT bucket requestPayment":         {"PutBucketRequestPayment", auth.Own, putDisabled("RequestPaymentConfiguration", "Payer", "BucketOwner", "Requester Pays is not supported")},
		"GET bucket abac":                   {"GetBucketAbac", auth.Read, getFixed("AbacStatus", "<Status>Disabled</Status>")},
		"GET bucket inventory":              {"ListBucketInventoryConfigurations", auth.Read, listEmpty("ListInventoryConfigurationsResult")},
		"DELETE bucket inventory":           {"DeleteBucketInventoryConfiguration", auth.Own, listEmpty("")},
		"GET bucket analytics":              {"ListBucketAnalyticsConfigurations", auth.Read, listEmpty("ListBucketAnalyticsConfigurationResult")},
		"DELETE bucket analytics":           {"DeleteBucketAnalyticsConfiguration", auth.Own, listEmpty("")},
		"GET bucket metrics":                {"ListBucketMetricsConfigurations", auth.Read, listEmpty("ListMetricsConfigurationsResult")},
		"DELETE bucket metrics":             {"DeleteBucketMetricsConfiguration", auth.Own, listEmpty("")},
		"GET bucket intelligent-tiering":    {"ListBucketIntelligentTieringConfigurations", auth.Read, listEmpty("ListBucketIntelligentTieringConfigurationsOutput")},
		"DELETE bucket intelligent-tiering": {"DeleteBucketIntelligentTieringConfiguration", auth.Own, listEmpty("")},
		"GET bucket publicAccessBlock":      {"GetPublicAccessBlock", auth.Read, block.get},
		"PUT bucket publicAccessBlock":      {"PutPublicAccessBlock", auth.Own, block.put},
		"DELETE bucket publicAccessBlock":   {"DeletePublicAccessBlock", auth.Own, block.remove},
		"GET bucket ownershipControls":      {"GetBucketOwnershipControls", auth.Read, owning.get},
		"PUT bucket ownershipControls":      {"PutBucketOwnershipControls", auth.Own, owning.put},
		"DELETE bucket ownershipControls":   {"DeleteBucketOwnershipControls", auth.Own, owning.remove},

		"OPTIONS": {"Preflight", asksNobody, as(bucketCall.preflight)},

		"GET object":            {"GetObject", auth.Read, as(objectCall.getObject)},
		"HEAD object":           {"HeadObject", auth.Read, as(objectCall.headObject)},
		"PUT object":            {"PutObject", auth.Write, as(objectCall.putObject)},
		"PUT object copy":       {"CopyObject", auth.Write, as(objectCall.copyObject)},
		"DELETE object":         {"DeleteObject", auth.Write, as(objectCall.deleteObject)},
		"GET object attributes": {"GetObjectAttributes", auth.Read, as(objectCall.attributes)},
		"GET object acl":        {"GetObjectAcl", auth.Read, as(metadataCall.getACL)},
		"PUT object acl":        {"PutObjectAcl", auth.Own, as(metadataCall.putACL)},
		"GET object tagging":    {"GetObjectTagging", auth.Read, as(metadataCall.getTags)},
		"PUT object tagging":    {"PutObjectTagging", auth.Write, as(metadataCall.putTags)},
		"DELETE object tagging": {"DeleteObjectTagging", auth.Write, as(metadataCall.deleteTags)},
		"GET object retention":  {"GetObjectRetention", auth.Read, as(metadataCall.getRetention)},
		"PUT object retention":  {"PutObjectRetention", auth.Write, as(metadataCall.putRetention)},
		"GET object legal-hold": {"GetObjectLegalHold", auth.Read, as(metadataCall.getLegalHold)},
		"PUT object legal-hold": {"PutObjectLegalHold", auth.Write, as(metadataCall.putLegalHold)},
		"POST object restore":   {"RestoreObject", auth.Write, as(bucketCall.restore)},

		"POST object uploads":      {"CreateMultipartUpload", auth.Write, as(uploadCall.createUpload)},
		"PUT object uploadId":      {"UploadPart", auth.Write, as(uploadCall.uploadPart)},
		"PUT object uploadId copy": {"UploadPartCopy", auth.Write, as(uploadCall.uploadPartCopy)},
		"GET object uploadId":      {"ListParts", auth.Read, as(uploadCall.listParts)},
		"POST object uploadId":     {"CompleteMultipartUpload", auth.Write, as(uploadCall.completeUpload)},
		"DELETE object uploadId":   {"AbortMultipartUpload", auth.Write, as(uploadCall.abortUpload)},
	}
}

// actions are what the policies of buckets call an operation.
func (x *call) actions(op operation) []string {
	version := x.query.Get("versionId")
	list := []string{ofVersion(actionOf(op.name), version)}
	if op.name == "GetObjectAttributes" {
		list = append(list, ofVersion("s3:GetObject", version))
	}
	if op.needs == auth.Write && x.header("X-Amz-Tagging") != "" {
		list = append(list, "s3:PutObjectTagging")
	}
	if op.needs == auth.Write && x.header(headerLockMode)+x.header(headerLockUntil) != "" {
		list = append(list, "s3:PutObjectRetention")
	}
	if op.needs == auth.Write && x.header(headerLegalHold) != "" {
		list = append(list, "s3:PutObjectLegalHold")
	}
	return list
}

// ofVersion is what an action is called where it is about a version that is named.
func ofVersion(action, version string) string {
	switch action {
	case "s3:GetObject", "s3:GetObjectAttributes", "s3:GetObjectTagging", "s3:GetObjectAcl", "s3:PutObjectTagging", "s3:PutObjectAcl", "s3:DeleteObject", "s3:DeleteObjectTagging":
		if version != "" {
			name := strings.TrimPrefix(action, "s3:")
			verb, what, _ := strings.Cut(name, "Object")
			return "s3:" + verb + "ObjectVersion" + what
		}
	}
	return action
}

// actionOf is the action of an operation. Most have one of their own name.
func actionOf(operation string) string {
	switch operation {
	case "HeadObject":
		operation = "GetObject"
	case "CopyObject", "CreateMultipartUpload", "UploadPart", "UploadPartCopy", "CompleteMultipartUpload":
		operation = "PutObject"
	case "HeadBucket", "ListObjects", "ListObjectsV2":
		operation = "ListBucket"
	case "ListObjectVersions":
		operation = "ListBucketVersions"
	case "ListMultipartUploads":
		operation = "ListBucketMultipartUploads"
	case "ListParts":
		operation = "ListMultipartUploadParts"
	case "DeleteBucketOwnershipControls":
		operation = "PutBucketOwnershipControls"
	case controlListTags:
		operation = "GetBucketTagging"
	case "DeleteBucketTagging":
		operation = "PutBucketTagging"
	case "GetBucketCors":
		operation = "GetBucketCORS"
	case "PutBucketCors", "DeleteBucketCors":
		operation = "PutBucketCORS"
	case "GetBucketLifecycleConfiguration":
		operation = "GetLifecycleConfiguration"
	case "PutBucketLifecycleConfiguration", "DeleteBucketLifecycle":
		operation = "PutLifecycleConfiguration"
	case "GetBucketEncryption":
		operation = "GetEncryptionConfiguration"
	case "PutBucketEncryption", "DeleteBucketEncryption":
		operation = "PutEncryptionConfiguration"
	case "GetObjectLockConfiguration":
		operation = "GetBucketObjectLockConfiguration"
	case "PutObjectLockConfiguration":
		operation = "PutBucketObjectLockConfiguration"
	case "GetBucketReplication":
		operation = "GetReplicationConfiguration"
	case "DeleteBucketReplication":
		operation = "PutReplicationConfiguration"
	case "GetBucketNotificationConfiguration", "PutBucketNotificationConfiguration":
		operation = strings.TrimSuffix(operation, "Configuration")
	case "GetBucketAccelerateConfiguration", "PutBucketAccelerateConfiguration":
		operation = strings.Replace(operation, "Bucket", "", 1)
	case "ListBucketInventoryConfigurations", "ListBucketAnalyticsConfigurations", "ListBucketMetricsConfigurations", "ListBucketIntelligentTieringConfigurations":
		operation = "Get" + strings.TrimSuffix(strings.TrimPrefix(operation, "ListBucket"), "s")
	case "DeleteBucketInventoryConfiguration", "DeleteBucketAnalyticsConfiguration", "DeleteBucketMetricsConfiguration", "DeleteBucketIntelligentTieringConfiguration":
		operation = "Put" + strings.TrimPrefix(operation, "DeleteBucket")
	case "GetPublicAccessBlock":
		operation = "GetBucketPublicAccessBlock"
	case "PutPublicAccessBlock", "DeletePublicAccessBlock":
		operation = "PutBucketPublicAccessBlock"
	}
	return "s3:" + operation
}

// selectors are the parameters of a query that select an operation, whether there is one here or not.
func selectors(key string) []string {
	if key != "" {
		return []string{"uploads", "versions", "uploadId", "tagging", "acl", "attributes", "retention", "legal-hold", "restore", "select", "torrent", "renameObject", "encryption",
			"annotation", "part"}
	}
	return []string{"list-type", "versions", "uploads", "delete", "location", "versioning", "acl", "tagging", "cors", "policy", "policyStatus", "lifecycle", "encryption",
		"object-lock", "replication", "website", "logging", "notification", "accelerate", "publicAccessBlock", "ownershipControls", "requestPayment", "inventory",
		"analytics", "metrics", "intelligent-tiering", "metadataTable", "metadataConfiguration", "session", "abac",
		"default-storage-class", "metadataAnnotationTable", "metadataInventoryTable", "metadataJournalTable"}
}

// subresource is the first selector that a query has, or "".
func subresource(key string, q url.Values) string {
	for _, s := range selectors(key) {
		if q.Has(s) {
			return s
		}
	}
	return ""
}

// resourceOf is what a request's path names.
func resourceOf(bucket, key string) string {
	switch {
	case bucket == "":
		return "service"
	case key == "":
		return "bucket"
	}
	return "object"
}

// operation is the one that a request asks for, or the error that says that it is not done here.
func (g *Gateway) operation(r *http.Request, bucket, key string, q url.Values) (operation, error) {
	if r.Method == http.MethodOptions { // whatever the request will be that the browser asks for
		return g.table[r.Method], nil
	}
	what, s := r.Method+" "+resourceOf(bucket, key), subresource(key, q)
	selected := bucket != "" && s != ""
	if selected {
		what += " " + s
	}
	if r.Method == http.MethodPut && key != "" && !selected && q.Has("partNumber") { // it would replace the object with a part of it
		return operation{}, argument("partNumber", "partNumber", "This operation does not accept partNumber without uploadId")
	}
	const from = "X-Amz-Copy-Source"
	if r.Method == http.MethodPut && key != "" && (len(r.Header[from]) > 0 || len(hoisted(q)[from]) > 0) {
		what += " copy"
	}
	if op, ok := g.table[what]; ok {
		return op, nil
	}
	switch {
	case what == "GET object uploads":
		return operation{}, fail(codeInvalidRequest, "Key is not expected for the GET method ?uploads subresource")
	case what == "GET object versions":
		return operation{}, fail(codeInvalidRequest, "There is no such thing as the ?versions sub-resource for a key")
	case strings.HasSuffix(what, " copy"):
		return operation{}, argument("x-amz-copy-source", r.Header.Get("X-Amz-Copy-Source"), "You can only specify a copy source header for copy requests.")
	case selected:
		return operation{}, fail(codeNotImplemented, "%s is not implemented", what)
	}
	return operation{}, fail(codeMethodNotAllowed, "%s is not an S3 operation", what)
}

// as adapts a method of one family of operations to the table of operations.
func as[T ~struct{ *call }](method func(T) error) func(*call) error {
	return func(x *call) error { return method(T{x}) }
}
