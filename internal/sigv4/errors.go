package sigv4

import (
	"errors"
	"fmt"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Code is the name that S3 has for a refusal.
type Code string

// The codes.
const (
	AccessDenied     Code = "AccessDenied"
	HeaderMalformed  Code = "AuthorizationHeaderMalformed"
	QueryMalformed   Code = "AuthorizationQueryParametersError"
	UnknownKey       Code = "InvalidAccessKeyId"
	ExpiredToken     Code = "ExpiredToken"
	InvalidToken     Code = "InvalidToken"
	Mismatch         Code = "SignatureDoesNotMatch"
	Skewed           Code = "RequestTimeTooSkewed"
	InvalidRequest   Code = "InvalidRequest"
	InvalidArgument  Code = "InvalidArgument"
	InvalidURI       Code = "InvalidURI"
	DigestMismatch   Code = "XAmzContentSHA256Mismatch"
	IncompleteBody   Code = "IncompleteBody"
	MissingLength    Code = "MissingContentLength"
	MalformedTrailer Code = "MalformedTrailerError"
)

// Error is a refusal of this package. It stands in the chain of an *object.Error, which has the kind.
type Error struct {
	Code    Code
	Message string
	Facts   []Fact
}

// Fact is an element of S3's answer beside the message.
type Fact struct{ Name, Value string }

func (e *Error) Error() string { return e.Message }

func refuse(kind object.Kind, code Code, format string, args ...any) error {
	return &object.Error{Kind: kind, Err: &Error{Code: code, Message: fmt.Sprintf(format, args...)}}
}

// tell adds facts, each a name and a value, to a refusal.
func tell(err error, facts ...string) error {
	if e, ok := errors.AsType[*Error](err); ok {
		for i := 0; i+1 < len(facts); i += 2 {
			e.Facts = append(e.Facts, Fact{facts[i], facts[i+1]})
		}
	}
	return err
}
