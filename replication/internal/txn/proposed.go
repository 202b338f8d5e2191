package txn

import (
	"bytes"
	"context"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

// proposed is an entry of this node, with the command that it encodes.
type proposed struct {
	entry []byte
	cmd   *namespace.Command
}

type proposedKey struct{}

// CommandOf returns the command of an entry that is being proposed under ctx. It decodes only the
// entries of other nodes. The caller must not change the command, or use it after the proposal.
func CommandOf(ctx context.Context, entry []byte) (*namespace.Command, error) {
	if p, ok := ctx.Value(proposedKey{}).(proposed); ok && bytes.Equal(p.entry, entry) {
		return p.cmd, nil
	}
	return namespace.DecodeCommand(entry)
}
