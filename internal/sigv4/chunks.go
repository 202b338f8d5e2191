package sigv4

import (
	"bufio"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// emptyHash is the SHA-256 of nothing.
const emptyHash = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

// maxLine bounds a chunk's header and a trailer.
const maxLine = 4 << 10

// decoder takes a body out of its aws-chunked frames:
//
//	SIZE[;chunk-signature=SIGNATURE]\r\n DATA\r\n … 0[;chunk-signature=SIGNATURE]\r\n [NAME:VALUE\r\n …] \r\n
//
// Each signature covers the one before it, so no chunk can be left out, moved or taken from another request.
type decoder struct {
	r    *bufio.Reader
	left int64 // bytes of the body still to come
	err  error

	chunk int64 // of the current chunk

	signer   *signer // nil: chunks are not signed
	previous string
	claimed  string // signature of the current chunk
	sum      hash.Hash

	trailers  bool     // may follow the last chunk
	announced []string // in lower case
	trailer   http.Header
}

func newDecoder(r io.Reader, size int64) *decoder {
	return &decoder{r: bufio.NewReaderSize(r, maxLine), left: size}
}

func (d *decoder) Read(p []byte) (int, error) {
	if d.err != nil || len(p) == 0 {
		return 0, d.err
	}
	n, err := d.read(p)
	if err == nil && d.left == 0 {
		err = d.finish()
	}
	if err != nil && err != io.EOF {
		n = 0
	}
	d.err = err
	return n, err
}

func (d *decoder) read(p []byte) (int, error) {
	if d.chunk == 0 {
		if err := d.header(); err != nil {
			return 0, err
		}
		if d.chunk == 0 {
			return 0, broken("the last chunk came %d bytes before the end of the body", d.left)
		}
	}
	n, err := d.r.Read(p[:min(int64(len(p)), d.chunk)])
	if err != nil {
		return 0, cut(err)
	}
	if d.sum != nil {
		d.sum.Write(p[:n])
	}
	d.chunk -= int64(n)
	d.left -= int64(n)
	if d.chunk > 0 {
		return n, nil
	}
	if err := d.verify(); err != nil {
		return 0, err
	}
	end, err := d.line()
	if err == nil && end != "" {
		err = broken("a chunk is longer than its declared size")
	}
	return n, err
}

// header reads that of the next chunk.
func (d *decoder) header() error {
	line, err := d.line()
	if err != nil {
		return err
	}
	size, extension, signed := strings.Cut(line, ";")
	if len(size) == 0 || len(size) > 15 || strings.Trim(size, "0123456789abcdefABCDEF") != "" {
		return broken("a chunk has no size")
	}
	if d.chunk, err = strconv.ParseInt(size, 16, 64); err != nil || d.chunk > d.left {
		return broken("the chunks are longer than x-amz-decoded-content-length")
	}
	if d.signer == nil {
		return nil
	}
	claimed, ok := strings.CutPrefix(extension, "chunk-signature=")
	if !signed || !ok {
		return refuse(object.KindUnauthenticated, Mismatch, "a chunk is not signed")
	}
	d.claimed = claimed
	return nil
}

// verify judges the signature of a chunk that was read.
func (d *decoder) verify() error {
	if d.signer == nil {
		return nil
	}
	want := d.signer.sign(algorithm+"-PAYLOAD", d.previous+"\n"+emptyHash+"\n"+hex.EncodeToString(d.sum.Sum(nil)))
	if !d.signer.matches(d.claimed, want) {
		return refuse(object.KindUnauthenticated, Mismatch, "a chunk's signature does not match its data")
	}
	d.previous = want
	d.sum.Reset()
	return nil
}

// finish reads what follows the body: the last chunk, which is empty, the trailers, and the end. io.EOF says that all of it holds.
func (d *decoder) finish() error {
	if err := d.header(); err != nil { // of an empty chunk: no byte is left
		return err
	}
	if err := d.verify(); err != nil {
		return err
	}
	if err := d.readTrailers(); err != nil {
		return err
	}
	if _, err := d.r.ReadByte(); err != nil {
		return err
	}
	return broken("unexpected data after the last chunk")
}

// readTrailers reads NAME:VALUE lines up to an empty one, or the end. All that were announced have to be there and no others; where chunks are signed, so are they.
// MinIO's clients end the trailers with an empty line of their own, before the signature.
func (d *decoder) readTrailers() error {
	var text strings.Builder
	signature, blank := "", false
	for {
		line, err := d.line()
		if err == nil && line == "" && text.Len() > 0 && !blank {
			blank = true
			continue
		}
		if errors.Is(err, errCut) && d.trailers || err == nil && line == "" {
			break
		}
		if err != nil {
			return err
		}
		name, value, ok := strings.Cut(line, ":")
		name, value = strings.ToLower(strings.TrimSpace(name)), strings.TrimSpace(value)
		switch {
		case name == "x-amz-trailer-signature" && d.signer != nil && signature == "":
			signature = value
			continue
		case !ok || !slices.Contains(d.announced, name) || d.trailer.Get(name) != "" || signature != "":
			return refuse(object.KindInvalid, MalformedTrailer, "the request contained trailing data that was not well-formed or did not conform to x-amz-trailer: %q", name)
		}
		d.trailer.Set(name, value)
		text.WriteString(name + ":" + value + "\n")
	}
	for _, name := range d.announced {
		if d.trailer.Get(name) == "" {
			return refuse(object.KindInvalid, MalformedTrailer, "the declared trailer %s is missing", name)
		}
	}
	if d.signer == nil || !d.trailers {
		return nil
	}
	if want := d.signer.sign(algorithm+"-TRAILER", d.previous+"\n"+hashOf(text.String())); !d.signer.matches(signature, want) {
		return refuse(object.KindUnauthenticated, Mismatch, "the trailer signature does not match")
	}
	return nil
}

// line reads one, without its end.
func (d *decoder) line() (string, error) {
	line, err := d.r.ReadSlice('\n')
	switch {
	case errors.Is(err, bufio.ErrBufferFull):
		return "", broken("a line between the chunks has more than %d bytes", maxLine)
	case err == io.EOF && len(line) > 0:
		return "", broken("the last line is not terminated")
	case err != nil:
		return "", cut(err)
	}
	return strings.TrimSuffix(string(line[:len(line)-1]), "\r"), nil
}

// errCut is a body that ends too early.
var errCut = refuse(object.KindIncomplete, IncompleteBody, "the body ended before the end of its last chunk")

// cut gives the end of the stream, where it must not be, its error; others have one of their own.
func cut(err error) error {
	if err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF) {
		return errCut
	}
	return err
}

func broken(format string, args ...any) error {
	return refuse(object.KindIncomplete, IncompleteBody, "invalid chunked body: "+format, args...)
}
