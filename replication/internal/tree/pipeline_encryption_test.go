package tree_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func returnBeforeRelabeling(t *testing.T, n *Node) {
	ctx, returned := t.Context(), make(chan struct{})
	_, err := n.Put(ctx, "safe", "out/sub/", strings.NewReader(""), replication.PutOptions{})
	Must(t, err)
	WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
		if c.Labels != nil && c.Labels.Step != nil {
			<-returned
		}
		return propose()
	})
	err = n.RenameObject(ctx, "safe", "out/", "open", "out/", replication.RenameFlags{})
	PutUnencrypted(t, n, "out/sub/f")
	err = errors.Join(err, n.RenameObject(ctx, "open", "out/sub/", "safe", "back/", replication.RenameFlags{}))
	close(returned)
	Must(t, err)
	Eventually(t, "the encryption of a directory", func() error { return CheckEncrypted(t, n, "back/f", "plain") })
}

func refuseArrivals(t *testing.T, n *Node) {
	ctx, file := t.Context(), PutUnencrypted(t, n, "refused")
	assert.Kind(t, n.RenameObject(ctx, "open", "refused", "safe", "renamed", replication.RenameFlags{NoReplace: true}), object.KindExists)
	assert.Kind(t, n.LinkObject(ctx, "open", "refused", "safe", "renamed"), object.KindExists)
	Must(t, errors.Join(n.SetVersioning(ctx, "safe", true), n.SetLocks(ctx, "safe", replication.Retention{Mode: object.Governance, Days: 1}),
		n.SetMountRetention(ctx, "safe", true)))
	assert.Kind(t, n.LinkObject(ctx, "open", "refused", "safe", "free"), object.KindCrossDevice)
	if AttrOf(t, n, file).SSE != nil {
		t.Error("a request that was refused has encrypted its file")
	}
}

// moveBusyFile has a write come between each read of the file and the entry that relies on it.
func moveBusyFile(t *testing.T, n *Node) {
	ctx, data := t.Context(), strings.Repeat("plain", 20_000)
	o, err := n.Put(ctx, "open", "busy/f", strings.NewReader(data), replication.PutOptions{Size: int64(len(data))})
	Must(t, err)
	var writes atomic.Int64
	WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
		if c.Encrypt != nil || c.Compact != nil && writes.Add(1)%3 != 0 {
			if _, _, err := n.Write(ctx, o.Inode.ID, 500*writes.Load(), strings.NewReader("plain"), replication.WriteOptions{Size: 5}); err != nil {
				t.Error("a write during the encryption:", err)
			}
		}
		return propose()
	})
	Must(t, n.RenameObject(ctx, "open", "busy/", "safe", "busy/", replication.RenameFlags{}))
	AwaitEncrypted(t, n, "busy/f", data)
}

func demoteAfterMove(t *testing.T, n *Node) {
	before := AttrOf(t, n, PutUnencrypted(t, n, "demoted/f"))
	WithoutRewrites(t, n, func() {
		Must(t, n.RenameObject(t.Context(), "open", "demoted/", "safe", "demoted/", replication.RenameFlags{}))
		time.Sleep(time.Minute) // for the labels
		fence := &namespace.MirrorFence{Bucket: AttrOf(t, n, before.ID).Bucket, Generation: 1, ReadOnly: true}
		_, err := n.Parts.Coord.Apply(t.Context(), before.ID.Partition(), &namespace.Command{Mirror: &namespace.MirrorOp{Fence: fence}})
		Must(t, err)
		_, _, err = n.Write(t.Context(), before.ID, 0, strings.NewReader("x"), replication.WriteOptions{Size: 1})
		assert.Kind(t, err, object.KindReadOnly)
	})
	AwaitEncrypted(t, n, "demoted/f", "plain")
	if after := AttrOf(t, n, before.ID); after.Version != before.Version || after.ETag() != before.ETag() || after.Mtime != before.Mtime {
		t.Errorf("the encryption has changed %+v into %+v, which a mirror takes for a write", before, after)
	}
}

// moveUnderSnapshot has files of each shape encrypted after a snapshot has seen them.
func moveUnderSnapshot(t *testing.T, n *Node) {
	ctx, want := t.Context(), map[string]string{}
	for name, file := range map[string]struct{ words, hole int }{
		"empty": {}, "hole": {0, 9}, "inline": {1, 0}, "inline-hole": {1, 100_000}, "chunks": {30_000, 9},
	} {
		key, data := "shapes/"+name, strings.Repeat("plain", file.words)
		o, err := n.Put(ctx, "open", key, strings.NewReader(data), replication.PutOptions{Size: int64(len(data))})
		Must(t, err)
		want[key] = data + string(make([]byte, file.hole))
		_, err = n.SetAttr(ctx, o.Inode.ID, replication.SetAttr{Size: new(int64(len(want[key])))})
		Must(t, err)
	}
	_, err := n.CreateSnapshot(ctx, "open", "before")
	Must(t, err)
	Must(t, n.RenameObject(ctx, "open", "shapes/", "safe", "shapes/", replication.RenameFlags{}))
	snapshot, err := n.OpenSnapshot(ctx, "open", "before")
	Must(t, err)
	for key, data := range want {
		AwaitEncrypted(t, n, key, data)
		r, err := snapshot.Open(ctx, key)
		Must(t, err)
		if string(ReadAll(t, r)) != data {
			t.Errorf("the encryption has changed %s in the snapshot", key)
		}
		r.Close()
	}
}

func TestEncryptionCoversWhatArrivesAndNothingElse(t *testing.T) {
	for name, use := range map[string]func(*testing.T, *Node){
		"writes": UseWritesAcrossAnEncryption, "tree": UseEncryptedTree, "refusals": refuseArrivals, "return": returnBeforeRelabeling,
		"escapes": UseEscapesFromAMovedTree, "busy": moveBusyFile, "read-only": demoteAfterMove, "snapshot": moveUnderSnapshot,
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n := OpenNode(t, ConfigWithKey(t))
				UseEncryptedArrivals(t, n)
				use(t, n)
				CheckWholeAtRest(t, n)
			})
		})
	}
}
