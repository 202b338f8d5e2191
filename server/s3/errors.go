package s3

import (
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// code is the name of an error of S3.
type code string

// The codes, beside those of sigv4.
const (
	codeAccessDenied         code = "AccessDenied"
	codeAccessForbidden      code = "AccessForbidden"
	codeACLNotSupported      code = "AccessControlListNotSupported"
	codeBadDigest            code = "BadDigest"
	codeBadRequest           code = "BadRequest"
	codeBucketExists         code = "BucketAlreadyExists"
	codeBucketNotEmpty       code = "BucketNotEmpty"
	codeBucketYours          code = "BucketAlreadyOwnedByYou"
	codeConflict             code = "OperationAborted"
	codeTooLarge             code = "EntityTooLarge"
	codeTooSmall             code = "EntityTooSmall"
	codeIncompleteBody       code = "IncompleteBody"
	codeInsufficientStorage  code = "InsufficientStorage"
	codeQuotaExceeded        code = "QuotaExceeded"
	codeInternal             code = "InternalError"
	codeInvalidArgument      code = "InvalidArgument"
	codeInvalidBucketName    code = "InvalidBucketName"
	codeInvalidDigest        code = "InvalidDigest"
	codeInvalidPart          code = "InvalidPart"
	codeInvalidPartNumber    code = "InvalidPartNumber"
	codeInvalidPartOrder     code = "InvalidPartOrder"
	codeInvalidRange         code = "InvalidRange"
	codeInvalidRedirect      code = "InvalidRedirectLocation"
	codeInvalidRequest       code = "InvalidRequest"
	codeInvalidStorageClass  code = "InvalidStorageClass"
	codeInvalidTag           code = "InvalidTag"
	codeInvalidURI           code = "InvalidURI"
	codeKeyTooLong           code = "KeyTooLongError"
	codeMalformedACL         code = "MalformedACLError"
	codeMalformedXML         code = "MalformedXML"
	codeMalformedPolicy      code = "MalformedPolicy"
	codeMaxMessage           code = "MaxMessageLengthExceeded"
	codeMetadataTooLarge     code = "MetadataTooLarge"
	codeMethodNotAllowed     code = "MethodNotAllowed"
	codeMissingLength        code = "MissingContentLength"
	codeNoConfiguration      code = "NoSuchConfiguration"
	codeNoCORS               code = "NoSuchCORSConfiguration"
	codeNoEncryption         code = "ServerSideEncryptionConfigurationNotFoundError"
	codeNoLifecycle          code = "NoSuchLifecycleConfiguration"
	codeNoObjectLock         code = "ObjectLockConfigurationNotFoundError"
	codeNoOwnership          code = "OwnershipControlsNotFoundError"
	codeNoPolicy             code = "NoSuchBucketPolicy"
	codeNoPublicAccessBlock  code = "NoSuchPublicAccessBlockConfiguration"
	codeNoReplication        code = "ReplicationConfigurationNotFoundError"
	codeNoSuchBucket         code = "NoSuchBucket"
	codeNoSuchKey            code = "NoSuchKey"
	codeNoSuchUpload         code = "NoSuchUpload"
	codeNoSuchVersion        code = "NoSuchVersion"
	codeMissingBody          code = "MissingRequestBodyError"
	codeInvalidBucketState   code = "InvalidBucketState"
	codeObjectState          code = "InvalidObjectState"
	codeNoRetention          code = "NoSuchObjectLockConfiguration"
	codeNoTags               code = "NoSuchTagSet"
	codeNotImplemented       code = "NotImplemented"
	codeNotModified          code = "NotModified"
	codeNoWebsite            code = "NoSuchWebsiteConfiguration"
	codePreconditionFailed   code = "PreconditionFailed"
	codeRequestCanceled      code = "RequestCanceled"
	codeRequestTimeTooSkewed code = "RequestTimeTooSkewed"
	codeServiceUnavailable   code = "ServiceUnavailable"
	codeSignatureMismatch    code = "SignatureDoesNotMatch"
	codeSlowDown             code = "SlowDown"
	codeUnknownKey           code = "InvalidAccessKeyId"
)

// verdict is how a code shows itself. Clients compare the messages of S3, so an answer has them word for word, and
// what there is to say beyond them in an element of its own. "": the error's own message stands there.
type verdict struct {
	status  int
	message string
}

// verdictOf is the one table of S3's errors.
func verdictOf(c code) verdict {
	switch c {
	case codeAccessDenied:
		return verdict{403, "Access Denied."}
	case codeACLNotSupported:
		return verdict{400, "The bucket does not allow ACLs."}
	case codeBucketExists:
		return verdict{409, "The requested bucket name is not available. The bucket namespace is shared by all users of the system. Please select a different name and try again."}
	case codeBucketNotEmpty:
		return verdict{409, "The bucket you tried to delete is not empty."}
	case codeBucketYours:
		return verdict{409, "Your previous request to create the named bucket succeeded and you already own it."}
	case codeConflict:
		return verdict{409, "A conflicting conditional operation is currently in progress against this resource. Please try again."}
	case codeTooLarge:
		return verdict{400, "Your proposed upload exceeds the maximum allowed object size."}
	case codeTooSmall:
		return verdict{400, "Your proposed upload is smaller than the minimum allowed size"}
	case codeIncompleteBody:
		return verdict{400, "You did not provide the number of bytes specified by the Content-Length HTTP header"}
	case codeInsufficientStorage:
		return verdict{507, "No space left on device."}
	case codeQuotaExceeded:
		return verdict{507, "The bucket's quota does not allow this request."}
	case codeInternal:
		return verdict{500, "We encountered an internal error, please try again."}
	case codeInvalidBucketName:
		return verdict{400, "The specified bucket is not valid."}
	case codeInvalidDigest:
		return verdict{400, "The Content-Md5 you specified is not valid."}
	case codeInvalidPart:
		return verdict{400, "One or more of the specified parts could not be found.  The part may not have been uploaded, or the specified entity tag may not match the part's entity tag."}
	case codeInvalidPartNumber:
		return verdict{416, "The requested partnumber is not satisfiable."}
	case codeInvalidPartOrder:
		return verdict{400, "The list of parts was not in ascending order. Parts must be ordered by part number."}
	case codeInvalidRange:
		return verdict{416, "The requested range is not satisfiable"}
	case codeInvalidRedirect:
		return verdict{400, "The website redirect location must have a prefix of 'http://' or 'https://' or '/'."}
	case codeInvalidStorageClass:
		return verdict{400, "The storage class you specified is not valid"}
	case codeInvalidURI:
		return verdict{400, "The specified URI couldn't be parsed."}
	case codeKeyTooLong:
		return verdict{400, "Your key is too long."}
	case codeMalformedXML, codeMalformedACL:
		return verdict{400, "The XML you provided was not well-formed or did not validate against our published schema."}
	case codeMaxMessage:
		return verdict{400, "Your request was too big."}
	case codeMetadataTooLarge:
		return verdict{400, "Your metadata headers exceed the maximum allowed metadata size"}
	case codeMethodNotAllowed:
		return verdict{405, "The specified method is not allowed against this resource."}
	case codeMissingLength:
		return verdict{411, "You must provide the Content-Length HTTP header."}
	case codeNotImplemented:
		return verdict{501, "A header you provided implies functionality that is not implemented."}
	case codePreconditionFailed:
		return verdict{412, "At least one of the pre-conditions you specified did not hold."}
	case codeRequestTimeTooSkewed:
		return verdict{403, "The difference between the request time and the current time is too large."}
	case codeServiceUnavailable:
		return verdict{503, "Service is unable to handle request."}
	case codeSignatureMismatch:
		return verdict{403, "The request signature we calculated does not match the signature you provided. Check your key and signing method."}
	case codeSlowDown:
		return verdict{503, "Please reduce your request rate."}
	case codeUnknownKey:
		return verdict{403, "The AWS Access Key Id you provided does not exist in our records."}
	case code(sigv4.DigestMismatch):
		return verdict{400, "The provided 'x-amz-content-sha256' header does not match what was computed."}
	case code(sigv4.MalformedTrailer):
		return verdict{400, "The request contained trailing data that was not well-formed or did not conform to our published schema."}
	case codeAccessForbidden, codeObjectState, codeMissingAuthentication:
		return verdict{403, ""}
	case codeNotModified:
		return verdict{304, ""}
	case codeRequestCanceled:
		return verdict{499, ""}
	}
	if v := verdictOfAbsence(c); v.status != 0 {
		return v
	}
	return verdict{400, ""}
}

// verdictOfAbsence is the part of the table about what is not there.
func verdictOfAbsence(c code) verdict {
	message := ""
	switch c {
	case codeNoConfiguration:
		message = "The specified configuration does not exist."
	case codeNoCORS:
		message = "The CORS configuration does not exist"
	case codeNoEncryption:
		message = "The server side encryption configuration was not found"
	case codeNoLifecycle:
		message = "The lifecycle configuration does not exist"
	case codeNoObjectLock:
		message = "Object Lock configuration does not exist for this bucket."
	case codeNoOwnership:
		message = "The bucket ownership controls were not found."
	case codeNoPolicy:
		message = "The bucket policy does not exist."
	case codeNoPublicAccessBlock:
		message = "The public access block configuration was not found"
	case codeNoReplication:
		message = "The replication configuration was not found"
	case codeNoSuchBucket:
		message = "The specified bucket does not exist."
	case codeNoSuchKey:
		message = "The specified key does not exist."
	case codeNoSuchUpload:
		message = "The specified multipart upload does not exist. The upload ID may be invalid, or the upload may have been aborted or completed."
	case codeMissingBody:
		return verdict{http.StatusBadRequest, "Request Body is empty"}
	case codeInvalidBucketState:
		return verdict{http.StatusConflict, ""}
	case codeNoRetention:
		return verdict{http.StatusNotFound, "The specified object does not have a ObjectLock configuration."}
	case codeNoSuchVersion:
		message = "The specified version does not exist."
	case codeNoTags:
		message = "The TagSet does not exist."
	case codeNoWebsite:
		message = "The specified bucket does not have a website configuration"
	default:
		return verdict{}
	}
	return verdict{404, message}
}

// codeOf is the one table from the engine's kinds to codes.
func codeOf(k object.Kind) code {
	switch k {
	case object.KindNotFound, object.KindStale:
		return codeNoSuchKey
	case object.KindBucketNotFound:
		return codeNoSuchBucket
	case object.KindBucketExists:
		return codeBucketExists
	case object.KindNotEmpty:
		return codeBucketNotEmpty
	case object.KindInvalid, object.KindIsDirectory, object.KindNotDirectory:
		return codeInvalidRequest
	case object.KindNameTooLong:
		return codeKeyTooLong
	case object.KindTooLarge:
		return codeTooLarge
	case object.KindNoSpace:
		return codeInsufficientStorage
	case object.KindQuota:
		return codeQuotaExceeded
	case object.KindPermission, object.KindUnauthenticated, object.KindReadOnly:
		return codeAccessDenied
	case object.KindPrecondition:
		return codePreconditionFailed
	case object.KindNotModified:
		return codeNotModified
	case object.KindRange:
		return codeInvalidRange
	case object.KindDigest:
		return codeBadDigest
	case object.KindIncomplete:
		return codeIncompleteBody
	case object.KindUnavailable, object.KindConflict: // nothing was changed: clients send that again by themselves, and a 409 they do not
		return codeServiceUnavailable
	case object.KindOverload:
		return codeSlowDown
	case object.KindCanceled:
		return codeRequestCanceled
	case object.KindBusy:
		return codeConflict
	case object.KindNotSupported:
		return codeNotImplemented
	}
	return codeInternal
}

// refusal is an error in S3's own words. It stands in the chain of an *object.Error.
type refusal struct {
	code     code
	detail   string
	argument string // of InvalidArgument
	value    string
	facts    []fact
}

func (r *refusal) Error() string {
	if r.detail != "" {
		return r.detail
	}
	return verdictOf(r.code).message
}

// fail makes an error with a code; what it says stands beside S3's message, or in its place.
func fail(c code, format string, args ...any) error {
	return &object.Error{Kind: kindOf(c), Err: &refusal{code: c, detail: fmt.Sprintf(format, args...)}}
}

// withCause puts the cause of a denial into the message, which is all that clients print. It is for
// refusals by a user's limits, whose cause is no secret to that user.
func withCause(err error) error {
	if object.IsKind(err, object.KindPermission) {
		return fail(codeAccessDenied, "%v", err)
	}
	return err
}

// tell adds elements to an error in S3's own words: names, and their values.
func tell(err error, pairs ...string) error {
	if r, ok := errors.AsType[*refusal](err); ok {
		for i := 0; i < len(pairs); i += 2 {
			r.facts = append(r.facts, fact{xml.Name{Local: pairs[i]}, pairs[i+1]})
		}
	}
	return err
}

// argument says that a value is wrong.
func argument(name, value, format string, args ...any) error {
	return &object.Error{Kind: object.KindInvalid, Err: &refusal{code: codeInvalidArgument, detail: fmt.Sprintf(format, args...), argument: name, value: value}}
}

// kindOf is the kind under which an error of S3 is logged.
func kindOf(c code) object.Kind {
	switch verdictOf(c).status {
	case http.StatusNotModified:
		return object.KindNotModified
	case http.StatusForbidden:
		return object.KindPermission
	case http.StatusNotFound:
		return object.KindNotFound
	case http.StatusPreconditionFailed:
		return object.KindPrecondition
	case http.StatusNotImplemented:
		return object.KindNotSupported
	case http.StatusServiceUnavailable:
		return object.KindUnavailable
	case http.StatusInternalServerError:
		return object.KindInternal
	}
	return object.KindInvalid
}

// problem is the body of an error's answer.
type problem struct {
	XMLName       xml.Name `xml:"Error"`
	Code          code
	Message       string
	Detail        string `xml:",omitempty"`
	ArgumentName  string `xml:",omitempty"`
	ArgumentValue string `xml:",omitempty"`
	BucketName    string `xml:",omitempty"` // which one there is not
	Key           string `xml:",omitempty"`
	Facts         []fact
	Resource      string
	RequestID     string `xml:"RequestId"`
	HostID        string `xml:"HostId"`
}

// fact is an element that only some errors have.
type fact struct {
	XMLName xml.Name
	Value   string `xml:",chardata"`
}

// describe puts an error into S3's words.
func describe(err error) (p problem, status int) {
	var own *refusal
	var signature *sigv4.Error
	switch {
	case errors.As(err, &own):
		p = problem{Code: own.code, Detail: own.detail, ArgumentName: own.argument, ArgumentValue: own.value, Facts: own.facts}
	case errors.As(err, &signature):
		p = problem{Code: code(signature.Code), Detail: signature.Message}
		for _, f := range signature.Facts {
			p.Facts = append(p.Facts, fact{xml.Name{Local: f.Name}, f.Value})
		}
	default:
		p = problem{Code: codeOf(object.KindOf(err)), Detail: err.Error()}
	}
	if more := (detailed{}); errors.As(err, &more) {
		p.Facts = append(slices.Clip(p.Facts), more.facts...)
	}
	if about, ok := errors.AsType[*object.Error](err); ok {
		switch p.Code {
		case codeNoSuchBucket:
			p.BucketName = about.Bucket
		case codeNoSuchKey:
			p.Key = escape.XMLKey(about.Key)
		}
	}
	v := verdictOf(p.Code)
	// S3 says in the message why it denies. Only an authorized request learns that something is read-only.
	hasCause := own != nil || signature != nil || object.IsKind(err, object.KindReadOnly)
	p.Message = v.message
	if p.Message == "" || p.Code == codeAccessDenied && hasCause {
		p.Message, p.Detail = p.Detail, ""
	}
	if p.Code == codeQuotaExceeded { // clients show only the message, and the detail names the limit
		p.Message += " " + p.Detail
	}
	return p, v.status
}

const (
	headerID   = "X-Amz-Request-Id"
	headerHost = "X-Amz-Id-2" // and HostId in errors
)

// refuse answers with an error.
func (g *Gateway) refuse(c *gin.Context, err error, requestID string) error {
	if g.isSTS(c.Request) {
		return g.refuseSTS(c, err, requestID)
	}
	p, status := describe(err)
	h := c.Writer.Header()
	if status == http.StatusNotModified {
		c.Status(status)
		c.Writer.WriteHeaderNow()
		return nil
	}
	for name := range h {
		ofMarker := name == headerModified && status == http.StatusMethodNotAllowed // Amazon tells when it was deleted
		if name != "Server" && name != headerID && name != headerHost && name != "X-Amz-Bucket-Region" && name != "Vary" && name != headerVersion && name != headerMarker && name != "Allow" && !ofMarker &&
			!strings.HasPrefix(name, headerAllow) {
			delete(h, name)
		}
	}
	if status == http.StatusServiceUnavailable {
		h.Set("Retry-After", "1")
	}
	p.Resource, p.RequestID, p.HostID = c.Request.URL.Path, requestID, h.Get("Server")
	if isControl(c.Request) {
		return g.write(c, status, controlError{Error: p, RequestID: requestID})
	}
	return g.write(c, status, p)
}
