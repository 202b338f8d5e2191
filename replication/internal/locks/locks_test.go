package locks

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestCycles: a way back is found where there is one, and only there; of a cycle that is
// seen twice only what stood in both looks counts.
func TestCycles(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		const owners = 6
		var edges []lockEdge
		reach := [owners][owners]bool{}
		for i := range rapid.IntRange(1, 8).Draw(t, "edges") {
			e := lockEdge{Seq: uint64(i), Since: rapid.Int64Range(0, 3).Draw(t, "since"), Who: lockOwner{Owner: rapid.Uint64Range(0, owners-1).Draw(t, "who")}}
			for _, to := range rapid.SliceOfNDistinct(rapid.Uint64Range(0, owners-1), 0, 3, rapid.ID[uint64]).Draw(t, "for") {
				if to != e.Who.Owner {
					e.For = append(e.For, lockOwner{Owner: to})
					reach[e.Who.Owner][to] = true
				}
			}
			edges = append(edges, e)
		}
		for k := range owners {
			for i := range owners {
				for j := range owners {
					reach[i][j] = reach[i][j] || reach[i][k] && reach[k][j]
				}
			}
		}
		victims, some := 0, false
		for i := range edges {
			from := &edges[i]
			want := slices.ContainsFunc(from.For, func(w lockOwner) bool { return reach[w.Owner][from.Who.Owner] })
			way := cycle(edges, from)
			if (way != nil) != want {
				t.Fatalf("from %+v: way %v, want one: %v, in %+v", from, way, want, edges)
			}
			some = some || want
			for j, e := range way { // from the end to the beginning
				next := from.Who
				if j > 0 {
					next = way[j-1].Who
				}
				if !slices.Contains(e.For, next) {
					t.Fatalf("%+v does not wait for %+v", e, next)
				}
			}
			if way != nil && way[len(way)-1] != from {
				t.Fatalf("the way begins with %+v", way[len(way)-1])
			}
			if way != nil && slices.MaxFunc(way, younger) == from {
				victims++
			}
		}
		if some && victims == 0 {
			t.Fatalf("nobody gives way in %+v", edges)
		}
		if got := standing(edges, edges); len(got) != len(edges) {
			t.Fatal("what is the same in both looks stood")
		}
		moved := slices.Clone(edges)
		for i := range moved {
			moved[i].Since++
		}
		if got := standing(edges, moved); len(got) != 0 {
			t.Fatal("who began to wait anew did not wait all the time")
		}
	})
}

// TestLeaseTable: what was heard counts in the term in which it was heard; what is being
// ended is not heard any more.
func TestLeaseTable(t *testing.T) {
	t.Parallel()
	var l leases
	a, b := object.UploadID{1}, object.UploadID{2}
	const lease = time.Hour
	old := func(s object.UploadID) { l.heard[s] = time.Now().Add(-2 * lease) }
	if err := l.hear(1, a); err != nil {
		t.Fatal(err)
	}
	old(a)
	if got := l.expire(1, []object.UploadID{a, b}, lease); !slices.Equal(got, []object.UploadID{a}) {
		t.Fatalf("ended: %v", got)
	}
	assert.Kind(t, l.hear(1, a), object.KindSessionEnded)
	if err := l.hear(1, b); err != nil {
		t.Fatal(err)
	}
	old(b)
	if got := l.expire(2, []object.UploadID{a, b}, lease); len(got) != 0 {
		t.Fatalf("a new leader, who has heard nothing yet, ends %v", got)
	}
	if err := l.hear(2, a); err != nil {
		t.Fatal("a new leader has decided nothing", err)
	}
	old(b)
	if got := l.expire(2, []object.UploadID{a, b}, lease); !slices.Equal(got, []object.UploadID{b}) {
		t.Fatalf("ended: %v", got)
	}
	// Who looked at the term before it became another one, or none, undoes nothing.
	for _, term := range []uint64{0, 1} {
		assert.Kind(t, l.hear(term, a), object.KindUnavailable)
		if got := l.expire(term, []object.UploadID{a, b}, lease); len(got) != 0 {
			t.Fatalf("ended in term %d: %v", term, got)
		}
	}
	assert.Kind(t, l.hear(2, b), object.KindSessionEnded)
	old(a)
	old(b)
	l.expire(2, nil, lease)
	if len(l.heard)+len(l.ended) != 0 {
		t.Fatalf("remembered for ever: %v, %v", l.heard, l.ended)
	}
}
