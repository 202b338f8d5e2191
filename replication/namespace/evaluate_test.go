package namespace

import (
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// randomEntries returns entries that compete for a few names, from an index on.
func randomEntries(t *testing.T, rng *rand.Rand, first uint64) []group.Entry {
	entries := make([]group.Entry, 1+rng.IntN(3))
	for i := range entries {
		index, name, ino := first+uint64(i), strconv.Itoa(rng.IntN(3)), object.InodeID(70+rng.IntN(2))
		decide := &Decide{Tx: TxID{First: 1, Seq: index}}
		if rng.IntN(2) == 0 {
			decide.PutDentry = &PutDentry{Dir: object.RootInode, Name: name, Inode: ino, Type: object.TypeDirectory}
		} else {
			decide.DropDentry = &DropDentry{Dir: object.RootInode, Name: name, Inode: ino}
		}
		data, err := (&Command{Now: rng.Int64(), Decide: decide}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		entries[i] = group.Entry{Index: index, Term: 1, Data: data}
	}
	return entries
}

// A leader evaluates entries that may be committed, in batches of any size, or overwritten.
func TestEvaluatingAheadLeavesReplicasEqual(t *testing.T) {
	t.Parallel()
	const rounds = 300
	leader, follower, rng := newApplier(t).m, newApplier(t).m, rand.New(rand.NewPCG(1, 2))
	events := map[*Machine][]Event{}
	for _, m := range []*Machine{leader, follower} {
		m.o.OnApply = func(e []Event, _ bool) { events[m] = append(events[m], e...) }
	}
	reused := 0
	for round := range rounds {
		written := randomEntries(t, rng, leader.Applied()+1)
		leader.EvaluateAhead(written[:1+rng.IntN(len(written))])
		if !maps.Equal(contents(t, leader.o.Store), contents(t, follower.o.Store)) || !slices.Equal(events[leader], events[follower]) {
			t.Fatalf("round %d: the replicas differ in their records or events", round)
		}
		early, committed := leader.ahead.results[0], written[:1+rng.IntN(len(written))]
		if rng.IntN(4) == 0 {
			kept := rng.IntN(len(written))
			committed = slices.Concat(written[:kept], randomEntries(t, rng, written[kept].Index))
		}
		got, err := leader.Apply(committed)
		want, wantErr := follower.Apply(committed)
		if err != nil || wantErr != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("round %d: the results differ; errors: %v, %v", round, err, wantErr)
		}
		if got[0] == early {
			reused++
		}
	}
	if reused < rounds/4 || len(events[leader]) == 0 {
		t.Errorf("%d of %d evaluations were used, with %d events", reused, rounds, len(events[leader]))
	}
}
