package txn

import (
	"context"
	"crypto/sha256"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The holder travels in the context, not in Mutation, because reads need it too.
type holderKey struct{}

// namedHolder is a holder's ID as a client has named it, and that client's user, if any.
type namedHolder struct {
	id   namespace.HolderID
	user string
}

// WithHolder says that the requests made with ctx come from a holder of delegations. Its changes do
// not recall its own delegations, and its reads do not end its own claims.
func WithHolder(ctx context.Context, id namespace.HolderID) context.Context {
	return WithHolderOf(ctx, id, "")
}

// WithHolderOf is WithHolder for an ID that a user has named. See BindHolder.
func WithHolderOf(ctx context.Context, id namespace.HolderID, user string) context.Context {
	return context.WithValue(ctx, holderKey{}, namedHolder{id, user})
}

// BindHolder returns the ID by which the cluster knows a user's holder. For another user, the same
// name is another holder.
func (co *Coordinator) BindHolder(id namespace.HolderID, user string) namespace.HolderID {
	if user == "" || id.IsZero() {
		return id
	}
	sum := sha256.Sum256(append(id[:], user...))
	return namespace.HolderID(sum[:len(id)])
}

// PinHolder returns a context whose holder keeps its ID, and the unbound ID if that is another.
func (co *Coordinator) PinHolder(ctx context.Context) (_ context.Context, unbound namespace.HolderID) {
	named, _ := ctx.Value(holderKey{}).(namedHolder)
	id := co.BindHolder(named.id, named.user)
	if id != named.id {
		unbound = named.id
	}
	return WithHolder(ctx, id), unbound
}

type forHolderKey struct{}

// ForHolder makes every entry that is proposed with ctx its holder's own, not only the one that
// commits a change. Use it for entries that change nothing on which a mount relies.
func ForHolder(ctx context.Context) context.Context {
	return context.WithValue(ctx, forHolderKey{}, true)
}

// auxiliary is the value of forHolderKey that ForNames sets.
type auxiliary struct{}

// ForNames returns the context for a holder's link, unlink or rename of a file. It is like ForHolder, but
// only for a holder that takes links: a released mount learns of the other entries by their recalls.
func (co *Coordinator) ForNames(ctx context.Context) context.Context {
	if ctx.Value(forHolderKey{}) != nil || ctx.Value(holderKey{}) == nil {
		return ctx
	}
	return context.WithValue(ctx, forHolderKey{}, auxiliary{})
}

func notForHolder(ctx context.Context) context.Context {
	return context.WithValue(ctx, forHolderKey{}, nil)
}

// likeFor returns ctx with the holder of another context, if that is ForHolder.
func likeFor(ctx, other context.Context) context.Context {
	if named, ok := other.Value(holderKey{}).(namedHolder); ok && other.Value(forHolderKey{}) != nil {
		return context.WithValue(WithHolderOf(WithMount(ctx, mountOf(other)), named.id, named.user), forHolderKey{}, other.Value(forHolderKey{}))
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

// Holder returns the holder of ctx. It is zero if there is none.
func (co *Coordinator) Holder(ctx context.Context) namespace.HolderID {
	named, ok := ctx.Value(holderKey{}).(namedHolder)
	if !ok {
		return namespace.HolderID{}
	}
	return co.BindHolder(named.id, named.user)
}

type mountKey struct{}

// WithMount says that the entries that are proposed with ctx serve a mount. See namespace.Command.Mount.
func WithMount(ctx context.Context, mount uint64) context.Context {
	return context.WithValue(ctx, mountKey{}, mount)
}

func mountOf(ctx context.Context) uint64 {
	mount, _ := ctx.Value(mountKey{}).(uint64)
	return mount
}

// Author returns the holder and the mount of ctx.
func (co *Coordinator) Author(ctx context.Context) namespace.Author {
	return namespace.Author{Holder: co.Holder(ctx), Mount: mountOf(ctx)}
}
