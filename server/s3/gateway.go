// Package s3 is the S3 gateway: Amazon's protocol for the objects that REST and the mount show, too.
package s3

import (
	"context"
	"encoding/base64"
	"encoding/xml"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/admit"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Options configure a Gateway.
type Options struct {
	// Domains are names under which buckets have names of their own (BUCKET.DOMAIN), besides localhost.
	Domains []string
	// Region is the only one that requests may be signed for; "": any.
	Region string
}

// Gateway serves S3 at a server's node. It always asks for credentials, but for what a bucket's policy lets everybody do.
type Gateway struct {
	door     *server.Door
	domains  []string
	region   string
	verifier sigv4.Verifier
	table    map[string]operation
	rules    sync.Map // by bucket: *knownRules
}

// New makes the gateway of a server.
func New(s *server.Server, o Options) *Gateway {
	g := &Gateway{domains: append([]string{"localhost"}, o.Domains...), region: o.Region, table: operations()}
	g.verifier = sigv4.Verifier{Region: o.Region, Path: g.wholePath}
	names := []string{unknownOperation, stsOperation, controlListTags}
	for _, op := range g.table {
		names = append(names, op.name)
	}
	g.door = s.NewDoor(server.DoorOptions{Name: "S3", Operations: names, IDHeader: headerID, Pick: g.pick, Refuse: g.refuse})
	return g
}

func (g *Gateway) authority() *auth.Authority { return g.door.Authority() }

// Serve answers on l until the server's Shutdown.
func (g *Gateway) Serve(l net.Listener) error { return g.door.Serve(l) }

// call is one request under way.
type call struct {
	*gin.Context
	g           *Gateway
	node        backend
	ctx         context.Context
	signed      *sigv4.Signed
	who         auth.Identity
	bucket, key string
	query       url.Values
	operation   string
	rawKey      bool   // the key arrived as UTF-8, so other bytes in it were escaped
	source      source // of a copy, once the caller may read it

	views snapview.Request
	view  *snapview.View // that is x.node, if the call reads from snapshots

	// The body, once text has read it.
	raw     []byte
	rawErr  error
	rawRead bool

	judged    object.InodeID // whose access list or tags were consulted; 0: none
	lookError error          // why there was none to ask
}

// pick finds the operation that a request asks for.
func (g *Gateway) pick(r *http.Request) (string, func(*gin.Context) error) {
	if g.isSTS(r) {
		return stsOperation, g.serveSTS
	}
	bucket, key, err := g.address(r)
	var q url.Values
	if err == nil {
		if q, err = url.ParseQuery(r.URL.RawQuery); err != nil {
			err = fail(codeInvalidURI, "%v", err)
		}
	}
	rawKey := utf8.ValidString(key)
	key = escape.OriginalKey(key)
	var op operation
	if err == nil && isControl(r) {
		key = ""
		op, bucket, err = controlOperation(r)
	} else if err == nil {
		op, err = g.operation(r, bucket, key, q)
	}
	name := op.name
	if err != nil {
		name = unknownOperation
	}
	return name, func(c *gin.Context) error {
		x := &call{Context: c, g: g, node: g.door.Node(), ctx: c.Request.Context(), bucket: bucket, key: key, query: q, operation: name, rawKey: rawKey}
		c.Writer.Header()[headerHost] = c.Writer.Header()["Server"]
		rest.NoteBucket(c, &x.bucket)
		x.shareWithOrigin()
		if err != nil { // whoever asks
			return failedCall{x}.withDetails(err)
		}
		return failedCall{x}.withDetails(x.serve(op))
	}
}

func (x *call) serve(op operation) error {
	if op.needs != asksNobody {
		if err := x.admit(op); err != nil {
			return err
		}
	}
	return object.WithOp(op.serve(x), op.name, x.bucket, x.key)
}

// admit refuses a request that is not authentic, not understood or not allowed.
func (x *call) admit(op operation) error {
	if err := x.authenticate(); err != nil {
		return err
	}
	if source := x.header("X-Amz-Copy-Source"); source != "" {
		x.g.door.Audit(x.Context, "source", source)
	}
	if err := x.checkRequest(); err != nil {
		return err
	}
	for _, name := range []string{"prefix", "delimiter", "marker", "start-after", "key-marker"} {
		if x.query.Has(name) {
			x.query.Set(name, escape.OriginalKey(x.query.Get(name)))
		}
	}
	return x.authorize(op)
}

// address is what a request is about, by path (/BUCKET/KEY) or by host (BUCKET.DOMAIN/KEY).
func (g *Gateway) address(r *http.Request) (bucket, key string, err error) {
	path := strings.TrimPrefix(r.URL.EscapedPath(), "/")
	if bucket = g.hostBucket(r); bucket == "" {
		bucket, path, _ = strings.Cut(path, "/")
		if bucket, err = url.PathUnescape(bucket); err != nil {
			return "", "", fail(codeInvalidURI, "%v", err)
		}
	}
	if key, err = url.PathUnescape(path); err != nil {
		return "", "", fail(codeInvalidURI, "%v", err)
	}
	return bucket, key, nil
}

// hostBucket is the bucket that the host's name begins with; "": none.
func (g *Gateway) hostBucket(r *http.Request) (bucket string) {
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = r.Host
	}
	for _, d := range g.domains {
		if b, ok := strings.CutSuffix(strings.ToLower(host), "."+d); ok && b != "" {
			bucket = b
		}
	}
	return bucket
}

// wholePath is the path with the bucket, wherever that stands.
func (g *Gateway) wholePath(r *http.Request) string {
	if bucket := g.hostBucket(r); bucket != "" {
		return "/" + bucket + r.URL.EscapedPath()
	}
	return r.URL.EscapedPath()
}

// authenticate finds out who calls. Who brings no credentials at all is nobody, whom only a policy lets in.
func (x *call) authenticate() (err error) {
	if auth.IsAnonymous(x.Request) {
		if x.signed, err = sigv4.Unsigned(x.Request); err != nil {
			return err
		}
		return x.g.door.Enter(x.Context, x.who)
	}
	v, signer, err := x.g.authority().Verifier(x.ctx, x.g.verifier, sigv4.Token(x.Request))
	if err != nil {
		return err
	}
	if x.signed, err = v.Verify(x.Request); err != nil {
		return err
	}
	x.who = signer.Identity()
	for name, values := range hoisted(x.query) {
		if _, there := x.Request.Header[name]; !there {
			x.Request.Header[name] = values
		}
	}
	return x.g.door.Enter(x.Context, x.who)
}

// authorize asks whether they may do it.
func (x *call) authorize(op operation) error {
	switch {
	case x.who.User == "" && (op.needs == aUser || op.needs == eachKey): // keys stand in a large document, which is not read for everybody
		return object.Errorf(object.KindPermission, "the request is not signed")
	case op.needs == aUser:
		return nil
	case op.needs != eachKey:
		if err := x.enterSnapshots(op); err != nil {
			return err
		}
		for _, action := range x.actions(op) {
			r := x.asked(action, x.bucket, x.key)
			r.List, r.Tags, r.Version = x.objectList, x.objectTags, x.query.Get("versionId")
			x.view.Restate(x.ctx, &r)
			if err := x.g.authority().Permit(x.ctx, x.who, op.needs, r); err != nil {
				if object.IsKind(x.lookError, object.KindNotFound) && x.permit(auth.Read, "s3:ListBucket", x.bucket, "") == nil { // they could see that by themselves
					return x.lookError
				}
				return err
			}
		}
	}
	if op.needs >= auth.Write && op.name != "AbortMultipartUpload" { // an upload may be older than the snapshots
		if err := x.checkWritable(x.key); err != nil {
			return err
		}
	}
	// A client that says whose the bucket should be is afraid of writing into somebody else's.
	if want := x.header("X-Amz-Expected-Bucket-Owner"); want != "" {
		return x.expectOwner(x.bucket, want)
	}
	return nil
}

// permit asks whether who calls may do something, which policies name action.
func (x *call) permit(what auth.Action, action, bucket, key string) error {
	r := x.asked(action, bucket, key)
	x.view.Restate(x.ctx, &r)
	return x.g.authority().Permit(x.ctx, x.who, what, r)
}

func (x *call) asked(action, bucket, key string) policy.Request {
	return policy.Request{Action: action, Bucket: bucket, Key: key, HTTP: x.Request, Query: x.query, Operation: x.operation, Stated: x.stated}
}

// hoisted are the headers that a client moved into the query of a presigned URL, which is signed as they are: the SDKs for
// JavaScript do so with all of x-amz-*. What they say of the body is left out, since they had none when they signed,
// except for a checksum of something else than nothing.
func hoisted(q url.Values) http.Header {
	ofBody := []string{headerChecksum, "X-Amz-Sdk-", "X-Amz-Trailer", "X-Amz-Decoded-"}
	h := http.Header{}
	if !q.Has("X-Amz-Signature") {
		return h
	}
	for name, values := range q {
		name = http.CanonicalHeaderKey(name)
		sum := newSum(strings.ToUpper(strings.TrimPrefix(name, headerChecksum)))
		intended := sum != nil && values[0] != base64.StdEncoding.EncodeToString(sum.Sum(nil))
		if strings.HasPrefix(name, "X-Amz-") && (intended || !slices.ContainsFunc(ofBody, func(p string) bool { return strings.HasPrefix(name, p) })) {
			h[name] = values
		}
	}
	return h
}

// expectOwner accepts the name of a bucket's owner, and the account that STS reports, which has all buckets.
func (x *call) expectOwner(bucket, want string) error {
	b, err := x.node.Bucket(x.ctx, bucket)
	if err == nil && want != ownerID(b) && want != account {
		err = object.Errorf(object.KindPermission, "the bucket belongs to another user")
	}
	return err
}

func (x *call) header(name string) string { return x.Request.Header.Get(name) }

// set sets a header of the answer, where there is a value.
func (x *call) set(name, value string) {
	if value != "" {
		x.Writer.Header().Set(name, value)
	}
}

// empty answers without a body.
func (x *call) empty(status int) error {
	if status != http.StatusNoContent {
		x.set("Content-Length", "0")
	}
	x.g.door.Answer(x.Context)
	x.Status(status)
	x.Writer.WriteHeaderNow()
	return nil
}

// xml answers with a document.
func (x *call) xml(v any) error { return x.g.write(x.Context, http.StatusOK, v) }

func (g *Gateway) write(c *gin.Context, status int, v any) error {
	raw, err := xml.Marshal(v)
	if err != nil {
		return object.Errorf(object.KindInternal, "answer: %w", err)
	}
	return g.send(c, status, typeXML, append([]byte(xml.Header), raw...))
}

// send answers with a whole document.
func (g *Gateway) send(c *gin.Context, status int, contentType string, raw []byte) error {
	if err := admit.Of(c.Request.Context()).SendDocument(len(raw)); err != nil {
		return err
	}
	h := c.Writer.Header()
	h.Set("Content-Type", contentType)
	h.Set("Content-Length", strconv.Itoa(len(raw)))
	g.door.Answer(c)
	c.Status(status)
	c.Writer.WriteHeaderNow()
	if _, err := c.Writer.Write(raw); err != nil {
		return object.Errorf(object.KindCanceled, "the client disconnected: %w", err)
	}
	return nil
}

// text reads the body, verified, where it is a document of up to limit bytes.
func (x *call) text(limit int64) ([]byte, error) {
	if !x.rawRead { // a policy may have needed it already
		x.raw, x.rawErr = x.readText(limit)
		x.rawRead = true
	}
	return x.raw, x.rawErr
}

func (x *call) readText(limit int64) ([]byte, error) {
	if x.Request.ContentLength > limit {
		return nil, fail(codeMaxMessage, "this document can have at most %d bytes", limit)
	}
	b, err := x.body(limit, nil)
	if err != nil {
		return nil, err
	}
	r := admit.Of(x.ctx)
	r.Unmetered()
	return r.ReadDocument(b, limit)
}
