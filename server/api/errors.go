package api

import (
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Problem is the body of every error response. The Client's errors wrap it, so errors.As finds the
// hint and the request ID.
type Problem struct {
	Kind      string `json:"kind"`       // the name of an object.Kind
	Message   string `json:"message"`    // what happened
	Hint      string `json:"hint"`       // what to do
	RequestID string `json:"request_id"` // identifies the request in the node's log
}

// Error returns the message.
func (p *Problem) Error() string { return p.Message }

// verdict is how one kind shows itself over HTTP.
type verdict struct {
	status int
	hint   string
}

// verdictOf is the one table from kinds to HTTP status and advice.
func verdictOf(k object.Kind) verdict {
	switch k {
	case object.KindNotFound:
		return verdict{404, "check the bucket and the key; GET /buckets/BUCKET/objects lists the objects"}
	case object.KindExists:
		return verdict{409, "choose another name, or remove the existing entry first"}
	case object.KindNotEmpty:
		return verdict{409, "remove its contents first"}
	case object.KindIsDirectory:
		return verdict{409, "a directory has this name: use a key below it, or the key with a trailing '/'"}
	case object.KindNotDirectory:
		return verdict{409, "part of the path is a file: choose another path, or remove the file first"}
	case object.KindInvalid:
		return verdict{400, "correct the request; GET /openapi.json describes every operation"}
	case object.KindNameTooLong:
		return verdict{400, "shorten the name: a key has up to 1024 bytes, a bucket's name up to 63"}
	case object.KindTooLarge:
		return verdict{413, "send it as a multipart upload (POST ?uploads), which has no such limit, or raise the server's limit"}
	case object.KindNoSpace:
		return verdict{507, "free space on the node's disks, or add storage"}
	case object.KindQuota:
		return verdict{507, "remove objects from the bucket, or have its quota raised"}
	case object.KindPermission:
		return verdict{403, "ask an administrator or the bucket's owner for access"}
	case object.KindUnauthenticated:
		return verdict{401, "send valid credentials: --credentials-file FILE with bucketdb, -u ACCESS-KEY:SECRET-KEY with curl; the root credentials are in root.credentials, in /etc/bucketdb or the node's metadata directory"}
	case object.KindReadOnly:
		return verdict{403, "this cannot be changed now; write elsewhere"}
	case object.KindPrecondition:
		return verdict{412, "the object does not meet the request's condition: read it again before retrying"}
	case object.KindNotModified:
		return verdict{304, "use your cached copy"}
	case object.KindRange:
		return verdict{416, "request a range within the object; HEAD returns its size"}
	case object.KindDigest:
		return verdict{400, "the body differs from its declared digest and nothing was stored: send it again"}
	case object.KindIncomplete:
		return verdict{400, "the body ended early and nothing was stored: send it again"}
	default:
		return verdictOfFault(k)
	}
}

// verdictOfFault is the second half of the table: what is not the request's fault alone.
func verdictOfFault(k object.Kind) verdict {
	switch k {
	case object.KindCorrupt:
		return verdict{500, "stored data is missing or failed its checksum, and was not served: check the node's log and restore the object"}
	case object.KindUnavailable:
		return verdict{503, "try again in a moment, here or through another node"}
	case object.KindTimeout:
		return verdict{504, "the outcome is unknown: retry with the same idempotency token, or check the result"}
	case object.KindCanceled:
		return verdict{499, "the client cancelled the request"}
	case object.KindConflict:
		return verdict{409, "a concurrent change conflicted with this one: try again"}
	case object.KindStale:
		return verdict{410, "the file was deleted or moved: look up its name again"}
	case object.KindTooManyLinks:
		return verdict{409, "make a copy instead of another link"}
	case object.KindLoop:
		return verdict{409, "a directory cannot be moved into itself: choose another target"}
	case object.KindCrossDevice:
		return verdict{409, "copy it and remove the source"}
	case object.KindNotSupported:
		return verdict{501, "this operation is not supported; GET /openapi.json lists the supported ones"}
	case object.KindBusy:
		return verdict{409, "it is in use: try again later"}
	case object.KindVersion:
		return verdict{500, "run the same version of bucketdb everywhere; 'bucketdb cluster upgrade' shows the nodes' versions and the next step"}
	case object.KindBucketNotFound:
		return verdict{404, "create the bucket first (POST /buckets), or check its name"}
	case object.KindBucketExists:
		return verdict{409, "use the existing bucket, or choose another name"}
	case object.KindNoAttr:
		return verdict{404, "set the attribute first, or check its name"}
	case object.KindOverload:
		return verdict{503, "the server has too many requests in flight: try again in a moment"}
	case object.KindSessionEnded:
		return verdict{409, "start a new session, and reread the data that the old session's locks protected: other clients may have changed it"}
	case object.KindDeadlock:
		return verdict{409, "release the locks that other clients are waiting for, then try again"}
	case object.KindOvertaken:
		return verdict{409, "read the file again: another client has changed it"}
	case object.KindNoLocks:
		return verdict{409, "lock larger ranges, or release some locks on this file"}
	default:
		return verdict{500, "look for the request id in the server's log, and report it"}
	}
}

// Status returns the HTTP status for a kind of error.
func Status(k object.Kind) int { return verdictOf(k).status }

// Hint returns advice for a kind of error.
func Hint(k object.Kind) string { return verdictOf(k).hint }
