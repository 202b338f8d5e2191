package httpx

import (
	"bytes"
	"cmp"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"hash"
	"hash/crc32"
	"hash/crc64"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/digest"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// crc64NVME is the polynomial of CRC-64/NVME, reflected (NVM Express Command
// Set Specification, 5.2.1.3.4).
const crc64NVME = 0x9a6c9329ac4bc9b5

// Digest is a digest that the client declared for its body.
type Digest struct {
	name string // the header, for error messages
	want []byte
	sum  digest.Summer // shared by the digests of one algorithm
}

// SHA256 returns a digest that something other than a header declares. name says what, in error messages.
func SHA256(name string, sum []byte) Digest { return Digest{name, sum, digest.NewSHA256()} }

// NewHash returns the hash for an x-amz-checksum-* or Content-Digest algorithm, or nil.
func NewHash(name string) hash.Hash {
	switch name {
	case "md5":
		return digest.NewMD5()
	case "sha1":
		return sha1.New()
	case "sha256", "sha-256":
		return digest.NewSHA256()
	case "sha-512":
		return sha512.New()
	case "crc32":
		return crc32.NewIEEE()
	case "crc32c":
		return crc32.New(crc32.MakeTable(crc32.Castagnoli))
	case "crc64nvme":
		return crc64.New(crc64.MakeTable(crc64NVME))
	}
	return nil
}

// amzChecksums lists the algorithms of x-amz-checksum-*.
func amzChecksums() []string { return []string{"crc32", "crc32c", "crc64nvme", "sha1", "sha256"} }

// AmzChecksumHeader is the prefix of the x-amz-checksum-* headers.
const AmzChecksumHeader = "X-Amz-Checksum-"

// DeclaredDigests parses Content-Digest (RFC 9530), Content-MD5, x-amz-checksum-* and
// x-amz-content-sha256. It rejects unsupported values of all but Content-Digest.
func DeclaredDigests(h http.Header) ([]Digest, error) {
	if err := rejectUnsupported(h); err != nil {
		return nil, err
	}
	var all []Digest
	sums := map[int]digest.Summer{} // by length, which differs but for the cheap CRCs
	add := func(header, algorithm, value string, decode func(string) ([]byte, error)) error {
		sum := NewHash(algorithm)
		want, err := decode(value)
		if err != nil || len(want) != sum.Size() {
			return object.Errorf(object.KindInvalid, "%s is not a valid digest of %d bytes: %q", header, sum.Size(), value)
		}
		d := Digest{header, want, sum}
		if len(want) == sha256.Size {
			d.sum = digest.NewRunning()
		}
		if len(want) >= md5.Size {
			d.sum = cmp.Or(sums[len(want)], d.sum)
			sums[len(want)] = d.sum
		}
		all = append(all, d)
		return nil
	}
	decodeBase64 := base64.StdEncoding.DecodeString
	for _, v := range h["Content-Md5"] {
		if err := add("Content-MD5", "md5", v, decodeBase64); err != nil {
			return nil, err
		}
	}
	for _, a := range amzChecksums() {
		for _, v := range h.Values(AmzChecksumHeader + a) {
			if err := add("x-amz-checksum-"+a, a, v, decodeBase64); err != nil {
				return nil, err
			}
		}
	}
	for _, v := range h["X-Amz-Content-Sha256"] {
		if v == unsignedPayload {
			continue
		}
		if err := add("x-amz-content-sha256", "sha256", v, hex.DecodeString); err != nil {
			return nil, err
		}
	}
	if v := h.Values("Content-Digest"); len(v) > 0 {
		digests, err := parseContentDigest(strings.Join(v, ","))
		if err != nil {
			return nil, err
		}
		for _, d := range digests {
			if err := add("Content-Digest "+d[0], d[0], d[1], decodeBase64); err != nil {
				return nil, err
			}
		}
	}
	return all, nil
}

// unsignedPayload is the x-amz-content-sha256 value that declares no digest.
const unsignedPayload = "UNSIGNED-PAYLOAD"

// rejectUnsupported rejects unknown digests and body framings, because the client relies on them.
func rejectUnsupported(h http.Header) error {
	for name, values := range h {
		algorithm, isChecksum := strings.CutPrefix(name, AmzChecksumHeader)
		if isChecksum && !slices.ContainsFunc(amzChecksums(), func(known string) bool { return strings.EqualFold(known, algorithm) }) {
			return object.Errorf(object.KindNotSupported, "%s is not supported; use x-amz-checksum-%s, or omit it", name, strings.Join(amzChecksums(), ", -"))
		}
		streaming := name == "X-Amz-Content-Sha256" && strings.HasPrefix(strings.Join(values, ","), "STREAMING-")
		if streaming || name == "X-Amz-Trailer" {
			return object.Errorf(object.KindNotSupported, "%s: %q declares a chunk-encoded body, which this API does not decode; send the bytes as they should be stored",
				name, strings.Join(values, ","))
		}
	}
	return nil
}

// parseContentDigest parses "sha-256=:BASE64:, sha-512=:BASE64:" into algorithm and value pairs. It
// ignores algorithms that RFC 9530 does not list as active.
func parseContentDigest(header string) (pairs [][2]string, err error) {
	for member := range strings.SplitSeq(header, ",") {
		member = strings.Trim(member, " \t")
		if member == "" {
			continue
		}
		name, value, found := strings.Cut(member, "=")
		if !found || len(value) < 2 || value[0] != ':' || value[len(value)-1] != ':' {
			return nil, object.Errorf(object.KindInvalid, `Content-Digest %q is malformed; write "sha-256=:BASE64:"`, header)
		}
		if name == "sha-256" || name == "sha-512" {
			pairs = append(pairs, [2]string{name, value[1 : len(value)-1]})
		}
	}
	return pairs, nil
}

// verifier returns KindDigest instead of EOF if the body does not match its digests. If the length
// is known it also withholds the last bytes, so that a reader that stops at the length fails too.
type verifier struct {
	r       io.Reader
	left    int64 // bytes still expected; negative: unknown
	digests []Digest
	err     error
}

// Verify returns a reader that checks r against digests. It checks an empty body immediately,
// because that may never be read.
func Verify(r io.Reader, size int64, digests []Digest) (io.Reader, error) {
	if len(digests) == 0 {
		return r, nil
	}
	v := &verifier{r: r, left: size, digests: digests}
	if size == 0 {
		return v, v.compare()
	}
	for _, d := range digests {
		if running, ok := d.sum.(*digest.Running); ok {
			return digest.Carry(v, running), nil
		}
	}
	return v, nil
}

// VerifyWhole is Verify for a whole object. The object gets a SHA-256 only if the client declared
// one: chunks have their own hashes, and a second pass would cost large bodies a third of the CPU.
func VerifyWhole(r io.Reader, size int64, digests []Digest) (io.Reader, error) {
	checked, err := Verify(r, size, digests)
	if err != nil {
		return nil, err
	}
	for _, d := range digests {
		if len(d.want) == sha256.Size { // no other supported digest has this length
			return replication.Verified(checked, [sha256.Size]byte(d.want)), nil
		}
	}
	return replication.Unsummed(checked, func() []byte { return nil }), nil
}

func (v *verifier) Read(b []byte) (int, error) {
	if v.err != nil {
		return 0, v.err
	}
	n, err := v.r.Read(b)
	for i, d := range v.digests {
		if !slices.ContainsFunc(v.digests[:i], func(earlier Digest) bool { return earlier.sum == d.sum }) {
			d.sum.Write(b[:n])
		}
	}
	known := v.left >= 0
	if known {
		v.left -= int64(n)
	}
	if err == io.EOF || (known && v.left <= 0) {
		if bad := v.compare(); bad != nil {
			v.err = bad
			return 0, bad
		}
	}
	return n, err
}

func (v *verifier) compare() error {
	for _, d := range v.digests {
		if got := d.sum.Sum(nil); !bytes.Equal(got, d.want) {
			return object.Errorf(object.KindDigest, "%s declares %s, but the received body has %s",
				d.name, base64.StdEncoding.EncodeToString(d.want), base64.StdEncoding.EncodeToString(got))
		}
	}
	return nil
}
