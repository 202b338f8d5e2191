package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/labels"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The types by which a frontend authorizes access by inode ID.
type (
	Label         = labels.Label
	LabelMarks    = namespace.Marks
	LabelProgress = labels.Progress
	Authorized    = namespace.Within
)

// Labels returns the buckets that inodes are in, by their own records. It omits those that were
// deleted, and the directories that hold noncurrent versions.
func (n *Node) Labels(ctx context.Context, inos ...object.InodeID) (map[object.InodeID]Label, error) {
	found, err := n.labels.Of(ctx, inos...)
	if err == nil {
		err = n.showLabels(ctx, inos, found)
	}
	return found, err
}

// LabelMarks returns the buckets whose labels may be wrong, as far as this node knows.
func (n *Node) LabelMarks() LabelMarks { return n.labels.LocalMarks() }

// LabelProgress returns what remains to be verified, or nil.
func (n *Node) LabelProgress(ctx context.Context) *LabelProgress { return n.labels.Progress(ctx) }

// TicketSecret returns a key that all nodes share and no client knows, or nil if the cluster keeps
// no labels yet.
func (n *Node) TicketSecret(ctx context.Context) ([]byte, error) { return n.labels.Secret(ctx) }

// WithAuthorized limits the changes by inode ID that are made with ctx to the buckets that
// authorized returns when they are proposed. It returns nil for no limit.
func WithAuthorized(ctx context.Context, authorized func() *Authorized) context.Context {
	mut := mutationOf(ctx)
	mut.Within = authorized
	return context.WithValue(ctx, mutationKey{}, mut)
}
