package server

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// getObject is GET /objects/:bucket/*key.
func (s objectAPI) getObject(c *gin.Context) error {
	store, bucket, key, err := s.readKey(c)
	if err != nil {
		return err
	}
	verb, q, err := verbOf(c, "attributes", "xattr", "upload after limit", "version")
	if err != nil {
		return err
	}
	switch verb {
	case "attributes":
		return s.getAttributes(c, store, bucket, key)
	case "xattr":
		return s.getXattr(c, store, bucket, key, q.Get("xattr"))
	case "upload":
		return s.listParts(c, bucket, key, q)
	}
	if key[len(key)-1] == '/' {
		return s.headObject(c) // a directory has no bytes
	}
	r, err := store.OpenVersion(c.Request.Context(), bucket, key, q.Get("version"))
	if err != nil {
		return object.WithOp(noMarker(err), "get", bucket, key)
	}
	defer r.Close()
	return s.serve(c, r)
}

// headObject is HEAD /objects/:bucket/*key.
func (s objectAPI) headObject(c *gin.Context) error {
	store, bucket, key, err := s.readKey(c)
	if err != nil {
		return err
	}
	_, q, err := verbOf(c, "version")
	if err != nil {
		return err
	}
	obj, err := store.StatVersion(c.Request.Context(), bucket, key, q.Get("version"))
	if err != nil {
		return object.WithOp(noMarker(err), "head", bucket, key)
	}
	if _, err := describe(c, obj.Inode); err != nil {
		return err
	}
	s.begin(c, http.StatusOK, obj.Inode.ContentLength())
	return nil
}

// serve answers a read with one pinned version of a file.
func (s *Server) serve(c *gin.Context, r *replication.Reader) error {
	n := r.Inode()
	spans, err := describe(c, n)
	if err != nil {
		return err
	}
	size := n.ContentLength()
	if len(spans) > 1 {
		return s.serveParts(c, r, spans)
	}
	sp, status := httpx.Span{Length: size}, http.StatusOK
	if len(spans) == 1 {
		sp, status = spans[0], http.StatusPartialContent
		c.Writer.Header()["Content-Range"] = []string{contentRange(sp, size)}
	}
	s.begin(c, status, sp.Length)
	if sp.Length == 0 {
		return nil
	}
	return r.WriteRange(c.Request.Context(), responseWriter{c.Writer}, sp.Offset, sp.Length)
}

// begin sets status and length. They are written with the first byte of the
// body, so that trouble before it still gets an answer of its own.
func (s *Server) begin(c *gin.Context, status int, length int64) {
	c.Writer.Header()["Content-Length"] = []string{strconv.FormatInt(length, 10)}
	c.Status(status)
	if length == 0 || c.Request.Method == http.MethodHead {
		c.Writer.WriteHeaderNow()
	}
}

// serveParts answers several ranges as multipart/byteranges (RFC 9110 section 14.6).
func (s *Server) serveParts(c *gin.Context, r *replication.Reader, spans []httpx.Span) error {
	var raw [16]byte
	if _, err := rand.Read(raw[:]); err != nil {
		return object.WithOp(err, "get", "", "")
	}
	boundary, size := hex.EncodeToString(raw[:]), r.Inode().ContentLength()
	contentType := contentTypeOf(typed(c.Request, r.Inode()))
	heads := make([]string, len(spans))
	closing := "\r\n--" + boundary + "--\r\n"
	total := int64(len(closing))
	for i, sp := range spans {
		heads[i] = fmt.Sprintf("\r\n--%s\r\nContent-Type: %s\r\nContent-Range: %s\r\n\r\n", boundary, contentType, contentRange(sp, size))
		if i == 0 {
			heads[i] = heads[i][2:]
		}
		total += int64(len(heads[i])) + sp.Length
	}
	c.Writer.Header()["Content-Type"] = []string{"multipart/byteranges; boundary=" + boundary}
	s.begin(c, http.StatusPartialContent, total)
	w := responseWriter{c.Writer}
	for i, sp := range spans {
		if _, err := io.WriteString(w, heads[i]); err != nil {
			return err
		}
		if err := r.WriteRange(c.Request.Context(), w, sp.Offset, sp.Length); err != nil {
			return err
		}
	}
	_, err := io.WriteString(w, closing)
	return err
}

// describe judges the request's conditions and ranges against a file and sets
// the headers that tell about it. No span means the whole file.
func describe(c *gin.Context, n *object.Inode) ([]httpx.Span, error) {
	in, out := c.Request.Header, c.Writer.Header()
	cond, err := httpx.ParseConditions(in)
	if err != nil {
		return nil, err
	}
	setHeaders(out, typed(c.Request, n))
	if err := httpx.EvaluateRead(cond, n); err != nil {
		return nil, err
	}
	header := first(in["Range"])
	// RFC 9110 section 14.2 defines ranges for GET alone.
	if header == "" || c.Request.Method != http.MethodGet || n.Type != object.TypeRegular && n.Type != object.TypeSymlink || !httpx.IfRangeHolds(first(in["If-Range"]), n) {
		return nil, nil
	}
	ranges, ok := httpx.ParseRange(header)
	if !ok {
		return nil, nil
	}
	spans := httpx.ResolveRanges(ranges, n.Size)
	if len(spans) == 0 {
		out["Content-Range"] = []string{"bytes */" + strconv.FormatInt(n.Size, 10)}
		return nil, object.Errorf(object.KindRange, "the range %s is not satisfiable: the size is %d", header, n.Size)
	}
	return spans, nil
}

// typed is a record with the content type that it has under the request's key.
func typed(r *http.Request, n *object.Inode) *object.Inode {
	contentType := n.ContentTypeAt(r.URL.Path)
	if contentType == n.ContentType {
		return n
	}
	shown := *n
	shown.ContentType = contentType
	return &shown
}

func first(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[0]
}

// setHeaders tells about a file. This is on the path of every read: the names are
// in canonical form, and the values share one string and one array.
func setHeaders(h http.Header, n *object.Inode) {
	v := headerValues{text: make([]byte, 0, 256)}
	v.text = append(appendETag(append(v.text, '"'), n), '"')
	v.end("Etag")
	v.text = time.Unix(0, n.LastModified()).UTC().AppendFormat(v.text, api.TimeFormat)
	v.end("Last-Modified")
	v.text = strconv.AppendInt(v.text, n.Mtime, 10)
	v.end(api.HeaderMtime)
	v.text = appendID(v.text, uint64(n.ID))
	v.end(api.HeaderInode)
	v.text = strconv.AppendUint(v.text, n.Version, 10)
	v.end(api.HeaderVersion)
	v.text = strconv.AppendUint(v.text, uint64(n.Mode), 8)
	v.end(api.HeaderMode)
	if len(n.SHA256) > 0 {
		v.text = hex.AppendEncode(v.text, n.SHA256)
		v.end(api.HeaderSHA256)
	}
	v.set(h, "Accept-Ranges", "bytes", "Content-Type", contentTypeOf(n), "X-Content-Type-Options", "nosniff",
		"Content-Security-Policy", policyOf(n), "Cache-Control", "no-cache") // a browser would guess from Last-Modified how long it need not ask
	if n.UID != 0 || n.GID != 0 {
		h[api.HeaderUID] = []string{strconv.FormatUint(uint64(n.UID), 10)}
		h[api.HeaderGID] = []string{strconv.FormatUint(uint64(n.GID), 10)}
	}
	if n.Type != object.TypeRegular && !n.IsDir() {
		name, _ := api.Type(n.Type).MarshalText() // every stored type has one
		h[api.HeaderType] = []string{string(name)}
	}
	if n.Target != "" {
		h[api.HeaderTarget] = []string{api.EscapeKey(n.Target)}
	}
	for name, value := range n.Meta {
		h[http.CanonicalHeaderKey(api.HeaderMeta+name)] = []string{value}
	}
}

// policyOf is the policy under which a browser opens a file: a page among the objects does nothing in the name of who
// opens it. Browsers show no PDF in a sandbox; it can do nothing without one, and only pages of this server show it.
func policyOf(n *object.Inode) string {
	if n.ContentType == "application/pdf" {
		return "frame-ancestors 'self'"
	}
	return "sandbox"
}

// headerValues gathers the values of headers in one piece of text.
type headerValues struct {
	text  []byte
	names [8]string
	ends  [8]int // in text
	n     int
}

// end says that a header's value ends here.
func (v *headerValues) end(name string) {
	v.names[v.n], v.ends[v.n] = name, len(v.text)
	v.n++
}

// set fills the headers, and those of more: names and values in turn.
func (v *headerValues) set(h http.Header, more ...string) {
	values := make([]string, 0, v.n+len(more)/2)
	put := func(name, value string) {
		values = append(values, value)
		h[name] = values[len(values)-1 : len(values) : len(values)]
	}
	all, start := string(v.text), 0
	for i, end := range v.ends[:v.n] {
		put(v.names[i], all[start:end])
		start = end
	}
	for i := 0; i < len(more); i += 2 {
		put(more[i], more[i+1])
	}
}

// appendETag is n.ETag without its garbage.
func appendETag(b []byte, n *object.Inode) []byte {
	if n.ETagValue != "" {
		return append(b, n.ETagValue...)
	}
	return appendID(append(appendID(b, uint64(n.ID)), '-'), n.Version)
}

// appendID writes a number as object.InodeID does.
func appendID(b []byte, id uint64) []byte {
	var raw [8]byte
	binary.BigEndian.PutUint64(raw[:], id)
	return hex.AppendEncode(b, raw[:])
}

func contentTypeOf(n *object.Inode) string {
	switch {
	case n.ContentType != "":
		return n.ContentType
	case n.IsDir():
		return "application/x-directory"
	}
	return "application/octet-stream"
}

func contentRange(s httpx.Span, size int64) string {
	return "bytes " + strconv.FormatInt(s.Offset, 10) + "-" + strconv.FormatInt(s.End()-1, 10) + "/" + strconv.FormatInt(size, 10)
}
