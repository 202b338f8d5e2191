package coord

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The holder travels in the context, not in Mutation, because reads need it too.
type holderKey struct{}

// WithHolder says that the requests made with ctx come from a holder of delegations. Its changes do
// not recall its own delegations, and its reads do not end its own claims.
func WithHolder(ctx context.Context, id namespace.HolderID) context.Context {
	return context.WithValue(ctx, holderKey{}, id)
}

type forHolderKey struct{}

// ForHolder makes every entry that is proposed with ctx its holder's own, not only the one that
// commits a change. Use it for entries that change nothing on which a mount relies.
func ForHolder(ctx context.Context) context.Context {
	return context.WithValue(ctx, forHolderKey{}, true)
}

func notForHolder(ctx context.Context) context.Context {
	return context.WithValue(ctx, forHolderKey{}, nil)
}

// likeFor returns ctx with the holder of another context, if that is ForHolder.
func likeFor(ctx, other context.Context) context.Context {
	if id, ok := other.Value(holderKey{}).(namespace.HolderID); ok && other.Value(forHolderKey{}) != nil {
		return ForHolder(WithHolder(ctx, id))
	}
	return ctx
}

// InSplit returns the context for a holder's change of a directory, or of a file's names in it. In a
// split one that may take several entries, which must not recall the holder's delegation any more
// than the one entry in another directory does.
func (co *Coordinator) InSplit(ctx context.Context, dir object.InodeID) context.Context {
	if co.KnownSplit(dir) == nil {
		return ctx
	}
	return ForHolder(ctx)
}

// Holder returns the holder of ctx. It is zero if there is none, or the cluster has no delegations.
func (co *Coordinator) Holder(ctx context.Context) namespace.HolderID {
	id, ok := ctx.Value(holderKey{}).(namespace.HolderID)
	if !ok || !co.Cluster.Uses(formats.Delegations) {
		return namespace.HolderID{}
	}
	return id
}

// Unclaim ends the claim on a directory. When it returns, the holder has committed the calls that
// it had queued there, or its lease has ended.
func (co *Coordinator) Unclaim(ctx context.Context, dir object.InodeID) error {
	_, err := co.Apply(ctx, dir.Partition(), &namespace.Command{Unclaim: &namespace.Unclaim{Claims: []namespace.ClaimRef{{Dir: dir}}}})
	if object.IsKind(err, object.KindTimeout) { // the caller has changed nothing
		return object.Errorf(object.KindUnavailable, "a mount has claimed the directory, and the claim could not be ended: try again: %w", err)
	}
	return err
}
