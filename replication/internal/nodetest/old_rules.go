package nodetest

import (
	"context"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// UnderRulesOf has the entries that a node proposes during write applied by the rules of an earlier protocol.
// They leave records as its release stored them.
func UnderRulesOf(t *testing.T, n *Node, protocol uint64, write func()) {
	downgrade := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
		cmd, err := namespace.DecodeCommand(entry)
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
	defer n.Parts.Coord.Hooks.Propose.Store(nil)
	write()
}
