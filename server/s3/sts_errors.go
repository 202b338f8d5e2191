package s3

import (
	"encoding/xml"
	"errors"
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/openid"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The codes of STS that several refusals have.
const (
	codeValidation            code = "ValidationError"
	codeMissingAuthentication code = "MissingAuthenticationToken"
)

// stsVerdict is the one table from errors to STS's codes.
func stsVerdict(err error) (code, int) {
	if own, ok := errors.AsType[*refusal](err); ok {
		return own.code, verdictOf(own.code).status
	}
	if signature, ok := errors.AsType[*sigv4.Error](err); ok {
		switch signature.Code {
		case sigv4.UnknownKey, sigv4.InvalidToken:
			return "InvalidClientTokenId", http.StatusForbidden
		case sigv4.Mismatch, sigv4.Skewed:
			return codeSignatureMismatch, http.StatusForbidden
		case sigv4.ExpiredToken, sigv4.AccessDenied:
			return code(signature.Code), http.StatusForbidden
		}
		return "IncompleteSignature", http.StatusBadRequest
	}
	switch kind := object.KindOf(err); {
	case errors.Is(err, openid.ErrExpired):
		return "ExpiredTokenException", http.StatusBadRequest
	case errors.Is(err, openid.ErrUnreachable):
		return "IDPCommunicationError", http.StatusBadRequest
	case errors.Is(err, auth.ErrPolicyTooLong):
		return "PackedPolicyTooLarge", http.StatusBadRequest
	case errors.Is(err, openid.ErrInvalid):
		return "InvalidIdentityToken", http.StatusBadRequest
	case kind == object.KindPermission, kind == object.KindUnauthenticated:
		return codeAccessDenied, http.StatusForbidden
	case kind == object.KindTooLarge, kind == object.KindIncomplete, kind == object.KindInvalid, kind == object.KindCanceled:
		return codeValidation, http.StatusBadRequest
	case kind == object.KindOverload:
		return "Throttling", http.StatusBadRequest
	case kind == object.KindUnavailable, kind == object.KindTimeout, kind == object.KindVersion:
		return codeServiceUnavailable, http.StatusServiceUnavailable
	}
	return "InternalFailure", http.StatusInternalServerError
}

func (g *Gateway) refuseSTS(c *gin.Context, err error, requestID string) error {
	name, status := stsVerdict(err)
	fault := "Sender"
	if status >= http.StatusInternalServerError {
		fault = "Receiver"
	}
	return g.writeSTS(c, status, struct {
		XMLName   xml.Name
		Type      string `xml:"Error>Type"`
		Code      code   `xml:"Error>Code"`
		Message   string `xml:"Error>Message"`
		RequestID string `xml:"RequestId"`
	}{xml.Name{Space: stsNamespace, Local: "ErrorResponse"}, fault, name, err.Error(), requestID})
}

func (g *Gateway) writeSTS(c *gin.Context, status int, document any) error {
	c.Writer.Header().Set("X-Amzn-Requestid", c.Writer.Header().Get(headerID))
	return g.write(c, status, document)
}
