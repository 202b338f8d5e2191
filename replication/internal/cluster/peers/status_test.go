package peers

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A node that stops reporting does not stay full forever.
func TestFullReportExpires(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var p peerTable
		p.setFull("n2", true)
		if !p.isFull("n2") || p.isFull("n3") || !p.anyFull.Load() {
			t.Error("the report was not recorded")
		}
		p.full["n2"] = time.Now().Add(-time.Millisecond)
		if p.isFull("n2") {
			t.Error("an expired report still counts")
		}
		p.setFull("n2", false)
		if p.anyFull.Load() {
			t.Error("a withdrawn report was kept")
		}
	})
}

func FuzzDecodeStatus(f *testing.F) {
	f.Add([]byte{0xa0})
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := decodeStatus(b); err != nil {
			assert.Kind(t, err, object.KindInvalid)
		}
	})
}

func TestClockSkewIsReportedWhenItChanges(t *testing.T) {
	t.Parallel()
	var p peerTable
	for _, c := range []struct {
		ahead, tolerance time.Duration
		skewed, changed  bool
	}{{time.Second, 0, false, false}, {-6 * time.Second, 2 * time.Second, false, false}, {-8 * time.Second, 2 * time.Second,
		true, true}, {-time.Hour, 0, true, false}, {0, 0, false, true}} {
		if skewed, changed := p.recordSkew("n", c.ahead, c.tolerance); skewed != c.skewed || changed != c.changed {
			t.Errorf("%+v: %v %v", c, skewed, changed)
		}
	}
}
