package mounts_test

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestBatchFillsFilesAndRemovesDirectories(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		UseTrees(t, n, BoxRoot(t, n))
		CheckWholeAtRest(t, n)
	})
}

// The mount may have queued the rmdir, so a reader must not find the directory by its name alone.
func TestReaderOfAMarkedDirectoryEndsTheClaim(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		h, root := NewHolder(t, n), BoxRoot(t, n)
		CreateIn(t, n, root, "sub", replication.NewNode{Type: object.TypeDirectory, Mode: 0o755})
		for by, read := range map[string]func(){
			"inode": func() { _, err := n.Lookup(ctx, root, "sub"); Must(t, err) },
			"key":   func() { PutWith(t, n, "sub/", "", replication.PutOptions{}) },
		} {
			read() // the node caches the name
			_, err := n.ApplyBatch(h.Own(), replication.DelegatedBatch{Calls: []replication.DelegatedCall{{Op: replication.DelegatedClaim, Dir: root, Subdirs: []string{"sub"}}}})
			Must(t, err)
			for range 2 { // the second time after a reader has seen the mark
				read()
				Must(t, n.Parts.Coord.InView(ctx, root.Partition(), func(v *namespace.View) error {
					claim, err := v.Claim(root)
					if claim.Index != 0 {
						t.Errorf("a reader by %s has left the claim", by)
					}
					return err
				}))
				_, err = n.ApplyBatch(h.Own(), replication.DelegatedBatch{Calls: []replication.DelegatedCall{{Op: replication.DelegatedClaim, Dir: root}}})
				Must(t, err)
			}
		}
	})
}

func TestOlderClusterTakesNoCallsForTrees(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.Versions = [2]uint64{transport.MinVersion, formats.QueuedTrees.Protocol() - 1}
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		h, root := NewHolder(t, n), BoxRoot(t, n)
		for _, call := range []replication.DelegatedCall{
			{Op: replication.DelegatedClaim, Subdirs: []string{"sub"}},
			{Op: replication.DelegatedRmdir, Name: "sub"},
			{Op: replication.DelegatedFill, Name: "file", Content: []byte("text")},
			{Op: replication.DelegatedCreate, Name: "file", Node: replication.NewNode{Type: object.TypeRegular}, Unfilled: true},
			{Op: replication.DelegatedCreate, Name: "link", Node: replication.NewNode{Type: object.TypeSymlink, Target: "file"}},
		} {
			call.Dir, call.Inode = root, root+1
			if _, err := n.ApplyBatch(h.Own(), replication.DelegatedBatch{Calls: []replication.DelegatedCall{call}}); !object.IsKind(err, object.KindVersion) {
				t.Errorf("%+v: got %v", call, err)
			}
		}
	})
}
