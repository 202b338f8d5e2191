package data_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const testChunk = 64 << 10 // NewConfig's

// liveChunkBytes is the logical size of all chunks that have references.
func liveChunkBytes(t *testing.T, n *Node) (sum int64) {
	t.Helper()
	for _, p := range n.Parts.Coord.Partitions() {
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
					patch := RandomBytes(int64(10*round+c), testChunk-(round+1)*(15<<10))
					copy(data[c*testChunk:], patch)
					_, _, err := n.Write(t.Context(), old, int64(c*testChunk), bytes.NewReader(patch), replication.WriteOptions{Size: int64(len(patch))})
					Must(t, err)
				}
			}
			return "old", data, chunks * testChunk
		},
		"punched": func(t *testing.T, n *Node, _ string, old object.InodeID, data []byte) (string, []byte, int64) {
			for c := range chunks {
				clear(data[c*testChunk+kept : (c+1)*testChunk])
				_, err := n.Punch(t.Context(), old, int64(c*testChunk+kept), testChunk-kept, false)
				Must(t, err)
			}
			return "old", data, chunks * kept
		},
		"truncated": func(t *testing.T, n *Node, _ string, old object.InodeID, data []byte) (string, []byte, int64) {
			size := int64(100)
			_, err := n.SetAttr(t.Context(), old, replication.SetAttr{Size: &size})
			Must(t, err)
			return "old", data[:size], size
		},
		"copied to another partition": func(t *testing.T, n *Node, bucket string, old object.InodeID, data []byte) (string, []byte, int64) {
			for i := 0; ; i++ {
				key := fmt.Sprintf("dir%d/new", i)
				o, err := n.Put(t.Context(), bucket, key, bytes.NewReader(nil), replication.PutOptions{})
				Must(t, err)
				if o.Inode.ID.Partition() == old.Partition() {
					continue
				}
				_, _, err = n.CopyRange(t.Context(), old, testChunk+7, o.Inode.ID, 0, kept)
				Must(t, err)
				Must(t, n.Delete(t.Context(), bucket, "old", replication.Conditions{}))
				return key, data[testChunk+7:][:kept], kept
			}
		},
	}
	for name, change := range cases {
		for _, bucket := range []string{"box", "safe"} {
			t.Run(name+" in "+bucket, func(t *testing.T) {
				sim.Run(t, func(t *testing.T) {
					n, _, _ := EncryptedNode(t)
					data := RandomBytes(99, chunks*testChunk)
					old, err := n.Put(t.Context(), bucket, "old", bytes.NewReader(data), replication.PutOptions{Size: int64(len(data))})
					Must(t, err)
					key, want, used := change(t, n, bucket, old.Inode.ID, data)
					CheckWholeAtRest(t, n)
					if stored := liveChunkBytes(t, n); stored <= 2*used {
						t.Fatalf("the case stores only %d bytes for %d", stored, used)
					}
					before, err := n.Resolve(t.Context(), bucket, key)
					Must(t, err)

					cleanUntil(t, n, "dead bytes to be reported", func() bool { return n.Parts.Rewriter.DeadBytes.Load() > 0 })
					cleanUntil(t, n, "the chunks to be rewritten", func() bool { return liveChunkBytes(t, n) <= 2*used })
					r, err := n.OpenObject(t.Context(), bucket, key)
					Must(t, err)
					if !bytes.Equal(ReadAll(t, r), want) || r.Inode().Version != before.Version || r.Inode().Mtime != before.Mtime {
						t.Error("the rewriting changed the file")
					}
					r.Close()
					Must(t, n.Delete(t.Context(), bucket, key, replication.Conditions{}))
					CheckWholeAtRest(t, n)
					cleanUntil(t, n, "no dead bytes to be reported", func() bool { return n.Parts.Rewriter.DeadBytes.Load() == 0 })
				})
			})
		}
	}
}

func cleanUntil(t *testing.T, n *Node, what string, done func() bool) {
	t.Helper()
	WaitFor(t, what, func() bool {
		_, err := n.Parts.Rewriter.CleanOnce(t.Context())
		Must(t, err)
		return done()
	})
}

// Rewriting would store the shared bytes twice.
func TestChunkThatFilesShareIsNotRewritten(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		source := MustPut(t, n, "source", RandomBytes(1, testChunk))
		for _, key := range []string{"a", "b", "c"} {
			_, _, err := n.CopyRange(ctx, source.Inode.ID, 0, MustPut(t, n, key, nil).Inode.ID, 0, 30<<10)
			Must(t, err)
		}
		Must(t, n.Delete(ctx, "box", "source", replication.Conditions{}))
		CheckWholeAtRest(t, n)
		_, err := n.Parts.Rewriter.CleanOnce(ctx)
		Must(t, err)
		CheckWholeAtRest(t, n)
		if stored := liveChunkBytes(t, n); stored != testChunk {
			t.Errorf("%d bytes are stored, want the one chunk", stored)
		}
	})
}

func TestSmallPieceIsNotMovedIntoAFullMetadataDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		size := int64(100)
		_, err = n.SetAttr(t.Context(), MustPut(t, n, "file", RandomBytes(1, testChunk)).Inode.ID, replication.SetAttr{Size: &size})
		Must(t, err)
		CheckWholeAtRest(t, n)
		Must(t, n.Close())

		cfg.MetadataReserve = 1 << 50
		n = OpenNode(t, cfg)
		cleanUntil(t, n, "dead bytes to be reported", func() bool { return n.Parts.Rewriter.DeadBytes.Load() > 0 })
		CheckWholeAtRest(t, n)
		if stored := liveChunkBytes(t, n); stored != testChunk {
			t.Errorf("%d bytes are in chunks, want the old chunk", stored)
		}
	})
}

func TestInterruptedCleanerGoesOnWithTheNextPartition(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NodeOf(t, 4)
		n.Parts.Cursors.Interval = 0
		dirs := map[object.PartitionID]object.InodeID{}
		for i := 0; len(dirs) < 4; i++ {
			dir := Mkdirs(t, n, fmt.Sprint(i))
			dirs[dir.Partition()] = dir
		}
		var cleaned []object.PartitionID
		for round := range 4 {
			for _, dir := range dirs { // every partition has work in every round
				file := NewFile(t, n, dir, fmt.Sprint(round), string(RandomBytes(1, testChunk)))
				_, err := n.SetAttr(t.Context(), file.ID, replication.SetAttr{Size: new(int64(100))})
				Must(t, err)
			}
			CheckWholeAtRest(t, n)
			ctx, cancel := context.WithCancel(t.Context())
			stop := InterceptEntries(t, n, func(id object.PartitionID, cmd *namespace.Command) error {
				switch {
				case cmd.Compact == nil:
				case len(cleaned) == round:
					cleaned = append(cleaned, id)
				case cleaned[round] != id: // it has finished one partition
					cancel()
				}
				return nil
			})
			if _, err := n.Parts.Rewriter.CleanOnce(ctx); err == nil {
				t.Fatal("the round was not interrupted")
			}
			stop()
			cancel()
		}
		if want := []object.PartitionID{1, 2, 3, 4}; !slices.Equal(cleaned, want) {
			t.Errorf("the rounds began with the partitions %v, want %v", cleaned, want)
		}
	})
}
