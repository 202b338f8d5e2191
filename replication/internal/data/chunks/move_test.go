package chunks

import (
	"context"
	"sync"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A node with few of the moving chunks must not scan all its file names again for each page that
// the other nodes fill.
func TestMoveDoesNotRescanSparseNode(t *testing.T) {
	t.Parallel()
	const names, pageSize = 1000, 60
	mgr := &Manager{}
	mgr.Moves.page = pageSize
	id := func(i int) object.ChunkID { return object.ChunkID{Owner: 1, Ordinal: uint32(i + 1)} }
	read := map[control.NodeID]int{}
	var mu sync.Mutex
	listFrom := func(_ context.Context, node control.NodeID, sel copies.Selection) (ids []object.ChunkID, _ error) {
		mu.Lock()
		defer mu.Unlock()
		for i := int(sel.After.Ordinal); i < names && len(ids) < sel.Max &&
			(sel.End == object.ChunkID{} || id(i).Compare(sel.End) <= 0); i++ {
			if read[node]++; node != "thin" || i%200 == 7 {
				ids = append(ids, id(i))
			}
		}
		return ids, nil
	}
	todo := map[int]*incomingGroup{0: {copyProgress: &copyProgress{}, from: []control.NodeID{"a", "b", "thin"}, CopyMove: steward.CopyMove{Lists: 2}}}
	seen, pages := map[object.ChunkID]bool{}, 0
	for p := (page{last: false, ahead: map[control.NodeID]*nodeListing{}}); !p.last; pages++ {
		p = page{after: p.end, last: true, ahead: p.ahead}
		for _, refresh := range []bool{false, true} {
			todo[0].resolved = map[object.ChunkID]bool{}
			if err := mgr.listSources(t.Context(), listFrom, 1, todo, &p, refresh); err != nil {
				t.Fatal(err)
			}
			for id := range todo[0].pending {
				seen[id] = true
			}
		}
	}
	if len(seen) != names || pages < names/pageSize || pages > 2*names/pageSize+2 {
		t.Errorf("%d of %d chunks in %d pages", len(seen), names, pages)
	}
	for node, times := range read {
		if times > 4*names { // at most twice for the pages and once for the refresh
			t.Errorf("%s read %d names, and has %d", node, times, names)
		}
	}
}

func TestGroupThatStartsOverRemembersWhatItHasRead(t *testing.T) {
	id := func(n uint32) object.ChunkID { return object.ChunkID{Owner: 1, Ordinal: n} }
	p := (&copyProgress{after: id(5), waiting: map[object.ChunkID]bool{id(2): true}}).startOver()
	for range 2 { // the second time before it has come as far
		if p.covers(id(1)) || !p.wasResolved(id(4)) || p.wasResolved(id(2)) || p.wasResolved(id(6)) {
			t.Fatalf("%+v, after %+v", p, p.earlier)
		}
		p.after = id(3)
		p = p.startOver()
	}
}
