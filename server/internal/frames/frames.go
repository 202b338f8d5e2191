// Package frames is the compact encoding of the short requests below /fs/, which a connection speaks
// after an upgrade at Path. Requests and responses alternate. Integers are big-endian.
//
//	message:       head length (4), body length (4), head, body
//	request head:  method, target, headers
//	response head: status (2), headers
//	headers:       name and value of each, up to the end of the head
//
// A string is its length as a uvarint, and its bytes. The target is the escaped path with its query.
// A name is in canonical form. The body length takes the place of Content-Length.
package frames

import (
	"bufio"
	"encoding/binary"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// Protocol is the value of the Upgrade header, and one of HeaderOffer.
	Protocol = "bucketdb-frames/1"
	// HeaderOffer, on a response, lists the upgrades that the node would accept.
	HeaderOffer = "Bucketdb-Upgrade"
	// Path is the route that upgrades a connection.
	Path = "/fs/reads"
	// Prefix begins the path of every request.
	Prefix = "/fs/"

	// MaxRequestBody is the longest body of a request, and MaxLength that of a response, in bytes.
	MaxRequestBody = 64 << 10
	MaxLength      = 1 << 30

	maxRequestHead  = 16 << 10
	maxResponseHead = 1 << 20
	lengthsSize     = 8
)

var methods = []string{http.MethodGet, http.MethodPut, http.MethodPost, http.MethodPatch, http.MethodDelete}

// Request precedes a body of Length bytes.
type Request struct {
	Method, Target string
	Header         http.Header
	Length         int64
}

func (r Request) isValid() bool {
	return slices.Contains(methods, r.Method) && strings.HasPrefix(r.Target, Prefix) && r.Length >= 0 && r.Length <= MaxRequestBody
}

// URL returns the parsed target. A malformed one is KindInvalid.
func (r Request) URL() (*url.URL, error) {
	u, err := url.ParseRequestURI(r.Target)
	if err != nil {
		return nil, malformed("%w", err)
	}
	return u, nil
}

// Append appends the request, without its body, to b. It reports false if the encoding cannot
// express all of it.
func (r Request) Append(b []byte) ([]byte, bool) {
	start := len(b)
	b = appendString(appendString(append(b, make([]byte, lengthsSize)...), r.Method), r.Target)
	b, ok := appendHeaders(b, r.Header)
	return b, putLengths(b[start:], r.Length) <= maxRequestHead && ok && r.isValid()
}

// ReadRequest reads a request up to its body. A malformed one is KindInvalid.
func ReadRequest(in *bufio.Reader) (r Request, err error) {
	var h head
	if h, r.Length, err = readHead(in, maxRequestHead); err != nil {
		return r, err
	}
	r.Method, r.Target = h.next(), h.next()
	if r.Header, err = h.headers(); err == nil && !r.isValid() {
		err = malformed("%q of %q with %d bytes is not a valid request", r.Method, r.Target, r.Length)
	}
	return r, err
}

// Response precedes a body of Length bytes.
type Response struct {
	Status int
	Length int64
	Header http.Header
}

func (r Response) isValid() bool {
	return r.Status >= 200 && r.Status <= 599 && r.Length >= 0 && r.Length <= MaxLength
}

// Append appends the response, without its body, to b. It reports false if the encoding cannot
// express all of it.
func (r Response) Append(b []byte) ([]byte, bool) {
	start := len(b)
	b = binary.BigEndian.AppendUint16(append(b, make([]byte, lengthsSize)...), uint16(r.Status))
	b, ok := appendHeaders(b, r.Header)
	return b, putLengths(b[start:], r.Length) <= maxResponseHead && ok && r.isValid()
}

// ReadResponse reads a response up to its body. A malformed one is KindInvalid.
func ReadResponse(in *bufio.Reader) (r Response, err error) {
	var h head
	if h, r.Length, err = readHead(in, maxResponseHead); err != nil {
		return r, err
	}
	if len(h.rest) >= 2 {
		r.Status, h.rest = int(h.rest[0])<<8|int(h.rest[1]), h.rest[2:]
	}
	if !r.isValid() {
		return r, malformed("status %d with %d bytes is not a valid response", r.Status, r.Length)
	}
	r.Header, err = h.headers()
	return r, err
}

// putLengths completes a message that ends with its head, and returns the length of that.
func putLengths(message []byte, body int64) int {
	binary.BigEndian.PutUint32(message, uint32(len(message)-lengthsSize))
	binary.BigEndian.PutUint32(message[4:], uint32(body))
	return len(message) - lengthsSize
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendHeaders(b []byte, h http.Header) (_ []byte, ok bool) {
	for name, values := range h {
		if name == "Content-Length" {
			continue
		}
		for _, value := range values {
			if !isField(name, value) {
				return b, false
			}
			b = appendString(appendString(b, name), value)
		}
	}
	return b, true
}

// isField reports whether HTTP could carry a header, and would deliver it under that name.
func isField(name, value string) bool {
	return httpguts.ValidHeaderFieldName(name) && name == http.CanonicalHeaderKey(name) && httpguts.ValidHeaderFieldValue(value)
}

// head is the unread part of a message's head. Its strings share one allocation.
type head struct {
	rest   string
	cutOff bool
}

func readHead(in *bufio.Reader, limit uint32) (_ head, body int64, _ error) {
	lengths, err := in.Peek(lengthsSize)
	if err != nil {
		return head{}, 0, err
	}
	size, body := binary.BigEndian.Uint32(lengths), int64(binary.BigEndian.Uint32(lengths[4:]))
	if size > limit {
		return head{}, 0, malformed("the head has %d bytes; up to %d are allowed", size, limit)
	}
	_, _ = in.Discard(lengthsSize) // they are buffered
	var text strings.Builder
	for text.Grow(int(size)); text.Len() < int(size); {
		b, err := in.Peek(min(int(size)-text.Len(), in.Size()))
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return head{}, 0, err
		}
		text.Write(b)
		_, _ = in.Discard(len(b))
	}
	return head{rest: text.String()}, body, nil
}

// next takes one string.
func (h *head) next() (s string) {
	size, n := binary.Uvarint([]byte(h.rest[:min(len(h.rest), binary.MaxVarintLen32)]))
	if n <= 0 || size > uint64(len(h.rest)-n) {
		*h = head{cutOff: true}
		return ""
	}
	s, h.rest = h.rest[n:n+int(size)], h.rest[n+int(size):]
	return s
}

// headers takes the rest.
func (h *head) headers() (http.Header, error) {
	const usual = 8 // a larger map takes several allocations
	header, values := make(http.Header, usual), make([]string, 0, usual)
	for h.rest != "" {
		name, value := h.next(), h.next()
		if !h.cutOff && (!isField(name, value) || name == "Content-Length") {
			return nil, malformed("the header %q is not valid", name)
		}
		if earlier := header[name]; earlier != nil {
			header[name] = append(earlier, value)
			continue
		}
		values = append(values, value)
		header[name] = slices.Clip(values[len(values)-1:])
	}
	if h.cutOff {
		return nil, malformed("the head is cut off")
	}
	return header, nil
}

func malformed(format string, args ...any) error {
	return object.Errorf(object.KindInvalid, "malformed compact message: "+format, args...)
}
