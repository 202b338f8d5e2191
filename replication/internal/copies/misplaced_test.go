package copies

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// misplace stores a chunk, and then leaves the holder of shard i with shard has[i], or with none for -1.
func (c *cluster) misplace(scheme Scheme, data []byte, has []int) (Chunk, []*node) {
	ctx, ch := c.t.Context(), c.put(c.nodes[0], someID(), scheme, data)
	holders, _ := c.holders(ch.ID, scheme)
	var shards [][]byte
	for _, n := range holders {
		info, err := n.local.Stat(ctx, ch.ID)
		must(c.t, err)
		shard, err := n.local.ReadAll(ctx, ch.ID, info.SHA256)
		must(c.t, err)
		must(c.t, n.local.Delete(ctx, ch.ID))
		shards = append(shards, shard)
	}
	for i, shard := range has {
		if shard >= 0 {
			_, err := holders[i].local.PutPiecesHash(ctx, ch.ID, shards[shard:shard+1], nil)
			must(c.t, err)
		}
	}
	return ch, holders
}

func TestMisplacedShardsAreReadAndKeptWhileNeeded(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c, data := start(t, 4, 4), someData(3000)
		for _, has := range [][]int{{1, 0, 3, 2}, {1, 2, 3, 0}, {1, 0, 2, 3}, {1, 2, 3, -1}, {-1, 0, 1, 2}, {1, 2, 0, 0}, {3, 3, 0, 1}} {
			ch, holders := c.misplace(Scheme{3, 1}, data, has)
			for range holders {
				for _, i := range rand.Perm(len(holders)) {
					wantRead(t, holders[i], ch, data, 0, len(data))
					if holders[i].store.Unrecoverable(t.Context(), ch) {
						t.Fatalf("the shards %v count as lost", has)
					}
					if err := holders[i].store.Repair(t.Context(), ch); err != nil {
						wantKind(t, err, object.KindUnavailable)
						continue
					}
					others := slices.Concat(has[:i], has[i+1:], []int{-1})
					slices.Sort(others)
					if has[i] != i && len(slices.Compact(others))-1 < ch.Scheme.Data {
						t.Fatalf("of the shards %v, holder %d deleted its own: a crash would have lost the chunk", has, i)
					}
					has[i] = i
				}
			}
			for i, n := range holders {
				if !n.has(ch, i) {
					t.Errorf("holder %d lacks its shard: %v", i, has)
				}
			}
		}
	})
}

// Each could do without its shard as long as the other keeps its own.
func TestOnlyOneOfTwoHoldersBeginsAnExchange(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		ch, holders := start(t, 3, 3).misplace(Scheme{2, 1}, someData(3000), []int{1, 0, 2})
		wantKind(t, holders[1].store.Repair(t.Context(), ch), object.KindUnavailable)
		must(t, holders[0].store.Repair(t.Context(), ch))
		must(t, holders[1].store.Repair(t.Context(), ch))
	})
}

// Under another map, the later holder may have found that it is its turn.
func TestHolderDoesNotCountOnAShardThatIsBeingExchanged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		ch, holders := start(t, 3, 3).misplace(Scheme{2, 1}, someData(3000), []int{1, 0, 2})
		holders[1].store.exchanged.Store(&ch.ID)
		wantKind(t, holders[0].store.Repair(t.Context(), ch), object.KindUnavailable)
		if !holders[0].has(ch, 1) {
			t.Error("the holder has deleted its shard")
		}
	})
}
