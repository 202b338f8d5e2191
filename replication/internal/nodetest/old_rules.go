package nodetest

import (
	"context"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// UnderRulesOf runs write with UseRulesOf.
func UnderRulesOf(t *testing.T, n *Node, protocol uint64, write func()) {
	UseRulesOf(t, n, protocol)
	defer n.Parts.Coord.Hooks.Propose.Store(nil)
	write()
}

// UseRulesOf has the entries that a node proposes applied by the rules of an earlier protocol, until it
// restarts. They leave records as its release stored them.
func UseRulesOf(t *testing.T, n *Node, protocol uint64) {
	downgrade := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
		cmd, err := namespace.DecodeCommand(entry)
		if err == nil && cmd.Labels != nil && cmd.Labels.Start != nil && !formats.Tenants.In(protocol) {
			return nil, object.Errorf(object.KindNotSupported, "protocol %d has no labels", protocol)
		}
		if err == nil {
			cmd.Protocol = min(cmd.Protocol, protocol)
			entry, err = cmd.Encode()
		}
		if err != nil {
			t.Error(err)
			return nil, err
		}
		return n.Parts.Coord.Access.Propose(ctx, id, entry)
	}
	n.Parts.Coord.Hooks.Propose.Store(&downgrade)
}
