package frames

import (
	"bufio"
	"encoding/binary"
	"io"
	"math"
	"net/http"
	"strconv"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the node's side of ReadsProtocol, which clients up to 0.4.0 speak. It carries only
// GET /fs/inodes/{inode}/content with one range.
//
//	request:  inode (8), version (8), offset (8), length (4), headers
//	response: status (2), body length (4), headers, body
//	headers:  their length (2), and for each: index of its name (1), value length (2), value

const (
	// ReadsProtocol is the first value of HeaderOffer, which is the only one that those clients see.
	ReadsProtocol = "bucketdb-reads/1"

	// maxReadHeaders bounds the encoded headers of a message, in bytes.
	maxReadHeaders = 8 << 10
)

// The headers that messages can have. Their order is a part of the protocol.
var (
	readRequestHeaders = []string{"Authorization", "Bucketdb-Cluster", "Bucketdb-Way", "Bucketdb-Holder", "Prefer", "Traceparent", "Tracestate",
		"Bucketdb-Ticket"}
	readResponseHeaders = []string{"Bucketdb-Cluster", "Bucketdb-Error", "Bucketdb-Leads", "Content-Range", "X-Request-Id", "Bucketdb-Chunks",
		"Bucketdb-Pace"} // only for a request that asks for credit: older clients refuse it
)

// ReadRangeRequest is ReadRequest for ReadsProtocol. Version 0 accepts any version.
func ReadRangeRequest(in *bufio.Reader) (r Request, err error) {
	const size = 28
	b, err := in.Peek(size)
	if err != nil {
		return r, err
	}
	inode, version := object.InodeID(binary.BigEndian.Uint64(b)), binary.BigEndian.Uint64(b[8:])
	offset, length := int64(binary.BigEndian.Uint64(b[16:])), int64(binary.BigEndian.Uint32(b[24:]))
	if offset < 0 || length == 0 || length > MaxLength || offset > math.MaxInt64-length {
		return r, malformed("%d bytes at offset %d are not a valid range", length, offset)
	}
	_, _ = in.Discard(size) // they are buffered
	r = Request{Method: http.MethodGet, Target: "/fs/inodes/" + inode.String() + "/content"}
	if version != 0 {
		r.Target += "?version=" + strconv.FormatUint(version, 10)
	}
	if r.Header, err = readIndexedHeaders(in); err == nil {
		r.Header["Range"] = []string{"bytes=" + strconv.FormatInt(offset, 10) + "-" + strconv.FormatInt(offset+length-1, 10)}
	}
	return r, err
}

// AppendRange is Append for ReadsProtocol. It omits the headers that the encoding lacks.
func (r Response) AppendRange(b []byte) ([]byte, bool) {
	b = binary.BigEndian.AppendUint16(b, uint16(r.Status))
	b = append(binary.BigEndian.AppendUint32(b, uint32(r.Length)), 0, 0)
	start, ok := len(b), r.isValid()
	for i, name := range readResponseHeaders {
		for _, value := range r.Header[name] {
			b = append(binary.BigEndian.AppendUint16(append(b, byte(i)), uint16(len(value))), value...)
			ok = ok && isField(name, value)
		}
	}
	binary.BigEndian.PutUint16(b[start-2:], uint16(len(b)-start))
	return b, ok && len(b)-start <= maxReadHeaders
}

func readIndexedHeaders(in *bufio.Reader) (http.Header, error) {
	b, err := in.Peek(2)
	if err != nil {
		return nil, err
	}
	size := int(binary.BigEndian.Uint16(b))
	if size > maxReadHeaders {
		return nil, malformed("the headers have %d bytes; up to %d are allowed", size, maxReadHeaders)
	}
	b = make([]byte, 2+size)
	if _, err := io.ReadFull(in, b); err != nil {
		return nil, err
	}
	h := http.Header{}
	for rest := string(b[2:]); rest != ""; {
		if len(rest) < 3 || int(rest[0]) >= len(readRequestHeaders) {
			return nil, malformed("a header is cut off or has an unknown name")
		}
		name, end := readRequestHeaders[rest[0]], 3+int(rest[1])<<8+int(rest[2])
		if end > len(rest) || !isField(name, rest[3:end]) {
			return nil, malformed("the header %s is cut off or has control characters", name)
		}
		h[name], rest = append(h[name], rest[3:end]), rest[end:]
	}
	return h, nil
}
