// Package readwire is the compact encoding of GET /fs/inodes/{inode}/content with one range, which
// a connection speaks after an upgrade at Path. Requests and responses alternate. Integers are
// big-endian.
//
//	request:  inode (8), version (8), offset (8), length (4), headers
//	response: status (2), body length (4), headers, body
//	headers:  their length (2), and for each: index of its name (1), value length (2), value
package readwire

import (
	"bufio"
	"encoding/binary"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// Protocol is the value of the Upgrade header, and of HeaderOffer.
	Protocol = "bucketdb-reads/1"
	// HeaderOffer, on the response to a read, says that the node would accept the upgrade.
	HeaderOffer = "Bucketdb-Upgrade"
	// Path is the route that upgrades a connection.
	Path = "/fs/reads"

	// MaxLength is the longest range or body, in bytes.
	MaxLength = 1 << 30
	// maxHeaders bounds the encoded headers of a message, in bytes.
	maxHeaders = 8 << 10
)

// The headers that messages can have. Their order is a part of the protocol.
var (
	requestHeaders = []string{"Authorization", "Bucketdb-Cluster", "Bucketdb-Way", "Bucketdb-Holder", "Prefer", "Traceparent", "Tracestate",
		"Bucketdb-Ticket"}
	responseHeaders = []string{"Bucketdb-Cluster", "Bucketdb-Error", "Bucketdb-Leads", "Content-Range", "X-Request-Id", "Bucketdb-Chunks",
		"Bucketdb-Pace"} // only for a request that asks for credit: older clients refuse it
)

// Request asks for a range of a file. Version 0 accepts any version.
type Request struct {
	Inode          object.InodeID
	Version        uint64
	Offset, Length int64
	Header         http.Header
}

func (r Request) hasValidRange() bool {
	return r.Offset >= 0 && r.Length > 0 && r.Length <= MaxLength && r.Offset <= math.MaxInt64-r.Length
}

// Append appends the request to b. It reports false if the encoding cannot express all of it.
func (r Request) Append(b []byte) ([]byte, bool) {
	for name := range r.Header {
		if !slices.Contains(requestHeaders, name) {
			return b, false
		}
	}
	b = binary.BigEndian.AppendUint64(b, uint64(r.Inode))
	b = binary.BigEndian.AppendUint64(b, r.Version)
	b = binary.BigEndian.AppendUint64(b, uint64(r.Offset))
	b = binary.BigEndian.AppendUint32(b, uint32(r.Length))
	b, ok := appendHeaders(b, r.Header, requestHeaders)
	return b, ok && r.hasValidRange()
}

// ReadRequest reads one request. A malformed one is KindInvalid.
func ReadRequest(in *bufio.Reader) (r Request, err error) {
	const size = 28
	b, err := in.Peek(size)
	if err != nil {
		return r, err
	}
	r = Request{Inode: object.InodeID(binary.BigEndian.Uint64(b)), Version: binary.BigEndian.Uint64(b[8:]),
		Offset: int64(binary.BigEndian.Uint64(b[16:])), Length: int64(binary.BigEndian.Uint32(b[24:]))}
	if !r.hasValidRange() {
		return r, malformed("%d bytes at offset %d are not a valid range", r.Length, r.Offset)
	}
	_, _ = in.Discard(size) // they are buffered
	r.Header, err = readHeaders(in, requestHeaders)
	return r, err
}

// Response precedes a body of Length bytes.
type Response struct {
	Status int
	Length int64
	Header http.Header
}

// Append appends the response to b, without the headers that the encoding lacks. It reports false
// if the rest cannot be expressed.
func (r Response) Append(b []byte) ([]byte, bool) {
	b = binary.BigEndian.AppendUint16(b, uint16(r.Status))
	b = binary.BigEndian.AppendUint32(b, uint32(r.Length))
	b, ok := appendHeaders(b, r.Header, responseHeaders)
	return b, ok && r.isValid()
}

func (r Response) isValid() bool {
	return r.Status >= 200 && r.Status <= 599 && r.Length >= 0 && r.Length <= MaxLength
}

// ReadResponse reads a response up to its body. A malformed one is KindInvalid.
func ReadResponse(in *bufio.Reader) (r Response, err error) {
	const size = 6
	b, err := in.Peek(size)
	if err != nil {
		return r, err
	}
	r = Response{Status: int(binary.BigEndian.Uint16(b)), Length: int64(binary.BigEndian.Uint32(b[2:]))}
	if !r.isValid() {
		return r, malformed("status %d with %d bytes is not a valid response", r.Status, r.Length)
	}
	_, _ = in.Discard(size) // they are buffered
	r.Header, err = readHeaders(in, responseHeaders)
	return r, err
}

func appendHeaders(b []byte, h http.Header, names []string) ([]byte, bool) {
	b = append(b, 0, 0)
	start, ok := len(b), true
	for i, name := range names {
		for _, value := range h[name] {
			b = append(binary.BigEndian.AppendUint16(append(b, byte(i)), uint16(len(value))), value...)
			ok = ok && isText(value)
		}
	}
	binary.BigEndian.PutUint16(b[start-2:], uint16(len(b)-start))
	return b, ok && len(b)-start <= maxHeaders
}

func readHeaders(in *bufio.Reader, names []string) (http.Header, error) {
	b, err := in.Peek(2)
	if err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint16(b))
	if size > maxHeaders {
		return nil, malformed("the headers have %d bytes; up to %d are allowed", size, maxHeaders)
	}
	b = make([]byte, 2+size)
	if _, err := io.ReadFull(in, b); err != nil {
		return nil, err
	}
	h := http.Header{}
	for rest := string(b[2:]); rest != ""; {
		if len(rest) < 3 || int(rest[0]) >= len(names) {
			return nil, malformed("a header is cut off or has an unknown name")
		}
		name, end := names[rest[0]], 3+int(rest[1])<<8+int(rest[2])
		if end > len(rest) || !isText(rest[3:end]) {
			return nil, malformed("the header %s is cut off or has control characters", name)
		}
		h[name], rest = append(h[name], rest[3:end]), rest[end:]
	}
	return h, nil
}

// isText reports whether a header's value is free of control characters.
func isText(value string) bool {
	return !strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r == 0x7f })
}

func malformed(format string, args ...any) error {
	return object.Errorf(object.KindInvalid, "malformed "+Protocol+" message: "+format, args...)
}
