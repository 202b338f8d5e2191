package cluster_test

import (
	"maps"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/transport"
)

func TestProtocol8StartsWithTheFloor(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := NewConfig(t), t.Context()
		old, err := OpenSpeaking(t, cfg, transport.MinVersion, 7)
		Must(t, err)
		_, err = old.CreateBucket(ctx, "box", "me")
		Must(t, err)
		meta := map[string]string{"mtime": "1000", "uid": "7"}
		WriteAt(t, old, PutWith(t, old, "old", "a", replication.PutOptions{Meta: meta}).ID, 0, []byte("b"))
		before := StatKey(t, old, "old")
		if before.ETagValue != "" || before.Modified != 0 || before.UID != 0 || !maps.Equal(before.Meta, meta) {
			t.Errorf("protocol 7 stored %+v", before)
		}
		Must(t, old.Close())

		n := OpenNode(t, cfg)
		WaitFor(t, "the node's versions to be on record", func() bool { return n.Parts.Cluster.State().AllSpeak(8) })
		if n.Parts.Cluster.Uses(formats.UnifiedRules) {
			t.Error("the floor rose without a write")
		}
		after, err := n.SetAttr(ctx, before.ID, replication.SetAttr{Mtime: new(int64(5))})
		Must(t, err)
		if after.ETag() != before.ETag() || after.LastModified() != before.Mtime || !maps.Equal(after.Meta, meta) {
			t.Errorf("an object whose content is unchanged went from %+v to %+v", before, after)
		}
		if i := PutWith(t, n, "new", "a", replication.PutOptions{Meta: meta}); i.UID != 7 {
			t.Errorf("protocol 8 stored %+v", i)
		}
		if l, err := datadir.ReadIdentity(cfg.FS, cfg.MetadataPath); err != nil || l.Version != formats.DirectoryOf(formats.AutomaticProtocol) {
			t.Errorf("the directory format is %+v: %v", l, err)
		}
	})
}
