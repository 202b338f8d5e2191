package chunks

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestPlacementKeepsNewestEpoch(t *testing.T) {
	t.Parallel()
	p := &Placement{}
	layout := func(epoch uint64, id placement.NodeID) *placement.Layout {
		l, err := placement.NewLayout([]placement.Node{{ID: id, Weight: 1}}, 3, 4, epoch)
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	_, err := p.Locate(object.ChunkID{}, copies.Copies(3))
	assert.Kind(t, err, object.KindUnavailable)
	for _, l := range []*placement.Layout{layout(4, "a"), layout(6, "b"), layout(5, "c")} {
		p.Adopt(l)
	}
	site, err := p.Locate(object.ChunkID{}, copies.Copies(3))
	if err != nil || site.Since != 6 || site.Shard("b") < 0 || site.Shard("c") >= 0 {
		t.Fatal("the newest layout is not in force", site, err)
	}
	_, err = p.Locate(object.ChunkID{}, copies.Scheme{Data: 4, Parity: 2})
	assert.Kind(t, err, object.KindUnavailable)
}
