package data_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/fingerprint"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// blocksOf returns the fingerprints and the bytes of a file's blocks, from an offset to the end of its window.
func blocksOf(t *testing.T, n *Node, ino object.InodeID, off int64) (sums, blocks [][]byte) {
	r, err := n.OpenInode(t.Context(), ino)
	Must(t, err)
	defer r.Close()
	joined, err := n.Fingerprints(t.Context(), r, off)
	Must(t, err)
	var content bytes.Buffer
	Must(t, r.WriteRange(t.Context(), &content, off, fingerprint.WindowBytes()-off%fingerprint.WindowBytes()))
	sums = slices.Collect(slices.Chunk(joined, fingerprint.Size))[off%fingerprint.WindowBytes()/fingerprint.BlockBytes():]
	return sums, slices.Collect(slices.Chunk(content.Bytes(), int(fingerprint.BlockBytes())))
}

func TestFingerprintsChangeWithTheirBlocksAlone(t *testing.T) {
	for name, open := range map[string]func(*testing.T) *Node{
		"plain":     func(t *testing.T) *Node { n, _ := NewNode(t); return n },
		"encrypted": func(t *testing.T) *Node { n, _, _ := EncryptedNode(t); return n },
	} {
		SimulateCase(t, name, func(t *testing.T) {
			n, ctx, rng := open(t), t.Context(), rand.New(rand.NewPCG(1, 2))
			block, base := fingerprint.BlockBytes(), fingerprint.WindowBytes()
			file := NewFile(t, n, Mkdirs(t, n, "d"), "f", "").ID
			WriteAt(t, n, file, int(base), RandomBytes(1, int(3*block+5)))
			seen, size := map[string][]byte{}, base+3*block+5
			before, _ := blocksOf(t, n, file, base)
			for step := range 60 {
				from := base + rng.Int64N(4)*block + []int64{0, 1, rng.Int64N(block), block - 1}[rng.IntN(4)]
				to, err := from+[]int64{1, 100, 70_000, block}[rng.IntN(4)], error(nil)
				switch rng.IntN(5) {
				case 0:
					_, err = n.Punch(ctx, file, from, to-from, true)
				case 1:
					_, err = n.SetAttr(ctx, file, replication.SetAttr{Size: new(to)})
					from, size, to = min(size, to), to, 2*base
				case 2:
					if size > base+to-from && from >= base+to-from {
						_, _, err = n.CopyRange(ctx, file, base, file, from, to-from)
					}
				default:
					WriteAt(t, n, file, int(from), RandomBytes(int64(step), int(to-from)))
				}
				Must(t, err)
				from, size = min(from, size), AttrOf(t, n, file).Size
				sums, blocks := blocksOf(t, n, file, base)
				if len(sums) != len(blocks) {
					t.Fatalf("step %d: %d fingerprints for %d blocks", step, len(sums), len(blocks))
				}
				for i, sum := range sums {
					if earlier, ok := seen[string(sum)]; ok && !bytes.Equal(earlier, blocks[i]) {
						t.Fatalf("step %d: block %d has the fingerprint of other bytes", step, i)
					}
					start := base + int64(i)*block
					if seen[string(sum)] = blocks[i]; i < len(before) && (start+block <= from || start >= to) && !bytes.Equal(sum, before[i]) {
						t.Errorf("step %d: a change of [%d, %d) gives block %d another fingerprint", step, from-base, to-base, i)
					}
				}
				before = sums
			}
		})
	}
}

func TestFingerprintsOfAFragmentedWindowEndEarly(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NodeOf(t, 1)
		f, _ := Perforate(t, n, Mkdirs(t, n, "d"), "f", 5000)
		WriteAt(t, n, f.ID, 2<<20, []byte("end"))
		if sums, _ := blocksOf(t, n, f.ID, 0); len(sums) != 0 {
			t.Errorf("%d fingerprints, although the first block was not read to its end", len(sums))
		}
	})
}
