package peers

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestFullNewsEnds: a node that says nothing any more holds nobody up.
func TestFullNewsEnds(t *testing.T) {
	t.Parallel()
	var p peers
	p.isFull("n2", true)
	if !p.fullAt("n2") || p.fullAt("n3") || !p.some.Load() {
		t.Error("what a node says is not noted")
	}
	p.full["n2"] = time.Now().Add(-time.Millisecond)
	if p.fullAt("n2") {
		t.Error("old news counts")
	}
	p.isFull("n2", false)
	if p.some.Load() {
		t.Error("news are kept")
	}
}

func FuzzPeerNews(f *testing.F) {
	f.Add([]byte{0xa0})
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := decodeNews(b); err != nil {
			assert.Kind(t, err, object.KindInvalid)
		}
	})
}

func TestClockSkewIsReportedWhenItChanges(t *testing.T) {
	t.Parallel()
	var p peers
	for _, c := range []struct {
		ahead, give time.Duration
		off, news   bool
	}{{time.Second, 0, false, false}, {-6 * time.Second, 2 * time.Second, false, false}, {-8 * time.Second, 2 * time.Second, true, true}, {-time.Hour, 0, true, false}, {0, 0, false, true}} {
		if off, news := p.clock("n", c.ahead, c.give); off != c.off || news != c.news {
			t.Errorf("%+v: %v %v", c, off, news)
		}
	}
}
