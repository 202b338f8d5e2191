package cluster_test

import (
	"maps"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
)

func TestObjectFromBeforeProtocol8KeepsItsValidators(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		meta := map[string]string{"mtime": "1000", "uid": "7"}
		UnderRulesOf(t, n, formats.UnifiedRules.Protocol()-1, func() {
			WriteAt(t, n, PutWith(t, n, "old", "aa", replication.PutOptions{Meta: meta}).ID, 1, []byte("b"))
		})
		before := StatKey(t, n, "old")
		if before.ETagValue != "" || before.Modified != 0 || !maps.Equal(before.Meta, meta) {
			t.Errorf("protocol 7 stored %+v", before)
		}
		after, err := n.SetAttr(ctx, before.ID, replication.SetAttr{Mtime: new(int64(5))})
		Must(t, err)
		if after.ETag() != before.ETag() || after.LastModified() != before.Mtime || !maps.Equal(after.Meta, meta) {
			t.Errorf("an object whose content is unchanged went from %+v to %+v", before, after)
		}
	})
}
