package txn

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxDeclarations bounds the proposals of a command whose names keep leading to other linked files.
const maxDeclarations = 16

// Propose appends a command to a partition's log and returns the result of applying it. A refusal
// is in the result, not in the error. KindTimeout means that the outcome is indeterminate.
//
// It completes the command's Linked, and proposes it again if the partition finds a file missing there.
func (co *Coordinator) Propose(ctx context.Context, id object.PartitionID, cmd *namespace.Command) (*namespace.Result, error) {
	p, err := co.Partition(id)
	if err != nil {
		return nil, err
	}
	// The intent of an upgrade is also proposed under an older floor.
	if cmd.ChecksLinks = co.Cluster.Uses(formats.Baseline) && cmd.ReachesFiles(); cmd.ChecksLinks && !onlyStores(cmd) {
		declareFromReplica(p.Local(), cmd)
	}
	for attempt, doubtful := 0, false; ; attempt++ {
		r, err := co.proposeOnce(ctx, id, cmd)
		if err != nil && doubtful {
			return nil, object.Errorf(object.KindTimeout, "the outcome of the change is unknown: %w", err)
		} else if err != nil {
			return r, err
		}
		if doubtful { // the earlier entry may still be applied
			r.Doubtful = true
		}
		if r.Undeclared == nil || attempt == maxDeclarations {
			return r, nil
		}
		cmd.Linked, doubtful = append(cmd.Linked, r.Undeclared...), r.Doubtful
	}
}

// onlyStores reports whether a command is a PUT. That rarely replaces a linked file, and must not pay for a look.
func onlyStores(cmd *namespace.Command) bool {
	return cmd.Put != nil || cmd.Batch != nil && cmd.Batch.Single && len(cmd.Batch.Steps) == 1 && cmd.Batch.Steps[0].Put != nil
}

// declareFromReplica saves an entry if the replica, which may be nil or stale, knows the linked files.
func declareFromReplica(r *Replica, cmd *namespace.Command) {
	if r == nil {
		return
	}
	if v, err := r.Machine.Local(); err == nil {
		defer v.Close()
		cmd.Linked = append(cmd.Linked, v.Undeclared(cmd)...)
	}
}
