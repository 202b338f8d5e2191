// Package rest is what all routes share: their declaration, parameters, bodies, responses, errors
// and audit records. It never calls the node.
package rest

import (
	"crypto/rand"
	"encoding/hex"
	"net/http"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/auth"
)

// Handler serves one request, or returns the error to respond with. An error after the response has
// begun cuts the connection, so that a client never takes a part for the whole.
type Handler func(c *gin.Context) error

// Router declares a route, which openapi.yaml must document unless it is private to the mount.
type Router func(method, path string, t Traffic, n Need, h Handler)

// With returns a handler that passes h a value parsed from the request.
func With[T any](parse func(*gin.Context) (T, error), h func(*gin.Context, T) error) Handler {
	return func(c *gin.Context) error {
		v, err := parse(c)
		if err != nil {
			return err
		}
		return h(c, v)
	}
}

// WithPair is With for two values.
func WithPair[A, B any](parse func(*gin.Context) (A, B, error), h func(*gin.Context, A, B) error) Handler {
	return func(c *gin.Context) error {
		a, b, err := parse(c)
		if err != nil {
			return err
		}
		return h(c, a, b)
	}
}

// Traffic selects the limit that a route counts against.
type Traffic int

// The classes of traffic.
const (
	Counted   Traffic = iota // MaxInFlight
	Streaming                // MaxStreams: streams and long polls
	Exempt                   // none, and served before the node is attached: health and metrics
	// Flush is Counted for what must not wait, because other clients may wait for it. It
	// counts against the user's rates, but the user's later requests pay for it.
	Flush
	Urgent // Flush that no rate counts: it renews or returns what a mount holds
	Data   // Counted for the file data of a mount or a mirror, which the debt of bytes refuses first
)

// TakesSlot reports whether the requests count against MaxInFlight.
func (t Traffic) TakesSlot() bool { return t != Streaming && t != Exempt }

// Need is what a route requires of its caller if the server requires credentials. A role is needed
// on the bucket in the path, or else on all buckets.
type Need uint8

// The needs of routes.
const (
	Public  Need = iota
	AnyUser      // the handler authorizes what it shows and does
	Read         = Need(auth.Read) + AnyUser
	Write        = Need(auth.Write) + AnyUser
	Own          = Need(auth.Own) + AnyUser

	Member Need = 1 << 5 // a role on some bucket
	// Scoped, with Read or Write, also admits a caller who has the role on only some buckets. The
	// inode in the path is authorized before the handler, which must authorize all others.
	Scoped Need = 1 << 6
	AtRoot Need = 1 << 7 // the handler also serves the root directory to such a caller
)

// Action returns the role in a need.
func (n Need) Action() auth.Action { return auth.Action(n&^(Scoped|AtRoot) - AnyUser) }

// RenewPath is the route that active mounts poll. It changes no stored state.
const RenewPath = "/fs/delegations/renew"

// KeepAliveTimeout is how long a connection may stay idle between requests.
const KeepAliveTimeout = 2 * time.Minute

// Keys in gin's context.
const (
	callerKey  = "bucketdb.identity"
	bodyEndKey = "bucketdb.reauthorize"
	detailsKey = "bucketdb.audit"
	refusedKey = "bucketdb.refused"
	trustedKey = "bucketdb.trusted"
)

// SetTrusted records that a request needs no credentials, and may do everything.
func SetTrusted(c *gin.Context) { c.Set(trustedKey, true) }

// IsTrusted reports whether SetTrusted was called.
func IsTrusted(c *gin.Context) bool { return c.GetBool(trustedKey) }

// SetCaller records the identity of a request's caller.
func SetCaller(c *gin.Context, who auth.Identity) { c.Set(callerKey, who) }

// Caller returns the identity of a request's caller, which is zero if it is unauthenticated.
func Caller(c *gin.Context) auth.Identity {
	v, _ := c.Get(callerKey)
	who, _ := v.(auth.Identity)
	return who
}

// RandomHex returns n random bytes as hexadecimal digits.
func RandomHex(n int) string {
	b := make([]byte, n)
	rand.Read(b) // never fails
	return hex.EncodeToString(b)
}

// IsRead reports whether a request is a GET or a HEAD.
func IsRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// IsToken reports whether s can be a request ID, or the end of a header's name.
func IsToken(s string) bool {
	if s == "" || len(s) > 128 {
		return false
	}
	for i := 0; i < len(s); i++ {
		c := s[i]
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '-' && c != '_' && c != '.' {
			return false
		}
	}
	return true
}

// First returns the first of values, or "".
func First(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[0]
}
