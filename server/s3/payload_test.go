package s3

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The signed hash becomes that of the object's only chunk, so a wrong one must never be stored.
func TestChunkWithAWrongSignedHashIsRefused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		body := testrand.Bytes(1, 256<<10)
		put := func(sum [sha256.Size]byte) answered {
			req, err := http.NewRequest("PUT", "http://"+f.addr+"/box/k", bytes.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			payload := hex.EncodeToString(sum[:])
			req.Header.Set("X-Amz-Content-Sha256", payload)
			root := aws.Credentials{AccessKeyID: "root", SecretAccessKey: "root-secret"}
			if err := v4.NewSigner().SignHTTP(t.Context(), root, req, payload, "s3", "us-east-1", time.Now()); err != nil {
				t.Fatal(err)
			}
			return f.send(req, nil)
		}
		if a := put(sha256.Sum256(body[1:])); a.status != 400 || !strings.Contains(a.body, "XAmzContentSHA256Mismatch") {
			t.Errorf("a wrong hash got %d: %s", a.status, a.body)
		}
		if _, err := f.node.Stat(t.Context(), "box", "k"); !object.IsKind(err, object.KindNotFound) {
			t.Errorf("the refused object: %v", err)
		}
		sum := sha256.Sum256(body)
		if a := put(sum); a.status != 200 || f.get("k") != string(body) {
			t.Fatalf("the right hash got %d: %s", a.status, a.body)
		}
		if n, err := f.node.Stat(t.Context(), "box", "k"); err != nil || !bytes.Equal(n.Inode.SHA256, sum[:]) {
			t.Errorf("the object is %+v: %v", n, err)
		}
	})
}
