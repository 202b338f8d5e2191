package rest

import (
	"context"
	"crypto/sha256"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/conns"
	"github.com/skshohagmiah/bucketdb/server/internal/frames"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// BucketAndKey returns the parameters of the routes under /objects.
func BucketAndKey(c *gin.Context) (bucket, key string, err error) {
	if bucket, err = Bucket(c); err != nil {
		return "", "", err
	}
	key, err = httpx.DecodeKey(c.Param("key"))
	return bucket, key, err
}

// Inode returns the inode in a route's path.
func Inode(c *gin.Context) (object.InodeID, error) { return object.ParseInodeID(c.Param("inode")) }

// Verb parses the query of a route under /objects. Each form is a verb and the parameters that may
// go with it, such as "xattr create replace". A query that fits no form, or two, is refused. verb
// is "" if there is no query.
func Verb(c *gin.Context, forms ...string) (verb string, q url.Values, err error) {
	q = Query(c)
	delete(q, "_") // checkQuery allows this cache buster on reads only
	var names []string
	for _, form := range forms {
		if f := strings.Fields(form); q.Has(f[0]) {
			verb, names = f[0], f
			break
		}
	}
	for name := range q {
		if !slices.Contains(names, name) {
			return "", nil, object.Errorf(object.KindInvalid, "%s does not accept %q in this query; it accepts one of: %s (the other parameters of each are optional)",
				c.Request.Method, name, strings.Join(append(forms, "none"), ", "))
		}
	}
	return verb, q, nil
}

// Bucket returns the bucket in a route's path.
func Bucket(c *gin.Context) (string, error) {
	return httpx.DecodeName("bucket's name", c.Param("bucket"))
}

// Session returns the session in a route's path.
func Session(c *gin.Context) (object.ClientID, error) {
	return object.ParseClientID(c.Param("session"))
}

// ParseQuery parses the URL's query strictly: a mistake is an error, not a missing parameter.
func ParseQuery(c *gin.Context) (url.Values, error) {
	if c.Request.URL.RawQuery == "" {
		return nil, nil
	}
	q, err := url.ParseQuery(c.Request.URL.RawQuery)
	if err != nil {
		return nil, object.Errorf(object.KindInvalid, "the query is malformed: %w", err)
	}
	return q, nil
}

// Query returns the query, which may be nil, for a route that is not Exempt.
func Query(c *gin.Context) url.Values {
	q, _ := ParseQuery(c) // the middleware has refused a malformed one
	return q
}

// Entry is a name in a directory, with the query that gives the name.
type Entry struct {
	Dir   object.InodeID
	Name  string
	Query url.Values
}

// ParseEntry returns the directory in a route's path, and its ?name=.
func ParseEntry(c *gin.Context) (e Entry, err error) {
	if e.Dir, err = Inode(c); err != nil {
		return e, err
	}
	e.Query = Query(c)
	e.Name = e.Query.Get("name")
	return e, httpx.CheckEntryName(e.Name)
}

// Mutation returns the context of a change, which carries its token, and its conditions.
func Mutation(c *gin.Context) (context.Context, replication.Conditions, error) {
	t, err := ParseToken(c.Request.Header)
	if err != nil {
		return nil, replication.Conditions{}, err
	}
	cond, err := httpx.ParseConditions(c.Request.Header)
	if err != nil {
		return nil, cond, err
	}
	if err := httpx.CheckDates(c.Request.Header, cond); err != nil {
		return nil, cond, err
	}
	if !cond.IfModifiedSince.IsZero() {
		return nil, cond, object.Errorf(object.KindInvalid, "If-Modified-Since applies only to reads; use If-Match or If-Unmodified-Since")
	}
	ctx, err := HolderContext(c)
	if err == nil {
		ctx, err = withGrant(ctx, c, t.Session)
	}
	if err == nil {
		ctx, err = withMount(ctx, c)
	}
	if err != nil {
		return nil, cond, err
	}
	if !t.Session.IsZero() {
		ctx = replication.WithToken(ctx, t)
	}
	if c.GetHeader(api.HeaderAllowPairs) == "true" {
		ctx = replication.WithPairs(ctx)
	}
	if t.Retry && strings.HasPrefix(c.FullPath(), "/fs/") {
		ctx = replication.WithSameInodes(ctx)
	}
	return ctx, cond, nil
}

// Unconditional is Mutation for an operation without conditions, which it refuses.
func Unconditional(c *gin.Context) (context.Context, error) {
	ctx, cond, err := Mutation(c)
	if err == nil && !httpx.IsUnconditional(cond) {
		err = object.Errorf(object.KindNotSupported, "this operation does not support conditional headers; omit them")
	}
	return ctx, err
}

// JSONMutation is Unconditional for a request whose body is a JSON document.
func JSONMutation[T any](c *gin.Context, x *IO) (ctx context.Context, in T, err error) {
	if ctx, err = Unconditional(c); err == nil {
		err = x.ReadJSON(c, &in)
	}
	return ctx, in, err
}

// ParseToken returns the idempotency token in a request's headers, or zero.
func ParseToken(h http.Header) (t replication.Token, err error) {
	id := h.Get(api.HeaderSession)
	if id == "" {
		return t, nil
	}
	if t.Session, err = object.ParseClientID(id); err != nil {
		return t, object.Errorf(object.KindInvalid, "%s: %w", api.HeaderSession, err)
	}
	if t.Seq, err = strconv.ParseUint(h.Get(api.HeaderSeq), 10, 64); err != nil || t.Seq == 0 || t.Session.IsZero() {
		return t, object.Errorf(object.KindInvalid, "%s needs a nonzero session and %s, a number from 1", api.HeaderSession, api.HeaderSeq)
	}
	if v := h.Get(api.HeaderAck); v != "" {
		if t.Ack, err = strconv.ParseUint(v, 10, 64); err != nil || t.Ack >= t.Seq {
			return t, object.Errorf(object.KindInvalid, "%s must be a number below %s", api.HeaderAck, api.HeaderSeq)
		}
	}
	t.Retry = h.Get(api.HeaderRetry) == "1"
	return t, nil
}

// Holder returns the holder that a request names, or zero. The cluster knows only a hash of what
// the mount sends, so nobody can act as a holder by reading its ID from a listing or a log entry.
func Holder(c *gin.Context) (id object.ClientID, err error) {
	text := c.GetHeader(api.HeaderHolder)
	if text == "" {
		return id, nil
	}
	secret, err := object.ParseClientID(text)
	if err != nil {
		return id, object.Errorf(object.KindInvalid, "%s must have 32 hexadecimal digits", api.HeaderHolder)
	}
	sum := sha256.Sum256(secret[:])
	return object.ClientID(sum[:len(id)]), nil
}

// HolderContext returns the request's context, with the holder that the request names.
func HolderContext(c *gin.Context) (context.Context, error) {
	id, err := Holder(c)
	if err != nil || id.IsZero() {
		return c.Request.Context(), err
	}
	return replication.WithHolderOf(c.Request.Context(), id, Caller(c).User), nil
}

// AsHolder returns a handler that serves a request as the holder that it names, so that none of its reads
// recalls that holder's claims.
func AsHolder(h Handler) Handler {
	return func(c *gin.Context) error {
		if c.GetHeader(api.HeaderHolder) != "" {
			ctx, err := HolderContext(c)
			if err != nil {
				return err
			}
			c.Request = c.Request.WithContext(ctx)
		}
		return h(c)
	}
}

// withGrant adds the grant that a request spends to its context. The ID is a hash of the user and
// of the client's secret, or else its session, so no other user can spend or cancel the grant.
func withGrant(ctx context.Context, c *gin.Context, session object.ClientID) (context.Context, error) {
	text, secret := c.GetHeader(api.HeaderGrant), session
	client := replication.QuotaClient{Queues: text != ""}
	switch text {
	case "":
		if session.IsZero() {
			return ctx, nil
		}
	case api.NoGrant:
		return replication.WithQuotaClient(ctx, client), nil
	default:
		var err error
		if secret, err = object.ParseClientID(text); err != nil {
			return nil, object.Errorf(object.KindInvalid, "%s must have 32 hexadecimal digits, or be %q", api.HeaderGrant, api.NoGrant)
		}
	}
	sum := sha256.Sum256(append(secret[:], Caller(c).User...))
	client.Grant = object.ClientID(sum[:len(client.Grant)])
	return replication.WithQuotaClient(ctx, client), nil
}

// forwardingHeaders are added by reverse proxies, tunnels and CDNs.
var forwardingHeaders = []string{
	"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Proto",
	"X-Forwarded-Server", "X-Real-Ip", "Cf-Connecting-Ip", "True-Client-Ip",
}

// ForwardedBy returns the name of a header that shows that a proxy forwarded a request, or "".
func ForwardedBy(r *http.Request) string {
	for _, name := range forwardingHeaders {
		if _, ok := r.Header[name]; ok {
			return name
		}
	}
	return ""
}

// MayUpgrade reports whether a request came over HTTP, straight from its client. A proxy, or a program
// that wraps Handler, expects to see every request.
func MayUpgrade(r *http.Request) bool {
	return strings.HasPrefix(r.Proto, "HTTP/") && conns.Of(r.Context()) != nil && ForwardedBy(r) == ""
}

// IsCompact reports whether a request came over an upgraded connection.
func IsCompact(r *http.Request) bool { return r.Proto == frames.Protocol }

var upgrades = []string{frames.Protocol}

// OfferUpgrade offers the compact encoding to the client of a request.
func OfferUpgrade(c *gin.Context) {
	if MayUpgrade(c.Request) {
		c.Writer.Header()[frames.HeaderOffer] = upgrades
	}
}
