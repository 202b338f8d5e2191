package s3

import (
	"net/http"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
)

func TestFullQuotaIsNotAFullDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		if _, err := f.node.SetQuota(t.Context(), "box", replication.Quota{Bytes: 1000}); err != nil {
			t.Fatal(err)
		}
		f.want(http.StatusInsufficientStorage, "PUT", "/box/big", strings.Repeat("x", 2000), "<Code>QuotaExceeded</Code>", "quota does not allow",
			"--bytes)</Message>")
	})
}
