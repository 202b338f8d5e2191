package cluster_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A replica of the previous release would ignore a new field, and differ from the others silently.
func TestOpenUpgradeLogsNoNewField(t *testing.T) {
	need.Long(t)
	for _, protocol := range []uint64{formats.AutomaticProtocol, formats.Revisions.Protocol(), formats.PreviousProtocol} {
		t.Run(formats.ReleaseOf(protocol), func(t *testing.T) { wantNoNewField(t, protocol) })
	}
}

func wantNoNewField(t *testing.T, protocol uint64) {
	sim.Run(t, func(t *testing.T) {
		previous, cfg := SchemaOf(t, protocol), ConfigWithKey(t)
		cfg.Env.MemTable = 0
		cfg.Partitions, cfg.Env.Protocol = 2, protocol
		n := SwitchTo(t, OpenNode(t, cfg), formats.Protocol)
		Must(t, errors.Join(n.Parts.Coord.Require(t.Context(), formats.Mirrors), n.HoldUpgrade(t.Context(), true)))
		uses := []func(*testing.T, *Node){usePreviousFeatures, UseNamedLinks, useWithoutProtocol23, useForest}
		if formats.Revisions.In(protocol) {
			uses = usesOfProtocol23()
		}
		uses = slices.Insert(uses, 1, useDoubtedDate)
		if formats.Rules24.In(protocol) {
			uses = usesOfProtocol24()
		}
		logs := logsOfUses(t, n, uses)
		WantFormat(t, protocol, n)
		var puts [][]byte
		for _, p := range logs {
			for _, e := range p.Entries {
				if unknown := previous.UnknownIn(t, protocol, e.Data); len(unknown) > 0 {
					t.Errorf("entry %d of partition %d has %q, which release %s lacks", e.Index, p.Partition, unknown, formats.ReleaseOf(protocol))
				}
				if cmd, _ := namespace.DecodeCommand(e.Data); cmd.Put != nil {
					puts = append(puts, e.Data)
				}
			}
		}

		// The comparison reaches into an operation.
		delete(previous["namespace.Put"], "1")
		if len(puts) == 0 || !slices.Contains(previous.UnknownIn(t, protocol, puts[0]), "namespace.Put.1") {
			t.Errorf("a field that the schema lacks is not found in the first of %d puts", len(puts))
		}
	})
}

func useWithoutProtocol23(t *testing.T, n *Node) {
	_, err := n.CreateBucket(t.Context(), "safe", "me")
	Must(t, errors.Join(err, n.SetEncryption(t.Context(), "safe", true), n.LinkObject(t.Context(), "box", "linked", "safe", "linked")))
	assert.Kind(t, n.SetMountRetention(t.Context(), "box", false), object.KindVersion)
	if _, trimmed := logsOf(t, n); trimmed {
		t.Error("entries were trimmed before they were inspected")
	}
}
