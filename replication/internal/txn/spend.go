package txn

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Spend is the part of a quota that a mutation needs. The entry that adds the usage carries it.
type Spend struct {
	*namespace.Spend // nil if it needs nothing
	// Refill is called if a partition refuses the entry for lack of a share. It returns what the
	// entry is to carry instead, or KindQuota.
	Refill func(ctx context.Context, id object.PartitionID) (*namespace.Spend, error)
}

// forPrepare returns the mutation under which a participant is prepared. One that creates an inode
// takes m's Spend.
func (m *Mutation) forPrepare(ops []namespace.Half) (prepare Mutation) {
	if slices.ContainsFunc(ops, namespace.Half.CreatesInode) {
		prepare.Spend, m.Spend = m.Spend, nil
	}
	return prepare
}
