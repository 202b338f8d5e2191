package cluster_test

import (
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

// A replica of the previous release would ignore a new field, and differ from the others silently.
func TestOpenUpgradeLogsNoNewField(t *testing.T) {
	need.Long(t)
	const protocol = formats.PreviousProtocol
	sim.Run(t, func(t *testing.T) {
		previous, cfg := SchemaOf(t, protocol), ConfigWithKey(t)
		cfg.Env.MemTable = 0
		cfg.Partitions, cfg.Env.Protocol = 2, protocol
		n := SwitchTo(t, OpenNode(t, cfg), formats.Protocol)
		Must(t, n.HoldUpgrade(t.Context(), true))
		logs := logsOfUses(t, n, slices.Insert(usesOfProtocol24(), 1, useNamesInUse, useConditionalFlushes))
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
