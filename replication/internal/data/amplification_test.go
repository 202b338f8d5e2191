package data_test

import (
	"bytes"
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const testPage = 4 << 10

// overwrittenFile is a file that gets random writes of whole pages, and what they cost.
type overwrittenFile struct {
	t       *testing.T
	nodes   []*Node
	ino     object.InodeID
	model   []byte
	random  *rand.Rand
	written int64
	chunks  map[object.ChunkID]int64 // the length of every chunk that it has had
}

func newOverwrittenFile(t *testing.T, nodes []*Node, bucket string, size int) *overwrittenFile {
	f := &overwrittenFile{t: t, nodes: nodes, model: RandomBytes(1, size), random: rand.New(rand.NewPCG(4, 2)), chunks: map[object.ChunkID]int64{}}
	Must(t, PutResent(t, nodes[0], bucket, "file", f.model))
	o, err := nodes[0].Resolve(t.Context(), bucket, "file")
	Must(t, err)
	f.ino = o.ID
	return f
}

// write overwrites up to count pages in one request.
func (f *overwrittenFile) write(count int) {
	var ranges []replication.Range
	for range count {
		ranges = append(ranges, replication.Range{Offset: int64(f.random.IntN(len(f.model)/testPage)) * testPage, Length: testPage})
	}
	slices.SortFunc(ranges, func(a, b replication.Range) int { return cmp.Compare(a.Offset, b.Offset) })
	ranges = slices.Compact(ranges)
	data := RandomBytes(f.random.Int64(), len(ranges)*testPage)
	for i, r := range ranges {
		copy(f.model[r.Offset:], data[i*testPage:][:testPage])
	}
	var err error
	if n, ctx := f.nodes[0], f.t.Context(); count == 1 {
		_, _, err = n.Write(ctx, f.ino, ranges[0].Offset, bytes.NewReader(data), replication.WriteOptions{Size: testPage})
	} else {
		_, _, err = n.WriteRanges(ctx, f.ino, ranges, bytes.NewReader(data), replication.SetAttr{})
	}
	Must(f.t, err)
	f.written += int64(len(data))
}

// survey returns the bytes of the chunks that the file uses, and its bytes in the metadata.
func (f *overwrittenFile) survey() (stored, inline int64) {
	r, err := f.nodes[0].OpenInode(f.t.Context(), f.ino)
	Must(f.t, err)
	defer r.Close()
	used := map[object.ChunkID]bool{}
	Must(f.t, content.EachExtent(f.t.Context(), r, 0, r.Inode().Size, func(e object.Extent) error {
		if inline += int64(len(e.Data)); e.Data == nil && !used[e.Chunk] {
			used[e.Chunk], f.chunks[e.Chunk] = true, e.ChunkLength
			stored += e.ChunkLength
		}
		return nil
	}))
	return stored, inline
}

func (f *overwrittenFile) chunkBytes() (sum int64) {
	for _, length := range f.chunks {
		sum += length
	}
	return sum
}

func (f *overwrittenFile) clean() {
	for _, n := range f.nodes {
		_, err := n.Parts.Rewriter.CleanOnce(f.t.Context())
		Must(f.t, err)
	}
}

func (f *overwrittenFile) verify() {
	if FileContent(f.t, f.nodes[0], f.ino) != string(f.model) {
		f.t.Fatal("the file differs from what was written")
	}
}

func TestRandomWritesAreRewrittenSparingly(t *testing.T) {
	t.Parallel()
	const size, rounds = 16 * testChunk, 12
	for _, c := range []struct{ name, bucket string }{{"encrypted", "safe"}, {"quota and snapshots", "box"}, {"Reed-Solomon", "coded"}} {
		t.Run(c.name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				var nodes []*Node
				if c.bucket == "coded" {
					nodes = ThreeNodes(t)
					AwaitThreeReplicas(t, nodes[0])
					MustChange(t, nodes[0], func(ctx context.Context) error {
						_, err := nodes[0].MakeBucket(ctx, c.bucket, replication.BucketOptions{Scheme: MustScheme(t, "rs:2+1")})
						return err
					})
				} else {
					n, _, _ := EncryptedNode(t)
					nodes = []*Node{n}
				}
				f := newOverwrittenFile(t, nodes, c.bucket, size)
				var frozen []byte
				var chunksBefore, writtenBefore, mostStored int64
				for round := 1; round <= rounds; round++ { // each writes a sixth of the size
					if c.name == "quota and snapshots" && round%4 == 2 {
						_, err := nodes[0].SetQuota(t.Context(), c.bucket, replication.Quota{Bytes: 2 * size})
						Must(t, err)
						_, err = nodes[0].CreateSnapshot(t.Context(), c.bucket, string(rune('a'+round/4)))
						Must(t, err)
						frozen = bytes.Clone(f.model)
					}
					for f.written < int64(round)*size/6 {
						f.write(24)
					}
					f.survey()
					f.clean()
					stored, _ := f.survey()
					if round == rounds/4 { // the steady state begins
						chunksBefore, writtenBefore = f.chunkBytes(), f.written
					}
					mostStored = max(mostStored, stored)
				}
				cost := float64(f.chunkBytes()-chunksBefore) / float64(f.written-writtenBefore)
				t.Logf("%.2f bytes of chunks for each byte, and at most %.2f times the size", cost, float64(mostStored)/size)
				if cost > 3.5 || mostStored > 2*size+size/6 { // a round's writes may not show as dead yet
					t.Error("want at most 3.5, and about 2")
				}
				f.verify()
				if frozen != nil && !bytes.Equal(ReadSnapshot(t, nodes[0], "c", "file"), frozen) {
					t.Error("the snapshot has changed")
				}
			})
		})
	}
}

func TestScatteredSmallWritesAreDivertedToChunks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const size, compactAfter = 128 * testChunk, 256
		n, _ := NewNode(t)
		f := newOverwrittenFile(t, []*Node{n}, "box", size)
		for range compactAfter {
			f.write(1)
		}
		WaitFor(t, "the compaction to end", func() bool { return n.Parts.Content.TryLockFile(f.ino) })
		n.Parts.Content.UnlockFile(f.ino)
		_, before := f.survey()
		for pages := 1; pages <= 4; pages++ {
			f.write(pages)
		}
		if _, inline := f.survey(); inline > before {
			t.Errorf("the metadata has grown from %d to %d bytes", before, inline)
		}
		if added := f.chunkBytes() - size; added > f.written {
			t.Errorf("%d bytes of chunks were written for %d", added, f.written)
		}
		f.verify()
	})
}

func TestRewriteKeepsWhatIsWrittenMeanwhile(t *testing.T) {
	t.Parallel()
	for _, bucket := range []string{"box", "safe"} {
		t.Run(bucket, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, _, _ := EncryptedNode(t)
				f := newOverwrittenFile(t, []*Node{n}, bucket, testChunk)
				f.write(3)
				var original object.ChunkID
				_, err := n.Parts.Content.RewriteFrom(t.Context(), f.ino, 0, func(_ *object.Inode, e object.Extent) int64 {
					if original == (object.ChunkID{}) { // the rewrite has pinned its version
						original = e.Chunk
						f.write(1)
						f.write(2)
						clear(f.model[10_000:15_000])
						_, err := n.Punch(t.Context(), f.ino, 10_000, 5_000, false)
						Must(t, err)
					}
					return testChunk
				})
				Must(t, err)
				f.verify()
				f.survey()
				if f.chunks[original] != 0 {
					t.Error("the file still uses its original chunk")
				}
				CheckWholeAtRest(t, n)
			})
		})
	}
}

// Compaction works under a steady appender, on many tiny extents, and across holes.
func TestCompactionHoweverTheFileGrew(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		d := Mkdirs(t, n, "a")
		write := func(f *object.Inode, model []byte, off int64, b []byte) []byte {
			if _, _, err := n.Write(ctx, f.ID, off, bytes.NewReader(b), replication.WriteOptions{Size: int64(len(b))}); err != nil {
				t.Fatal(err)
			}
			if need := int(off) + len(b); need > len(model) {
				model = Resized(model, need)
			}
			copy(model[off:], b)
			return model
		}
		for name, shape := range map[string]struct{ count, size, stride, most int }{
			"appends": {3000, 10, 10, 600},
			"holes":   {120, 16 << 10, 32 << 10, 121}, // a piece stays a piece, of a chunk
			"mixed":   {400, 3000, 4096, 401},
		} {
			f := NewFile(t, n, d, name, strings.Repeat("x", 17000))
			model := []byte(strings.Repeat("x", 17000))
			for i := range shape.count {
				model = write(f, model, 17000+int64(i*shape.stride), RandomBytes(int64(i), shape.size))
			}
			// The one that runs in the background may be at the same extents.
			WaitFor(t, "a compaction to come through", func() bool {
				err := n.Parts.Content.CompactFile(ctx, f.ID)
				if err != nil && !object.IsKind(err, object.KindPrecondition) {
					t.Fatalf("%s: %v", name, err)
				}
				return err == nil
			})
			if got := FileContent(t, n, f.ID); got != string(model) {
				t.Fatalf("%s: the content differs after compaction", name)
			}
			r, err := n.OpenInode(ctx, f.ID)
			if err != nil {
				t.Fatal(err)
			}
			left, inline := 0, 0
			if err := content.EachExtent(ctx, r, 0, r.Inode().Size, func(e object.Extent) error { left++; inline += len(e.Data); return nil }); err != nil {
				t.Fatal(err)
			}
			r.Close()
			if left > shape.most || inline > 64<<10 {
				t.Errorf("%s: %d extents and %d bytes in the metadata are left of %d writes", name, left, inline, shape.count)
			}
			model = write(f, model, 5, bytes.Repeat([]byte("overwritten "), 200000))
			size := int64(1000)
			if _, err := n.SetAttr(ctx, f.ID, replication.SetAttr{Size: &size}); err != nil {
				t.Fatalf("%s: cut: %v", name, err)
			}
			if got := FileContent(t, n, f.ID); got != string(model[:1000]) {
				t.Fatalf("%s: the content differs after the cut", name)
			}
		}
		CheckAtRest(t, n)
	})
}
