package s3import

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
)

// servesParts stores an object with parts of some sizes. Its attributes overstate each, as MinIO's do for an encrypted
// one, or without listed give only their number, as Amazon's do without checksums.
func (f *fakeStore) servesParts(listed bool, sizes ...int) {
	total := 0
	for _, size := range sizes {
		total += size
	}
	f.put("k", strings.Repeat("x", total)).parts = len(sizes)
	f.quirk = func(w http.ResponseWriter, r *http.Request, _ string) bool {
		switch q := r.URL.Query(); {
		case q.Has("attributes"):
			fmt.Fprintf(w, "<GetObjectAttributesResponse><ObjectParts><PartsCount>%d</PartsCount>", len(sizes))
			for i := 0; listed && i < len(sizes); i++ {
				fmt.Fprintf(w, "<Part><PartNumber>%d</PartNumber><Size>%d</Size></Part>", i+1, sizes[i]+32)
			}
			fmt.Fprint(w, "</ObjectParts></GetObjectAttributesResponse>")
		case q.Has("partNumber"):
			n, _ := strconv.Atoi(q.Get("partNumber"))
			w.Header().Set("X-Amz-Mp-Parts-Count", strconv.Itoa(len(sizes)))
			w.Header().Set("Content-Length", strconv.Itoa(sizes[n-1]))
		default:
			return false
		}
		return true
	}
}

func TestPartsAreCarriedOrNamed(t *testing.T) {
	node := testnode.New(t)
	for name, listed := range map[string]bool{"overstated": true, "unlisted": false} {
		t.Run(name, func(t *testing.T) {
			f := newStore(t, node, "")
			f.servesParts(listed, 5, 5, 2)
			f.completes("1 verified", verifying)
			if got := recordOf(&f.entries("k")[0]).Parts; got != "5x2,2" {
				t.Errorf("the parts are %q", got)
			}
		})
	}
	t.Run("inconsistent", func(t *testing.T) {
		f, sizes := newStore(t, node, ""), []int{5, 2}
		f.servesParts(true, sizes...)
		sizes[1]++
		f.completes("warning: k: its copy cannot be read by part number")
		f.completes("warning: k: its copy cannot be read by part number", verifying)
		sizes[1]--
		f.fails("the division into parts of its copy differs", verifying)
	})
	t.Run("not served", func(t *testing.T) {
		f := newStore(t, node, "")
		f.put("k", "content").parts = 2
		if complete, said := f.run(nil, verifying); !complete || strings.Contains(said, "warning") {
			t.Errorf("complete: %v:\n%s", complete, said)
		}
	})
}
