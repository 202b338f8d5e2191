package txn

import (
	"context"
)

// The generation travels in the context, not in Mutation, because every step of a change needs it.
type generationKey struct{}

// WithGeneration makes the entries that are proposed with ctx a mirror's. They change a read-only
// bucket, until its fence has a later generation.
func WithGeneration(ctx context.Context, generation uint64) context.Context {
	return context.WithValue(ctx, generationKey{}, generation)
}

func generationOf(ctx context.Context) uint64 {
	generation, _ := ctx.Value(generationKey{}).(uint64)
	return generation
}

// IsMirror reports whether a change is a mirror's.
func IsMirror(ctx context.Context) bool { return generationOf(ctx) != 0 }

type pruningKey struct{}

// WithPruning lets a mirror's change remove the implicit directories that it leaves empty, as a client's does.
// Otherwise the fence refuses those steps, which have no generation.
func WithPruning(ctx context.Context) context.Context {
	return context.WithValue(ctx, pruningKey{}, true)
}

// pruningFor returns ctx with the generation of another context, if that is WithPruning.
func pruningFor(ctx, other context.Context) context.Context {
	if other.Value(pruningKey{}) == nil {
		return ctx
	}
	return WithPruning(WithGeneration(ctx, generationOf(other)))
}
