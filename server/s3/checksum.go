package s3

import (
	"bytes"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"hash/crc32"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/minio/crc64nvme"
	"github.com/zeebo/xxh3"

	"github.com/skshohagmiah/bucketdb/internal/digest"
	"github.com/skshohagmiah/bucketdb/internal/sigv4"
	"github.com/skshohagmiah/bucketdb/replication"
)

// The types of a multipart object's checksum: of its bytes, or of its parts' checksums.
const (
	fullObject = "FULL_OBJECT"
	composite  = "COMPOSITE"
)

const headerChecksum = "X-Amz-Checksum-"

// defaultAlgorithm is that of objects whose client chose none.
const defaultAlgorithm = "CRC64NVME"

// newSum makes the hash of an algorithm of S3 by its name in capitals; nil: not known here.
func newSum(algorithm string) hash.Hash {
	switch algorithm {
	case "CRC32":
		return crc32.NewIEEE()
	case "CRC32C":
		return crc32.New(crc32.MakeTable(crc32.Castagnoli))
	case "CRC64NVME":
		return crc64nvme.New()
	case "SHA1":
		return sha1.New()
	case "SHA256":
		return digest.NewSHA256()
	case "SHA512":
		return sha512.New()
	case "MD5":
		return digest.NewMD5()
	case "XXHASH64":
		return xxhash.New()
	case "XXHASH3":
		return xxh3.New()
	case "XXHASH128":
		return xxh128{xxh3.New()}
	}
	return nil
}

// algorithms are those of newSum, as S3 lists them.
const algorithms = "CRC32, CRC32C, CRC64NVME, MD5, SHA1, SHA256, SHA512, XXHASH128, XXHASH3, XXHASH64"

// xxh128 is the long sum of the same hash.
type xxh128 struct{ *xxh3.Hasher }

func (h xxh128) Size() int { return 16 }

func (h xxh128) Sum(b []byte) []byte {
	sum := h.Sum128().Bytes()
	return append(b, sum[:]...)
}

// polynomial is a CRC's, reflected; 0: the algorithm is none, and the parts' checksums do not tell that of the whole.
func polynomial(algorithm string) uint64 {
	switch algorithm {
	case "CRC32":
		return crc32.IEEE
	case "CRC32C":
		return crc32.Castagnoli
	case "CRC64NVME":
		return crc64nvme.NVME
	}
	return 0
}

// checksums are the elements of a document that may have one, and the headers.
type checksums struct {
	CRC32     string `xml:"ChecksumCRC32,omitempty"`
	CRC32C    string `xml:"ChecksumCRC32C,omitempty"`
	CRC64NVME string `xml:"ChecksumCRC64NVME,omitempty"`
	SHA1      string `xml:"ChecksumSHA1,omitempty"`
	SHA256    string `xml:"ChecksumSHA256,omitempty"`
	SHA512    string `xml:"ChecksumSHA512,omitempty"`
	MD5       string `xml:"ChecksumMD5,omitempty"`
	XXHASH64  string `xml:"ChecksumXXHASH64,omitempty"`
	XXHASH3   string `xml:"ChecksumXXHASH3,omitempty"`
	XXHASH128 string `xml:"ChecksumXXHASH128,omitempty"`
}

func (c *checksums) field(algorithm string) *string {
	if f := c.fields()[algorithm]; f != nil {
		return f
	}
	return new(string)
}

// fields are all of them, by algorithm.
func (c *checksums) fields() map[string]*string {
	return map[string]*string{"CRC32": &c.CRC32, "CRC32C": &c.CRC32C, "CRC64NVME": &c.CRC64NVME, "SHA1": &c.SHA1, "SHA256": &c.SHA256, "SHA512": &c.SHA512, "MD5": &c.MD5,
		"XXHASH64": &c.XXHASH64, "XXHASH3": &c.XXHASH3, "XXHASH128": &c.XXHASH128}
}

// checksumsOf is a kept checksum as elements.
func checksumsOf(kept string) (c checksums) {
	algorithm, sum, _ := strings.Cut(kept, ":")
	*c.field(algorithm) = sum
	return c
}

// decodeSum is a checksum that was written by sum; nil: there is none.
func decodeSum(s string) []byte {
	raw, err := base64.StdEncoding.DecodeString(s)
	if err != nil {
		return nil
	}
	return raw
}

// setChecksum tells a kept checksum in headers.
func (x objectCall) setChecksum(kept string, whole bool) {
	if algorithm, sum, ok := strings.Cut(kept, ":"); ok && sum != "" {
		x.set(headerChecksum+algorithm, sum)
		x.set("X-Amz-Checksum-Type", record{Whole: whole}.checksumType())
	}
}

// declared is the checksum that a client announces for its body: its algorithm, and the value, where that does not
// come in a trailer.
type declared struct{ algorithm, value string }

func declaredChecksum(h http.Header) (d declared, err error) {
	count := 0
	take := func(name, value string) error {
		algorithm := strings.ToUpper(name[len(headerChecksum):])
		switch algorithm {
		case "TYPE", "MODE", "ALGORITHM":
			return nil
		}
		if newSum(algorithm) == nil {
			return fail(codeInvalidRequest, "The algorithm type you specified in x-amz-checksum- header is invalid.")
		}
		count++
		d = declared{algorithm, value}
		return nil
	}
	for name, values := range h {
		if strings.HasPrefix(name, headerChecksum) {
			if err := take(name, values[0]); err != nil {
				return d, err
			}
			if d.value != "" && !fits(d.algorithm, d.value) {
				return d, fail(codeInvalidRequest, "Value for %s header is invalid.", strings.ToLower(name))
			}
		}
	}
	for name := range strings.SplitSeq(h.Get("X-Amz-Trailer"), ",") {
		if name = http.CanonicalHeaderKey(strings.TrimSpace(name)); strings.HasPrefix(name, headerChecksum) {
			if err := take(name, ""); err != nil {
				return d, err
			}
		}
	}
	if count > 1 {
		return d, fail(codeInvalidRequest, "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.")
	}
	if named := strings.ToUpper(h.Get("X-Amz-Sdk-Checksum-Algorithm")); named != "" && d.algorithm != "" && named != d.algorithm {
		return d, fail(codeInvalidRequest, "Value for x-amz-sdk-checksum-algorithm header is invalid.")
	}
	return d, nil
}

// declared is what the headers say of the body. Those of a completion are about the object: checkWhole judges them.
func (x *call) declared() (declared, error) {
	if x.Request.Method == http.MethodPost && x.query.Has("uploadId") {
		return declared{}, nil
	}
	return declaredChecksum(x.Request.Header)
}

// fits reports whether a value is a checksum of that kind in base64.
func fits(algorithm, value string) bool {
	raw, err := base64.StdEncoding.DecodeString(value)
	return err == nil && len(raw) == newSum(algorithm).Size()
}

// body is a request's, out of its chunks. When it was read to its end, all that the client and its signature say of it holds.
type body struct {
	io.Reader
	size      int64
	md5       hash.Hash
	sums      map[string]digest.Summer // by algorithm
	fed       []digest.Summer          // the hashes that see writes to, each once
	sha       *digest.Running          // nil unless the signature or a checksum needs it
	declared  declared
	signedSum []byte // the SHA-256 that Reader verifies, if any
}

// body opens the request's body of up to limit bytes. Of the algorithms in keep, and of the client's, the checksums
// are known at its end.
func (x *call) body(limit int64, keep []string) (*body, error) {
	r := x.Request
	if r.ContentLength < 0 && r.Header.Get("X-Amz-Decoded-Content-Length") == "" {
		return nil, fail(codeMissingLength, "")
	}
	d, err := x.declared()
	if err != nil {
		return nil, err
	}
	b := newBody(r.ContentLength, append(keep, d.algorithm)...)
	b.declared = d
	var wantMD5 []byte
	if v, ok := r.Header["Content-Md5"]; ok {
		if wantMD5, err = base64.StdEncoding.DecodeString(v[0]); err != nil || len(wantMD5) != md5.Size {
			return nil, fail(codeInvalidDigest, "")
		}
	}
	raw := r.ContentLength // with the chunks' frames
	if raw < 0 {
		raw = 2*limit + 1<<20
	}
	x.g.door.Bound(x.Context, raw)
	plain, err := x.signed.Body(r)
	if err != nil {
		return nil, err
	}
	if b.size = plain.Size; b.size > limit {
		return nil, tell(fail(codeTooLarge, "%d bytes; the limit for one request is %d", b.size, limit),
			"ProposedSize", strconv.FormatInt(b.size, 10), "MaxSizeAllowed", strconv.FormatInt(limit, 10))
	}
	if b.signedSum = x.signed.SHA256(); digest.Of(plain.Reader) != nil {
		b.shareSHA256(digest.Of(plain.Reader))
	}
	b.Reader, err = sigv4.Ending(plain, b.size, b.see, func() error { return b.judge(wantMD5, plain) })
	return b, err
}

// newBody is one that see shows the bytes of.
func newBody(size int64, algorithms ...string) *body {
	b := &body{size: size, md5: digest.NewMD5(), sums: map[string]digest.Summer{}}
	b.fed = []digest.Summer{b.md5}
	for _, a := range algorithms {
		switch {
		case a == "" || b.sums[a] != nil:
		case a == "MD5":
			b.sums[a] = b.md5
		case a == "SHA256":
			b.sha = digest.NewRunning()
			b.sums[a], b.fed = b.sha, append(b.fed, b.sha)
		default:
			b.sums[a] = newSum(a)
			b.fed = append(b.fed, b.sums[a])
		}
	}
	return b
}

// shareSHA256 takes the SHA-256 from a hash that gets the body's bytes before see does.
func (b *body) shareSHA256(sha *digest.Running) {
	if own := b.sha; own != nil {
		b.sums["SHA256"], b.fed = sha, slices.DeleteFunc(b.fed, func(s digest.Summer) bool { return s == own })
	}
	b.sha = sha
}

func (b *body) see(p []byte) {
	for _, s := range b.fed {
		s.Write(p)
	}
}

func (b *body) judge(wantMD5 []byte, from *sigv4.Body) error {
	if got := b.md5.Sum(nil); wantMD5 != nil && !bytes.Equal(got, wantMD5) {
		return tell(fail(codeBadDigest, "The Content-MD5 you specified did not match what we received."),
			"ExpectedDigest", base64.StdEncoding.EncodeToString(wantMD5), "CalculatedDigest", base64.StdEncoding.EncodeToString(got))
	}
	a := b.declared.algorithm
	if a == "" {
		return nil
	}
	want := b.declared.value
	if want == "" {
		if want = from.Trailer.Get(headerChecksum + a); !fits(a, want) {
			return fail(codeInvalidRequest, "Value for x-amz-checksum-%s trailing header is invalid.", strings.ToLower(a))
		}
	}
	if b.sum(a) != want {
		return fail(codeBadDigest, "The %s you specified did not match the calculated checksum.", a)
	}
	return nil
}

// sum is a checksum in base64, once the body was read.
func (b *body) sum(algorithm string) string {
	return base64.StdEncoding.EncodeToString(b.sums[algorithm].Sum(nil))
}

func (b *body) etag() string { return hex.EncodeToString(b.md5.Sum(nil)) }

// unsummed keeps the engine from hashing the whole body once more: it gets the SHA-256 where the signature has it.
func (b *body) unsummed() io.Reader {
	if len(b.signedSum) == sha256.Size {
		return replication.Verified(digest.Carry(b, b.sha), [sha256.Size]byte(b.signedSum))
	}
	return replication.Unsummed(digest.Carry(b, b.sha), func() []byte { return nil })
}

// joined is the checksum of an object of parts.
type joined struct {
	algorithm string
	whole     bool
	sum       hash.Hash // composite: of the parts' checksums
	crc       uint64    // whole
	shift     map[int64]*matrix
	parts     int
	missing   bool // a part has no checksum of this kind
}

func newJoined(algorithm string, whole bool) *joined {
	return &joined{algorithm: algorithm, whole: whole, sum: newSum(algorithm), shift: map[int64]*matrix{}}
}

// add takes the next part's kept checksum.
func (j *joined) add(kept string, size int64) {
	algorithm, value, _ := strings.Cut(kept, ":")
	raw, err := base64.StdEncoding.DecodeString(value)
	if algorithm != j.algorithm || err != nil || len(raw) != j.sum.Size() {
		j.missing = true
		return
	}
	j.parts++
	if !j.whole {
		j.sum.Write(raw)
		return
	}
	crc := binary.BigEndian.Uint64(append(make([]byte, 8-len(raw)), raw...))
	m := j.shift[size]
	if m == nil {
		m = shiftBy(polynomial(j.algorithm), size)
		if len(j.shift) < 64 { // parts have one size, and the last another
			j.shift[size] = m
		}
	}
	j.crc = m.times(j.crc) ^ crc
}

// value is the checksum as objects keep it; "" where it cannot be told.
func (j *joined) value() string {
	if j.missing {
		return ""
	}
	if !j.whole {
		return j.algorithm + ":" + base64.StdEncoding.EncodeToString(j.sum.Sum(nil)) + "-" + strconv.Itoa(j.parts)
	}
	raw := binary.BigEndian.AppendUint64(nil, j.crc)
	return j.algorithm + ":" + base64.StdEncoding.EncodeToString(raw[8-j.sum.Size():])
}

// matrix is a linear map of 64 bits over GF(2): column i is what bit i becomes.
type matrix [64]uint64

func (m *matrix) times(v uint64) (out uint64) {
	for i := 0; v != 0; i, v = i+1, v>>1 {
		if v&1 != 0 {
			out ^= m[i]
		}
	}
	return out
}

func (m *matrix) squared() *matrix {
	var out matrix
	for i := range m {
		out[i] = m.times(m[i])
	}
	return &out
}

// shiftBy is what size zero bytes do to a CRC, its first and last inversion left out: crc(a+b) = shiftBy(len(b))·crc(a) xor
// crc(b). The method is that of zlib's crc32_combine (Mark Adler).
func shiftBy(poly uint64, size int64) *matrix {
	var step, out matrix
	step[0] = poly // one zero bit: shift right, and take the polynomial in where a one fell out
	for i := 1; i < 64; i++ {
		step[i] = 1 << (i - 1)
	}
	for i := range out {
		out[i] = 1 << i
	}
	p := &step
	for range 3 { // 8 bits
		p = p.squared()
	}
	for ; size > 0; size >>= 1 {
		if size&1 != 0 {
			var next matrix
			for i := range out {
				next[i] = p.times(out[i])
			}
			out = next
		}
		p = p.squared()
	}
	return &out
}

// read is what reading an object tells of its content.
type read struct {
	sum  string // its checksum, as objects keep it
	md5  string
	etag string // that it had
}

// read reads an object for a checksum that it does not have.
func (x objectCall) read(from source, algorithm string) (read, error) {
	r, err := x.node.OpenVersion(x.ctx, from.bucket, from.key, from.version)
	if err != nil {
		return read{}, err
	}
	defer r.Close()
	if err := x.unlock(r, headerSourceCustomer); err != nil {
		return read{}, err
	}
	b := newBody(r.Inode().ContentLength(), algorithm)
	if err := r.WriteRange(x.ctx, seer(b.see), 0, b.size); err != nil {
		return read{}, err
	}
	return read{algorithm + ":" + b.sum(algorithm), b.etag(), r.Inode().ETag()}, nil
}
