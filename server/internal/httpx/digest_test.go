package httpx

import (
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"hash/crc32"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestDigests(t *testing.T) {
	t.Parallel()
	body := "123456789"
	b64 := func(b []byte) string { return base64.StdEncoding.EncodeToString(b) }
	sha := sha256.Sum256([]byte(body))
	sum5 := md5.Sum([]byte(body))
	c32c := crc32.Checksum([]byte(body), crc32.MakeTable(crc32.Castagnoli))
	good := map[string]string{
		"Content-Digest":           "sha-256=:" + b64(sha[:]) + ":, unknown=:AA==:",
		"Content-Md5":              b64(sum5[:]),
		"X-Amz-Checksum-sha256":    b64(sha[:]),
		"X-Amz-Checksum-crc32":     b64([]byte{0xcb, 0xf4, 0x39, 0x26}),
		"X-Amz-Checksum-crc32c":    b64([]byte{byte(c32c >> 24), byte(c32c >> 16), byte(c32c >> 8), byte(c32c)}),
		"X-Amz-Checksum-crc64nvme": b64([]byte{0xae, 0x8b, 0x14, 0x86, 0x0a, 0x79, 0x98, 0x88}), // the algorithm's published check value
		"X-Amz-Checksum-Sha1":      "98O8HYCOBHMq32eZZczDTKeuNEE=",
		"X-Amz-Content-Sha256":     hex.EncodeToString(sha[:]),
		"X-Request-Id":             "ignored",
	}
	for name, value := range good {
		for _, wrong := range []bool{false, true} {
			for _, size := range []int64{int64(len(body)), -1} {
				h := http.Header{}
				h.Set(name, value)
				sent := body
				if wrong {
					sent = "123456780"
				}
				digests, err := DeclaredDigests(h)
				if err != nil {
					t.Fatalf("%s: %v", name, err)
				}
				r, err := Verify(iotest.OneByteReader(strings.NewReader(sent)), size, digests)
				if err != nil {
					t.Fatal(err)
				}
				got, err := io.ReadAll(r)
				switch {
				case !wrong || value == "ignored":
					if err != nil || string(got) != sent {
						t.Errorf("%s size %d: %q, %v", name, size, got, err)
					}
				case !object.IsKind(err, object.KindDigest):
					t.Errorf("%s size %d, wrong body: %v", name, size, err)
				case size >= 0 && len(got) >= len(sent):
					t.Errorf("%s: the whole of a wrong body was passed on", name)
				}
			}
		}
	}
	for _, bad := range []string{"sha-256=:AA==:", "sha-256=AA==", "sha-256"} {
		if _, err := DeclaredDigests(http.Header{"Content-Digest": {bad}}); !object.IsKind(err, object.KindInvalid) {
			t.Errorf("%q: %v", bad, err)
		}
	}
	if _, err := Verify(strings.NewReader(""), 0, []Digest{{"x", []byte{1}, NewHash("md5")}}); !object.IsKind(err, object.KindDigest) {
		t.Errorf("empty body: %v", err)
	}
}
