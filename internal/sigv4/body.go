package sigv4

import (
	"bytes"
	"encoding/hex"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/digest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Body is the body of a signed request as it is meant: taken out of its chunks, and verified. It holds the last bytes back
// until everything behind them is verified, so that neither io.EOF nor Size bytes are ever seen of a body that is not what was signed.
type Body struct {
	io.Reader
	Size int64 // -1: unknown
	// Trailer has the announced trailers once the body was read to its end.
	Trailer http.Header
}

// Body is that of the request that was verified, read from r.Body. An empty one is verified before it returns.
func (s *Signed) Body(r *http.Request) (*Body, error) {
	b := &Body{Reader: r.Body, Size: r.ContentLength, Trailer: http.Header{}}
	if r.Body == nil {
		b.Reader = http.NoBody
	}
	switch s.Payload {
	case UnsignedPayload:
		return b, nil
	case StreamingSigned, StreamingSignedTrailer, StreamingUnsignedTrailer:
		return b, s.chunked(b, r.Header)
	}
	want, err := hex.DecodeString(s.Payload)
	if err != nil {
		return nil, refuse(object.KindInvalid, InvalidArgument, "x-amz-content-sha256 is not a valid sha256 value")
	}
	sum := digest.NewRunning()
	b.Reader, err = Ending(b.Reader, b.Size, func(p []byte) { sum.Write(p) }, func() error {
		if got := sum.Sum(nil); !bytes.Equal(got, want) {
			return tell(refuse(object.KindDigest, DigestMismatch, "x-amz-content-sha256 is %x, but the received body has %x", want, got),
				"ClientComputedContentSHA256", hex.EncodeToString(want), "S3ComputedContentSHA256", hex.EncodeToString(got))
		}
		return nil
	})
	b.Reader = digest.Carry(b.Reader, sum)
	return b, err
}

// SHA256 is the hash of the whole body where the signature has it; nil where not.
func (s *Signed) SHA256() []byte {
	sum, err := hex.DecodeString(s.Payload)
	if err != nil {
		return nil
	}
	return sum
}

// chunked puts a decoder around b.
func (s *Signed) chunked(b *Body, h http.Header) error {
	size, err := strconv.ParseInt(h.Get("X-Amz-Decoded-Content-Length"), 10, 64)
	if err != nil || size < 0 {
		return refuse(object.KindInvalid, MissingLength, "a chunked body needs its decoded length in x-amz-decoded-content-length")
	}
	d := newDecoder(b.Reader, size)
	d.trailer = b.Trailer
	if s.Payload != StreamingUnsignedTrailer {
		d.signer, d.previous, d.sum = &s.signer, s.signature, digest.NewSHA256()
	}
	if s.Payload != StreamingSigned {
		d.trailers = true
		for _, v := range h["X-Amz-Trailer"] {
			for name := range strings.SplitSeq(v, ",") {
				if name = strings.ToLower(strings.TrimSpace(name)); name != "" {
					d.announced = append(d.announced, name)
				}
			}
		}
	}
	b.Reader, b.Size = d, size
	if size > 0 {
		return nil
	}
	if d.err = d.finish(); d.err != io.EOF {
		return d.err
	}
	return nil
}

// Ending passes a body of size bytes (-1: unknown) on, showing each piece to see. Once all of it came, end judges it: where that
// fails, the last bytes are withheld, so that a reader who counts notices, too. An empty body is judged at once.
func Ending(r io.Reader, size int64, see func([]byte), end func() error) (io.Reader, error) {
	if size == 0 {
		return r, end()
	}
	return &ending{r: r, left: size, see: see, end: end}, nil
}

type ending struct {
	r    io.Reader
	left int64 // negative: unknown
	see  func([]byte)
	end  func() error
	over bool // end was asked
	err  error
}

func (e *ending) Read(p []byte) (int, error) {
	if e.err != nil {
		return 0, e.err
	}
	n, err := e.r.Read(p)
	e.see(p[:n])
	known := e.left >= 0
	if known {
		e.left -= int64(n)
	}
	if !e.over && (err == io.EOF || known && e.left <= 0) {
		e.over = true
		if e.err = e.end(); e.err != nil {
			return 0, e.err
		}
	}
	return n, err
}
