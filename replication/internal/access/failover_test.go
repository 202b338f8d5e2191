package access

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication/internal/remote"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// rotten is a snapshot in which one key cannot be read.
type rotten struct {
	remote.Snapshot
	bad byte
}

func (r rotten) Get(key []byte) ([]byte, bool, error) {
	if key[0] == r.bad {
		return nil, false, meta.ErrDamaged
	}
	return r.Snapshot.Get(key)
}

func (r rotten) Ascend(start, end []byte, fn visit) error {
	return r.Snapshot.Ascend(start, end, r.guard(fn))
}

func (r rotten) Descend(start, end []byte, fn visit) error {
	return r.Snapshot.Descend(start, end, r.guard(fn))
}

func (r rotten) guard(fn visit) visit {
	return func(key, value []byte) (bool, error) {
		if key[0] == r.bad {
			return false, meta.ErrDamaged
		}
		return fn(key, value)
	}
}

const failoverKeys = 30

// readAtRandom does random gets and scans, also within scans, and returns all that it has seen.
func readAtRandom(s remote.Snapshot, seed uint64) (seen []string, err error) {
	rng := rand.New(rand.NewPCG(seed, 0))
	var step func(depth int) error
	step = func(depth int) error {
		r := read{kind: readKind(rng.IntN(3)), start: []byte{byte(rng.IntN(failoverKeys))}}
		if rng.IntN(4) > 0 {
			r.end = []byte{r.start[0] + byte(rng.IntN(8))}
		}
		defer func() { seen = append(seen, "end") }()
		return r.run(s, func(key, value []byte) (more bool, err error) {
			seen = append(seen, fmt.Sprint(key, value))
			if depth < 2 && rng.IntN(4) == 0 {
				err = step(depth + 1)
			}
			return rng.IntN(6) > 0, err
		})
	}
	for i := 0; i < 6 && err == nil; i++ {
		err = step(0)
	}
	return seen, err
}

func TestViewThatFailsOverShowsOneMoment(t *testing.T) {
	db, err := meta.Open(meta.Options{InMemory: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	store, rng := db.Partition(1), rand.New(rand.NewPCG(testrand.Seed(t), 1))
	moved, lost := 0, 0
	for round := range 2000 {
		local, changes := store.View(), rng.IntN(3)
		tx := store.Begin()
		for range changes {
			if key := []byte{byte(rng.IntN(failoverKeys))}; rng.IntN(4) == 0 {
				err = errors.Join(err, tx.Delete(key))
			} else {
				err = errors.Join(err, tx.Set(key, fmt.Append(nil, round)))
			}
		}
		if err := errors.Join(err, tx.CommitBuffered(store.Applied()+1)); err != nil {
			t.Fatal(err)
		}
		later, seed := store.View(), rng.Uint64()
		f := &failover{Snapshot: rotten{local, byte(rng.IntN(failoverKeys))}, history: histories.Get().(*history),
			elsewhere: func() (remote.Snapshot, func()) { return store.View(), func() {} }}
		got, err := readAtRandom(f, seed)
		want, _ := readAtRandom(local, seed)
		if f.release != nil {
			moved++
			want, _ = readAtRandom(later, seed)
		}
		if changes > 0 && object.IsKind(err, object.KindUnavailable) {
			lost++
		} else if err != nil || !slices.Equal(got, want) {
			t.Fatalf("round %d: the view shows %v and %v, want %v", round, got, err, want)
		}
		_ = errors.Join(f.Close(), later.Close())
	}
	if moved < 100 || lost < 10 {
		t.Errorf("%d views have moved, and %d were lost", moved, lost)
	}
}
