package node_test

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func removeMatching(t *testing.T, pattern ...string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(pattern...))
	if Must(t, err); len(paths) == 0 {
		t.Fatalf("nothing matches %q", pattern)
	}
	for _, path := range paths {
		Must(t, os.RemoveAll(path))
	}
}

func TestLoneNodeCountsLostChunks(t *testing.T) {
	data := RandomBytes(1, 100_000) // two chunks
	for name, discover := range map[string]func(*testing.T, *Node) *Node{
		"at its start": func(t *testing.T, n *Node) *Node {
			Must(t, n.Close())
			return OpenNode(t, n.Config)
		},
		"by a read": func(t *testing.T, n *Node) *Node {
			r, err := n.OpenObject(t.Context(), "box", "lost")
			Must(t, err)
			defer r.Close()
			if r.WriteRange(t.Context(), io.Discard, 0, int64(len(data))) == nil {
				t.Error("the object can be read")
			}
			return n
		},
		"by a write": func(t *testing.T, n *Node) *Node {
			MustPut(t, n, "later", data)
			WantContent(t, n, "later", data)
			return n
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := NewNode(t)
				MustPut(t, n, "lost", data)
				time.Sleep(time.Second) // for the first comparison
				removeMatching(t, n.Config.StoragePaths[0], "packs", "*")
				n = discover(t, n)
				lost := func() int64 {
					o, err := n.View(ctx)
					Must(t, err)
					return o.Progress.LostChunks
				}
				time.Sleep(time.Second)
				if got := lost(); got != 2 {
					t.Errorf("%d chunks count as lost, want 2", got)
				}
				if r, err := n.Check(ctx); err != nil || !slices.Equal(r.Damaged, []string{"box/lost"}) {
					t.Errorf("the check reports %+v, %v", r, err)
				}
				Must(t, n.Delete(ctx, "box", "lost", replication.Conditions{}))
				WaitFor(t, "the deleted chunks not to count", func() bool { return lost() == 0 })
			})
		})
	}
}

func TestLoneNodeReportsADiskThatRefusesWrites(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		faulty, data := vfs.NewFaulty(cfg.FS), RandomBytes(1, 50_000)
		cfg.FS = faulty
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		faulty.Set(vfs.WriteOp(chunk.OpPack), vfs.Rule{Err: syscall.EIO})
		if _, err := n.Put(t.Context(), "box", "k", bytes.NewReader(data), replication.PutOptions{Size: int64(len(data))}); err == nil {
			t.Fatal("the put succeeds")
		}
		WaitFor(t, "the disk to count as failed", func() bool { return n.FailedDisks() == 1 })
		faulty.Set(vfs.WriteOp(chunk.OpPack), vfs.Rule{})
		MustPut(t, n, "k", data)
		WaitFor(t, "the disk to count as sound", func() bool { return n.FailedDisks() == 0 })
	})
}

func TestLoneNodeAcknowledgesNothingWithoutItsFiles(t *testing.T) {
	for name, pattern := range map[string]string{"log": "wal/*", "manifest": "badger/badger/MANIFEST"} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := NewNode(t)
				MustPut(t, n, "before", []byte("kept"))
				removeMatching(t, n.Config.MetadataPath, pattern)
				if _, err := n.Put(ctx, "box", "after", bytes.NewReader(nil), replication.PutOptions{}); err == nil {
					t.Error("a put is acknowledged")
				}
				WaitFor(t, "the node not to be ready", func() bool { return n.Ready() != nil })
				if _ = n.Close(); name == "log" { // its error is the log's
					WantContent(t, OpenNode(t, n.Config), "before", []byte("kept"))
				}
			})
		})
	}
}
