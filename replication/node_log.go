package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/queued"
)

// The types of a writeback mount's log, which package server/api describes.
type (
	QueuedLog     = queued.Log
	QueuedStep    = queued.Step
	QueuedOp      = queued.Op
	QueuedApplied = queued.Applied
	QueuedRun     = queued.Run
)

// The operations of a QueuedStep.
const (
	QueuedCreate      = queued.OpCreate
	QueuedWrite       = queued.OpWrite
	QueuedCopy        = queued.OpCopy
	QueuedSetAttr     = queued.OpSetAttr
	QueuedSetXattr    = queued.OpSetXattr
	QueuedRemoveXattr = queued.OpRemoveXattr
	QueuedRevise      = queued.OpRevise
	QueuedLink        = queued.OpLink
	QueuedRename      = queued.OpRename
	QueuedUnlink      = queued.OpUnlink
	QueuedRmdir       = queued.OpRmdir
	QueuedReserve     = queued.OpReserve
)

// ApplyLog applies a prefix of the steps that the holder of ctx has queued, in order. ctx must have the token of
// the first step. An error concerns that step, and is final if it is a refusal.
func (n *Node) ApplyLog(ctx context.Context, l QueuedLog) (QueuedApplied, error) {
	return n.queued.Apply(ctx, mutationOf(ctx), l)
}

// TakesTails reports whether every node knows QueuedStep.Tail.
func (n *Node) TakesTails() bool { return n.cluster.Uses(formats.Rules25) }
