// Package sendgate lets the caller of the REST client hold back each attempt of a mutation, retries
// included. A mount does that while it is unsure of its session.
package sendgate

import "context"

// Gate returns nil once a mutation may be sent, or else why it must not be. It returns when ctx
// ends.
type Gate func(ctx context.Context) error

type key struct{}

// With returns a context whose mutations wait at g, and at no earlier gate. g may be nil.
func With(ctx context.Context, g Gate) context.Context { return context.WithValue(ctx, key{}, g) }

// Pass waits at the context's gate, if it has one.
func Pass(ctx context.Context) error {
	if g, _ := ctx.Value(key{}).(Gate); g != nil {
		return g(ctx)
	}
	return nil
}

// ended is a context at which no gate waits.
var ended = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// IsOpen reports whether the context's gate would let a mutation pass at once.
func IsOpen(ctx context.Context) bool {
	g, _ := ctx.Value(key{}).(Gate)
	return g == nil || g(ended) == nil
}
