package wire

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ServeContent responds to a read with one pinned version of a file.
func ServeContent(c *gin.Context, r *replication.Reader) error {
	n := r.Inode()
	spans, err := Describe(c, n)
	if err != nil {
		return err
	}
	size := n.ContentLength()
	if len(spans) > 1 {
		return serveRanges(c, r, spans)
	}
	sp, status := httpx.Span{Length: size}, http.StatusOK
	if len(spans) == 1 {
		sp, status = spans[0], http.StatusPartialContent
		c.Writer.Header()["Content-Range"] = []string{contentRange(sp, size)}
	}
	rest.Begin(c, status, sp.Length)
	if sp.Length == 0 {
		return nil
	}
	return r.WriteRange(c.Request.Context(), rest.ClientWriter{W: c.Writer}, sp.Offset, sp.Length)
}

// serveRanges responds with multipart/byteranges (RFC 9110 section 14.6).
func serveRanges(c *gin.Context, r *replication.Reader, spans []httpx.Span) error {
	boundary, size := rest.RandomHex(16), r.Inode().ContentLength()
	contentType := contentTypeOf(withContentType(c.Request, r.Inode()))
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
	rest.Begin(c, http.StatusPartialContent, total)
	w := rest.ClientWriter{W: c.Writer}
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

// Describe evaluates the request's conditions and ranges against a file, and sets the headers that
// describe it. No span means the whole file.
func Describe(c *gin.Context, n *object.Inode) ([]httpx.Span, error) {
	in, out := c.Request.Header, c.Writer.Header()
	cond, err := httpx.ParseConditions(in)
	if err != nil {
		return nil, err
	}
	// A compact read of a range wants only the bytes. The attributes would take a tenth of its time.
	if in["Range"] == nil || !rest.IsCompact(c.Request) {
		setHeaders(out, withContentType(c.Request, n))
	}
	if err := httpx.EvaluateRead(cond, n); err != nil {
		return nil, err
	}
	header := rest.First(in["Range"])
	// RFC 9110 section 14.2 defines ranges for GET alone.
	if header == "" || c.Request.Method != http.MethodGet || n.Type != object.TypeRegular && n.Type != object.TypeSymlink || !httpx.IfRangeHolds(rest.First(in["If-Range"]), n) {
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

// withContentType returns an inode with the content type that it has under the request's key.
func withContentType(r *http.Request, n *object.Inode) *object.Inode {
	contentType := n.ContentTypeAt(r.URL.Path)
	if contentType == n.ContentType {
		return n
	}
	shown := *n
	shown.ContentType = contentType
	return &shown
}

// setHeaders describes a file. It is on the path of every read: the names are in canonical form,
// and the values share one string and one array.
func setHeaders(h http.Header, n *object.Inode) {
	v := headerValues{text: make([]byte, 0, 256)}
	v.text = append(appendETag(append(v.text, '"'), n), '"')
	v.end("Etag")
	v.text = time.Unix(0, n.LastModified()).UTC().AppendFormat(v.text, api.TimeFormat)
	v.end("Last-Modified")
	v.text = strconv.AppendInt(v.text, n.Mtime, 10)
	v.end(api.HeaderMtime)
	v.text = AppendID(v.text, uint64(n.ID))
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
		"Content-Security-Policy", securityPolicy(n), "Cache-Control", "no-cache") // or a browser would guess a lifetime from Last-Modified
	if n.UID != 0 || n.GID != 0 {
		h[api.HeaderUID] = []string{strconv.FormatUint(uint64(n.UID), 10)}
		h[api.HeaderGID] = []string{strconv.FormatUint(uint64(n.GID), 10)}
	}
	if n.Xattrs[object.XattrACL] != nil {
		h[api.HeaderHasACL] = []string{"true"}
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

// securityPolicy sandboxes a file, so that a stored page cannot act as the user who opens it.
// Browsers show no PDF in a sandbox, so only this server's pages may embed one.
func securityPolicy(n *object.Inode) string {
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
	return AppendID(append(AppendID(b, uint64(n.ID)), '-'), n.Version)
}

// AppendID writes a number as object.InodeID does.
func AppendID(b []byte, id uint64) []byte {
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

// WriteInode responds with an inode's record, followed by the content in r unless r is nil or
// unreadable. A client gets that error when it reads the content by itself.
func WriteInode(c *gin.Context, x *rest.IO, n api.Inode, r *replication.Reader) error {
	record, err := json.Marshal(n)
	if err != nil {
		return object.WithOp(err, "getattr", "", "")
	}
	if r != nil {
		size := r.Inode().Size
		body := bytes.NewBuffer(append(make([]byte, 0, len(record)+int(size)), record...))
		if r.WriteRange(c.Request.Context(), body, 0, size) == nil {
			return WriteRecordAndContent(c, len(record), body.Bytes())
		}
	}
	return x.SendJSON(c, http.StatusOK, record)
}

// MaxSmallRead caps the content returned with an inode, because it is buffered in memory.
const MaxSmallRead = 1 << 20

// WriteRecordAndContent responds with a body whose first record bytes are JSON.
func WriteRecordAndContent(c *gin.Context, record int, body []byte) error {
	c.Writer.Header()[api.HeaderRecord] = []string{strconv.Itoa(record)}
	return rest.WriteBytes(c, body)
}
