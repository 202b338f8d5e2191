package api

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// checkResponse returns nil if resp is a success that a node sent, and otherwise its error.
//
// Only a node's own responses say anything about an object. Nodes of every release put HeaderError
// on their errors, and HeaderCluster on everything once they have started.
func checkResponse(k *call, resp *http.Response) error {
	_, started := resp.Header[HeaderCluster]
	starting := k.anyState && strings.HasPrefix(resp.Header.Get("Server"), "bucketdb")
	switch {
	case resp.StatusCode < 300 && (started || starting):
		return nil
	case resp.StatusCode >= 300 && resp.Header.Get(HeaderError) != "":
		return problemOf(resp)
	}
	return foreignError(resp)
}

// lacksRoute matches what a node says of a route or method that it does not have.
var lacksRoute = regexp.MustCompile(`^(there is nothing at /|[A-Z]+ is not allowed on /)`)

// problemOf reads a node's error response.
func problemOf(resp *http.Response) error {
	kind := object.ParseKind(resp.Header.Get(HeaderError))
	p := Problem{}
	raw, _ := io.ReadAll(io.LimitReader(resp.Body, maxProblem)) // what is missing is filled in below
	if json.Unmarshal(raw, &p) != nil || p.Message == "" {
		p.Message = fmt.Sprintf("the server responded %s", resp.Status)
	}
	if (kind == object.KindNotSupported || kind == object.KindNotFound) && lacksRoute.MatchString(p.Message) {
		kind, p.Kind = object.KindNotSupported, "" // the oldest nodes report it like a missing object
		p.Message += "; this client needs nodes of release " + formats.PreviousRelease + " or later"
		p.Hint = "check the endpoint, and upgrade the nodes and finish their upgrade before you upgrade clients"
	}
	if p.Kind == "" {
		p.Kind = kind.String()
	}
	if p.Hint == "" {
		p.Hint = Hint(kind)
	}
	if p.RequestID == "" {
		p.RequestID = resp.Header.Get(HeaderRequestID)
	}
	if resp.StatusCode == http.StatusTooManyRequests {
		return &object.Error{Kind: kind, Err: throttled{&p}}
	}
	err := &object.Error{Kind: kind, Err: &p}
	cutOff := kind == object.KindIncomplete || kind == object.KindCanceled // on its way, since this client still listens
	if cutOff || resp.Header[HeaderRejected] != nil {
		return rejection(err)
	}
	return err
}

// foreignError describes a response from a proxy, or from a server that is not a node.
func foreignError(resp *http.Response) error {
	kind := foreignKind(resp.StatusCode)
	p := &Problem{
		Kind:      kind.String(),
		Message:   fmt.Sprintf("the response %d %s did not come from a BucketDB node's REST API", resp.StatusCode, http.StatusText(resp.StatusCode)),
		Hint:      "check the endpoint, and that a proxy in front of the node has a route to it and passes its Bucketdb-* headers",
		RequestID: resp.Header.Get(HeaderRequestID),
	}
	if resp.Header.Get("X-Amz-Request-Id") != "" {
		p.Message += "; the endpoint is an S3 port"
		p.Hint = "use the node's REST address instead: that of its --api flag, by default port 9080"
	}
	if to := resp.Header.Get("Location"); resp.StatusCode/100 == 3 && to != "" {
		p.Message += fmt.Sprintf("; it redirects to %q", to)
		p.Hint = "redirects are not followed: use the redirect's target as the endpoint"
	}
	if kind == object.KindTooLarge {
		p.Hint = "raise the proxy's limit on request bodies (client_max_body_size in nginx)"
	}
	err := &object.Error{Kind: kind, Err: p}
	if retryable(err) {
		return err
	}
	return rejection(err)
}

// foreignKind maps the status of a foreign response to a kind. A proxy can reject a request, but it
// knows nothing about objects: any other status means that the node is unavailable through it.
func foreignKind(status int) object.Kind {
	switch status {
	case http.StatusUnauthorized:
		return object.KindUnauthenticated
	case http.StatusForbidden, http.StatusProxyAuthRequired:
		return object.KindPermission
	case http.StatusBadRequest, http.StatusLengthRequired, http.StatusRequestURITooLong, http.StatusRequestHeaderFieldsTooLarge:
		return object.KindInvalid
	case http.StatusRequestEntityTooLarge:
		return object.KindTooLarge
	case http.StatusRequestTimeout, http.StatusGatewayTimeout:
		return object.KindTimeout
	case http.StatusTooManyRequests:
		return object.KindOverload
	}
	return object.KindUnavailable
}
