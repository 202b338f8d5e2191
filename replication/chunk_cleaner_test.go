package replication

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const testChunk = 64 << 10 // testConfig's

// liveChunkBytes is the logical size of all chunks that have references.
func liveChunkBytes(t *testing.T, n *Node) (sum int64) {
	t.Helper()
	for _, p := range n.coord.Partitions() {
		v, err := p.Local().Machine.Local()
		if err != nil {
			t.Fatal(err)
		}
		list, err := v.Chunks(object.ChunkID{}, 1000)
		v.Close()
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range list {
			sum += c.Length
		}
	}
	return sum
}

func TestMostlyDeadChunksAreRewritten(t *testing.T) {
	t.Parallel()
	const chunks, kept = 4, 20 << 10 // more than fits inline, less than half a chunk
	// Each case leaves a file of which few bytes are in the chunks of "old".
	cases := map[string]func(t *testing.T, n *Node, bucket string, old object.InodeID, data []byte) (key string, want []byte, used int64){
		"overwritten": func(t *testing.T, n *Node, _ string, old object.InodeID, data []byte) (string, []byte, int64) {
			for round := range 3 {
				for c := range chunks {
					patch := randomBytes(int64(10*round+c), testChunk-(round+1)*(15<<10))
					copy(data[c*testChunk:], patch)
					_, _, err := n.Write(t.Context(), old, int64(c*testChunk), bytes.NewReader(patch), WriteOptions{Size: int64(len(patch))})
					must(t, err)
				}
			}
			return "old", data, chunks * testChunk
		},
		"punched": func(t *testing.T, n *Node, _ string, old object.InodeID, data []byte) (string, []byte, int64) {
			for c := range chunks {
				clear(data[c*testChunk+kept : (c+1)*testChunk])
				_, err := n.Punch(t.Context(), old, int64(c*testChunk+kept), testChunk-kept, false)
				must(t, err)
			}
			return "old", data, chunks * kept
		},
		"truncated": func(t *testing.T, n *Node, _ string, old object.InodeID, data []byte) (string, []byte, int64) {
			size := int64(100)
			_, err := n.SetAttr(t.Context(), old, SetAttr{Size: &size})
			must(t, err)
			return "old", data[:size], size
		},
		"copied to another partition": func(t *testing.T, n *Node, bucket string, old object.InodeID, data []byte) (string, []byte, int64) {
			for i := 0; ; i++ {
				key := fmt.Sprintf("dir%d/new", i)
				o, err := n.Put(t.Context(), bucket, key, bytes.NewReader(nil), PutOptions{})
				must(t, err)
				if o.Inode.ID.Partition() == old.Partition() {
					continue
				}
				_, _, err = n.CopyRange(t.Context(), old, testChunk+7, o.Inode.ID, 0, kept)
				must(t, err)
				must(t, n.Delete(t.Context(), bucket, "old", Conditions{}))
				return key, data[testChunk+7:][:kept], kept
			}
		},
	}
	for name, change := range cases {
		for _, bucket := range []string{"box", "safe"} {
			t.Run(name+" in "+bucket, func(t *testing.T) {
				sim.Run(t, func(t *testing.T) {
					n, _, _ := encryptedNode(t)
					data := randomBytes(99, chunks*testChunk)
					old, err := n.Put(t.Context(), bucket, "old", bytes.NewReader(data), PutOptions{Size: int64(len(data))})
					must(t, err)
					key, want, used := change(t, n, bucket, old.Inode.ID, data)
					checkWholeAtRest(t, n)
					if stored := liveChunkBytes(t, n); stored <= 2*used {
						t.Fatalf("the case stores only %d bytes for %d", stored, used)
					}
					before, err := n.Resolve(t.Context(), bucket, key)
					must(t, err)

					cleanUntil(t, n, "dead bytes to be reported", func() bool { return n.rewriter.DeadBytes.Load() > 0 })
					cleanUntil(t, n, "the chunks to be rewritten", func() bool { return liveChunkBytes(t, n) <= 2*used })
					r, err := n.OpenObject(t.Context(), bucket, key)
					must(t, err)
					if !bytes.Equal(readAll(t, r), want) || r.Inode().Version != before.Version || r.Inode().Mtime != before.Mtime {
						t.Error("the rewriting changed the file")
					}
					r.Close()
					must(t, n.Delete(t.Context(), bucket, key, Conditions{}))
					checkWholeAtRest(t, n)
					cleanUntil(t, n, "no dead bytes to be reported", func() bool { return n.rewriter.DeadBytes.Load() == 0 })
				})
			})
		}
	}
}

func cleanUntil(t *testing.T, n *Node, what string, done func() bool) {
	t.Helper()
	waitFor(t, what, func() bool {
		_, err := n.rewriter.CleanOnce(t.Context())
		must(t, err)
		return done()
	})
}

// Rewriting would store the shared bytes twice.
func TestChunkThatFilesShareIsNotRewritten(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		source := mustPut(t, n, "source", randomBytes(1, testChunk))
		for _, key := range []string{"a", "b", "c"} {
			_, _, err := n.CopyRange(ctx, source.Inode.ID, 0, mustPut(t, n, key, nil).Inode.ID, 0, 30<<10)
			must(t, err)
		}
		must(t, n.Delete(ctx, "box", "source", Conditions{}))
		checkWholeAtRest(t, n)
		_, err := n.rewriter.CleanOnce(ctx)
		must(t, err)
		checkWholeAtRest(t, n)
		if stored := liveChunkBytes(t, n); stored != testChunk {
			t.Errorf("%d bytes are stored, want the one chunk", stored)
		}
	})
}

func TestSmallPieceIsNotMovedIntoAFullMetadataDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		n := openNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		size := int64(100)
		_, err = n.SetAttr(t.Context(), mustPut(t, n, "file", randomBytes(1, testChunk)).Inode.ID, SetAttr{Size: &size})
		must(t, err)
		checkWholeAtRest(t, n)
		must(t, n.Close())

		cfg.MetadataReserve = 1 << 50
		n = openNode(t, cfg)
		cleanUntil(t, n, "dead bytes to be reported", func() bool { return n.rewriter.DeadBytes.Load() > 0 })
		checkWholeAtRest(t, n)
		if stored := liveChunkBytes(t, n); stored != testChunk {
			t.Errorf("%d bytes are in chunks, want the old chunk", stored)
		}
	})
}
