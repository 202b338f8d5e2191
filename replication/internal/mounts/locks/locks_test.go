package locks

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// findCycle finds exactly the cycles that exist, and only edges seen in both collections count.
func TestEveryCycleIsFoundAndHasAVictim(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		const owners = 6
		var edges []waitEdge
		reach := [owners][owners]bool{}
		for i := range rapid.IntRange(1, 8).Draw(t, "edges") {
			e := waitEdge{Seq: uint64(i), Since: rapid.Int64Range(0, 3).Draw(t, "since"),
				Waiter: lockOwner{Owner: rapid.Uint64Range(0, owners-1).Draw(t, "who")}}
			for _, to := range rapid.SliceOfNDistinct(rapid.Uint64Range(0, owners-1), 0, 3, rapid.ID[uint64]).Draw(t, "for") {
				if to != e.Waiter.Owner {
					e.Holders = append(e.Holders, lockOwner{Owner: to})
					reach[e.Waiter.Owner][to] = true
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
		victims, nonEmpty := 0, false
		for i := range edges {
			from := &edges[i]
			want := slices.ContainsFunc(from.Holders, func(w lockOwner) bool { return reach[w.Owner][from.Waiter.Owner] })
			path := findCycle(edges, from)
			if (path != nil) != want {
				t.Fatalf("from %+v: cycle %v, want one: %v, in %+v", from, path, want, edges)
			}
			nonEmpty = nonEmpty || want
			for j, e := range path { // in reverse order
				next := from.Waiter
				if j > 0 {
					next = path[j-1].Waiter
				}
				if !slices.Contains(e.Holders, next) {
					t.Fatalf("%+v does not wait for %+v", e, next)
				}
			}
			if path != nil && path[len(path)-1] != from {
				t.Fatalf("the cycle begins with %+v", path[len(path)-1])
			}
			if path != nil && slices.MaxFunc(path, compareAge) == from {
				victims++
			}
		}
		if nonEmpty && victims == 0 {
			t.Fatalf("no victim in %+v", edges)
		}
		if got := commonEdges(edges, edges); len(got) != len(edges) {
			t.Fatal("identical edges were dropped")
		}
		moved := slices.Clone(edges)
		for i := range moved {
			moved[i].Since++
		}
		if got := commonEdges(edges, moved); len(got) != 0 {
			t.Fatal("a restarted wait counted as continuous")
		}
	})
}
