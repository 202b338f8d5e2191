package sigv4

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// signedFor is a verified request with a body of that kind.
func signedFor(t *testing.T, payload string, body []byte, h http.Header) (*Signed, *http.Request) {
	t.Helper()
	r := signedBySDK(t, "PUT", "http://h/b/k", payload, h)
	s, err := verifierAt(today).Verify(r)
	if err != nil {
		t.Fatal(err)
	}
	r.Body, r.ContentLength = io.NopCloser(iotest.HalfReader(bytes.NewReader(body))), int64(len(body))
	return s, r
}

// bodyOf reads a body as a careful reader does that stops when it has what it was promised, and as one that goes on to the end.
func bodyOf(s *Signed, r *http.Request) ([]byte, http.Header, error) {
	b, err := s.Body(r)
	if err != nil {
		return nil, nil, err
	}
	if b.Size < 0 {
		all, err := io.ReadAll(b)
		return all, b.Trailer, err
	}
	all := make([]byte, b.Size)
	if _, err := io.ReadFull(b, all); err != nil {
		return nil, nil, err
	}
	if n, err := b.Read(make([]byte, 1)); n != 0 || b.Size > 0 && err != io.EOF {
		return nil, nil, fmt.Errorf("%d bytes and %v after the end", n, err)
	}
	return all, b.Trailer, nil
}

func TestHashedBody(t *testing.T) {
	hello := hashOf("hello")
	for _, c := range []struct {
		payload, body string
		code          Code
	}{{hello, "hello", ""}, {hello, "hullo", DigestMismatch}, {emptyHash, "", ""}, {hello, "", DigestMismatch}, {UnsignedPayload, "anything", ""}} {
		s, r := signedFor(t, c.payload, []byte(c.body), nil)
		got, _, err := bodyOf(s, r)
		if codeOf(err) != c.code || err == nil && string(got) != c.body {
			t.Errorf("%q for %s: %q, %v", c.body, c.payload, got, err)
		}
		if _, r = signedFor(t, c.payload, []byte(c.body), nil); c.payload != UnsignedPayload && c.body != "" {
			r.ContentLength = -1 // sent without a length
			if _, _, err := bodyOf(s, r); codeOf(err) != c.code {
				t.Errorf("%q of unknown length: %v", c.body, err)
			}
		}
	}
}

// frame is one chunk as a client sends it.
func frame(data []byte, signature string) string {
	if signature != "" {
		signature = ";chunk-signature=" + signature
	}
	end := "\r\n"
	if len(data) == 0 {
		end = ""
	}
	return fmt.Sprintf("%x%s\r\n%s%s", len(data), signature, data, end)
}

// signChunks signs chunks with the SDK's signer of streams, whose signatures are those of S3's chunks when there are no headers.
func signChunks(t *testing.T, seed string, chunks ...[]byte) (signatures []string) {
	t.Helper()
	raw, err := hex.DecodeString(seed)
	if err != nil {
		t.Fatal(err)
	}
	s := v4.NewStreamSigner(credentials, "s3", "eu-central-1", raw)
	for _, c := range chunks {
		sig, err := s.GetSignature(context.Background(), nil, c, today)
		if err != nil {
			t.Fatal(err)
		}
		signatures = append(signatures, hex.EncodeToString(sig))
	}
	return signatures
}

func TestSignedChunks(t *testing.T) {
	one, two := bytes.Repeat([]byte("a"), 70000), []byte("the rest")
	length := http.Header{"X-Amz-Decoded-Content-Length": {fmt.Sprint(len(one) + len(two))}}
	s, r := signedFor(t, StreamingSigned, nil, length)
	sig := signChunks(t, s.signature, one, two, nil)
	good := []string{frame(one, sig[0]), frame(two, sig[1]), frame(nil, sig[2]), "\r\n"}
	for _, c := range []struct {
		name   string
		frames []string
		code   Code
	}{
		{"good", good, ""},
		{"flipped bit", []string{strings.Replace(good[0], "aaa", "aba", 1), good[1], good[2], good[3]}, Mismatch},
		{"last byte", []string{good[0], strings.Replace(good[1], "rest", "resp", 1), good[2], good[3]}, Mismatch},
		{"swapped", []string{good[1], good[0], good[2], good[3]}, Mismatch},
		{"cut behind a chunk", good[:1], IncompleteBody},
		{"cut behind the bytes", good[:2], IncompleteBody},
		{"unsigned", []string{frame(one, ""), frame(two, ""), frame(nil, ""), "\r\n"}, Mismatch},
		{"end unsigned", []string{good[0], good[1], frame(nil, sig[1]), "\r\n"}, Mismatch},
		{"one too many", []string{good[0], good[1], good[1], good[2], good[3]}, IncompleteBody},
		{"more behind it", append(slices.Clone(good), "x"), IncompleteBody},
	} {
		body := strings.Join(c.frames, "")
		r.Body = io.NopCloser(iotest.HalfReader(strings.NewReader(body)))
		got, _, err := bodyOf(s, r)
		if codeOf(err) != c.code || err == nil && string(got) != string(one)+string(two) {
			t.Errorf("%s: %d bytes, %v", c.name, len(got), err)
		}
	}
	r.Header.Del("X-Amz-Decoded-Content-Length")
	if _, err := s.Body(r); codeOf(err) != MissingLength {
		t.Errorf("without a length: %v", err)
	}
}

func TestTrailers(t *testing.T) {
	const sum = "x-amz-checksum-crc32c:sOO8/Q=="
	h := http.Header{"X-Amz-Decoded-Content-Length": {"5"}, "X-Amz-Trailer": {"x-amz-checksum-crc32c"}}
	s, r := signedFor(t, StreamingSignedTrailer, nil, h)
	sig := signChunks(t, s.signature, []byte("hello"), nil)
	signed := frame([]byte("hello"), sig[0]) + frame(nil, sig[1])
	trailer := s.signer.sign(algorithm+"-TRAILER", sig[1]+"\n"+hashOf(sum+"\n"))
	plain, p := signedFor(t, StreamingUnsignedTrailer, nil, h)
	unsigned := frame([]byte("hello"), "") + "0\r\n"
	for _, c := range []struct {
		name string
		s    *Signed
		r    *http.Request
		body string
		code Code
	}{
		{"signed", s, r, signed + sum + "\r\nx-amz-trailer-signature:" + trailer + "\r\n\r\n", ""},
		{"signed, by MinIO's client", s, r, signed + sum + "\n\r\nx-amz-trailer-signature:" + trailer + "\r\n\r\n", ""},
		{"unsigned, by MinIO's client", plain, p, unsigned + sum + "\n\r\n\r\n", ""},
		{"behind both empty lines", plain, p, unsigned + sum + "\n\r\n\r\n\r\n", IncompleteBody},
		{"not signed", s, r, signed + sum + "\r\n\r\n", Mismatch},
		{"changed", s, r, signed + strings.Replace(sum, "sO", "sP", 1) + "\r\nx-amz-trailer-signature:" + trailer + "\r\n\r\n", Mismatch},
		{"unsigned", plain, p, unsigned + sum + "\r\n\r\n", ""},
		{"missing", plain, p, unsigned + "\r\n", MalformedTrailer},
		{"another", plain, p, unsigned + sum + "\r\nx-amz-meta-a:b\r\n\r\n", MalformedTrailer},
		{"twice", plain, p, unsigned + sum + "\r\n" + sum + "\r\n\r\n", MalformedTrailer},
		{"cut", plain, p, unsigned + sum[:len(sum)-2], IncompleteBody},
	} {
		c.r.Body = io.NopCloser(strings.NewReader(c.body))
		got, tr, err := bodyOf(c.s, c.r)
		if codeOf(err) != c.code || err == nil && (string(got) != "hello" || tr.Get("X-Amz-Checksum-Crc32c") != "sOO8/Q==") {
			t.Errorf("%s: %q %v, %v", c.name, got, tr, err)
		}
	}
}

// TestEmptyChunks: a body of no bytes is verified before anybody reads it.
func TestEmptyChunks(t *testing.T) {
	h := http.Header{"X-Amz-Decoded-Content-Length": {"0"}}
	s, r := signedFor(t, StreamingSigned, nil, h)
	r.Body = io.NopCloser(strings.NewReader(frame(nil, signChunks(t, s.signature, nil)[0]) + "\r\n"))
	if got, _, err := bodyOf(s, r); err != nil || len(got) != 0 {
		t.Errorf("%q, %v", got, err)
	}
	r.Body = io.NopCloser(strings.NewReader(frame(nil, emptyHash) + "\r\n"))
	if _, err := s.Body(r); codeOf(err) != Mismatch {
		t.Errorf("a wrong signature of nothing: %v", err)
	}
}

// TestBrokenBody: the error of the connection is the one that comes out.
func TestBrokenBody(t *testing.T) {
	s, r := signedFor(t, StreamingSigned, nil, http.Header{"X-Amz-Decoded-Content-Length": {"9"}})
	lost := object.Errorf(object.KindTooLarge, "the limit")
	r.Body = io.NopCloser(io.MultiReader(strings.NewReader("9;chunk-signature=x\r\nabc"), iotest.ErrReader(lost)))
	if _, _, err := bodyOf(s, r); !errors.Is(err, lost) {
		t.Error(err)
	}
}

// TestExampleOfAWS is the one of the S3 documentation, "Signature calculations: transferring payload in multiple chunks".
func TestExampleOfAWS(t *testing.T) {
	r := received(t, "PUT", "https://s3.amazonaws.com/examplebucket/chunkObject.txt", http.Header{
		"X-Amz-Date": {"20130524T000000Z"}, "X-Amz-Storage-Class": {"REDUCED_REDUNDANCY"}, "X-Amz-Content-Sha256": {StreamingSigned},
		"Content-Encoding": {"aws-chunked"}, "X-Amz-Decoded-Content-Length": {"66560"}, "Content-Length": {"66824"},
		"Authorization": {"AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,SignedHeaders=content-encoding;content-length;host;x-amz-content-sha256;" +
			"x-amz-date;x-amz-decoded-content-length;x-amz-storage-class,Signature=4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9"}})
	s, err := verifierAt(today).Verify(r)
	if err != nil {
		t.Fatal(err)
	}
	a := bytes.Repeat([]byte("a"), 65536)
	body := frame(a, "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648") +
		frame(a[:1024], "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497") +
		frame(nil, "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9") + "\r\n"
	if len(body) != 66824 {
		t.Fatalf("the example has 66824 bytes, this %d", len(body))
	}
	r.Body = io.NopCloser(strings.NewReader(body))
	if got, _, err := bodyOf(s, r); err != nil || len(got) != 66560 {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

func FuzzChunks(f *testing.F) {
	f.Add([]byte("5\r\nhello\r\n0\r\nx-amz-checksum-crc32:AAAA\r\n\r\n"), int64(5))
	f.Add([]byte("0\r\n\r\n"), int64(0))
	f.Add([]byte("3\r\nabc\r\n2\r\nde\r\n0\r\n"), int64(5))
	f.Fuzz(func(t *testing.T, raw []byte, size int64) {
		if size < 0 {
			return
		}
		d := newDecoder(bytes.NewReader(raw), size)
		d.trailers, d.trailer, d.announced = true, http.Header{}, []string{"x-amz-checksum-crc32"}
		if size == 0 {
			_ = d.finish()
			return
		}
		n, err := io.Copy(io.Discard, d)
		if err == nil && n != size || n > int64(len(raw)) {
			t.Fatalf("%d of %d bytes out of %d: %v", n, size, len(raw), err)
		}
		if err != nil && codeOf(err) == "" {
			t.Fatalf("an error without a code: %v", err)
		}
	})
}
