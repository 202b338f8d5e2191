package check

import (
	"bytes"
	"context"
	"maps"
	"math"
	"math/rand"
	"reflect"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestPassContinuesFromEveryCheckpoint(t *testing.T) {
	t.Parallel()
	f, rnd := consistentStore(4, 6, 8), rand.New(rand.NewSource(1))
	for _, name := range slices.Sorted(maps.Keys(corruptions)) {
		corruptions[name](f, f.parts[1+rnd.Intn(3)], rnd.Intn(1000))
	}
	limits := Limits{Sums: 64, Rows: 20}
	var checkpoints [][]byte
	whole := newChecker(fakeTarget{f}, limits)
	whole.checkpoint = func() {
		b, err := encode(whole.pass)
		if err != nil {
			t.Error(err)
		}
		checkpoints = append(checkpoints, b)
	}
	want, err := whole.run(t.Context())
	if err != nil || !slices.Equal(want.Problems, f.problems()) || whole.Rechecks == 0 || whole.detailWalks < 2 {
		t.Fatalf("%d rechecks and %d detail walks found %+v, %v", whole.Rechecks, whole.detailWalks, want, err)
	}
	left := math.MaxInt
	for i, b := range checkpoints {
		c := newChecker(fakeTarget{f}, limits)
		c.pass, f.batches = nil, 0 // without MaxViewIdle, each batch is one partition
		if err := decode(b, &c.pass); err != nil {
			t.Fatal(err)
		}
		isPartition := len(c.Done) > 0
		if got, err := c.run(t.Context()); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("from checkpoint %d: %+v, %v\nwant %+v", i, got, err, want)
		}
		if isPartition && f.batches >= left {
			t.Errorf("checkpoint %d has saved no work: %d walks of partitions are left", i, f.batches)
		}
		left = f.batches
	}
}

// movingTarget moves a name from one partition to another while a walk is between the two.
type movingTarget struct {
	fakeTarget
	moves *int
}

func (m movingTarget) views(ctx context.Context, parts []object.PartitionID) ([]targetView, error) {
	if from, to := m.parts[1], m.parts[2]; parts[0] == to.id && *m.moves > 0 {
		*m.moves--
		name := from.dentries[0]
		name.dir = object.NewInodeID(to.id, 1, 0)
		from.dentries, to.dentries = from.dentries[1:], append(to.dentries, name)
	}
	return m.fakeTarget.views(ctx, parts)
}

// Each walk sees another name twice. That must cost no detail walk, which would report one.
func TestRecheckClearsChangesBetweenPartitions(t *testing.T) {
	t.Parallel()
	f, moves := consistentStore(3, 2, 20), 5
	f.parts[1].dentries = slices.CompactFunc(f.parts[1].dentries, func(a, b fakeDentry) bool {
		if a.Inode == b.Inode { // so that no two moves concern one file
			f.parts[0].dentries = append(f.parts[0].dentries, fakeDentry{object.RootInode, a.Dentry})
		}
		return a.Inode == b.Inode
	})
	c := newChecker(movingTarget{fakeTarget{f}, &moves}, Limits{Sums: maxSums, Rows: 100})
	c.Hash.Seed = seed{1}
	r, err := c.run(t.Context())
	if err != nil || len(r.Problems) > 0 || c.Rechecks != 1 || c.detailWalks != 0 {
		t.Errorf("%d rechecks and %d detail walks found %+v, %v", c.Rechecks, c.detailWalks, r, err)
	}
}

func TestLargestFindingsTravelInSlices(t *testing.T) {
	t.Parallel()
	sent := newFindings(defaultLimits())
	for i := range uint64(maxSums) {
		*sent.Inodes.Values.at(i), *sent.Chunks.Values.at(i) = i+1, ^i
	}
	sent.add(Problem{ProblemNames, "a name that is not UTF-8: \xff"})
	encoded, err := encode(sent)
	if err != nil {
		t.Fatal(err)
	}
	received, err := sliceOf(encoded, 0).whole(func(offset int) (slice, error) { return sliceOf(encoded, offset), nil })
	if err != nil || !bytes.Equal(received, encoded) || len(encoded) > 10<<20 {
		t.Fatalf("%d of %d bytes, %v", len(received), len(encoded), err)
	}
	var got findings
	if err := decode(received, &got); err != nil || !reflect.DeepEqual(&got, sent) {
		t.Errorf("they differ, or %v", err)
	}
	if _, err := sliceOf(encoded, 0).whole(func(int) (slice, error) { return slice{}, nil }); err == nil {
		t.Error("a result that breaks off is accepted")
	}
}

func TestChunkBeforeBorrows(t *testing.T) {
	t.Parallel()
	for id, want := range map[object.ChunkID]object.ChunkID{
		{Owner: 2, Ordinal: 1}:                     {Owner: 2},
		{Owner: 2, Upload: object.UploadID{14: 1}}: {Owner: 2, Upload: object.UploadID{15: 0xff}, Ordinal: math.MaxUint32},
		{Owner: 2}: lastChunkOf(1),
	} {
		if got := chunkBefore(id); got != want {
			t.Errorf("%s precedes %s, want %s", got, id, want)
		}
	}
}
