package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

// Callers describe a change through its context. The forwarders read that once, and pass it on as
// an explicit value.

type mutationKey struct{}

func mutationOf(ctx context.Context) txn.Mutation {
	mut, _ := ctx.Value(mutationKey{}).(txn.Mutation)
	return mut
}

// WithToken attaches an idempotency token to the one mutation that is made with ctx.
func WithToken(ctx context.Context, t Token) context.Context {
	mut := mutationOf(ctx)
	mut.Token = t
	return context.WithValue(ctx, mutationKey{}, mut)
}

// WithSameInodes says that every attempt of the mutation that is made with ctx names the same inode
// IDs. A retry then needs only their partitions, and not the control group.
func WithSameInodes(ctx context.Context) context.Context {
	mut := mutationOf(ctx)
	mut.SameInodes = true
	return context.WithValue(ctx, mutationKey{}, mut)
}

// WithPairs lets mutations that are made with ctx create a directory beside any file of the same name.
func WithPairs(ctx context.Context) context.Context {
	mut := mutationOf(ctx)
	mut.AllowsPairs = true
	return context.WithValue(ctx, mutationKey{}, mut)
}

// WithBypass lets mutations that are made with ctx override object locks in governance mode.
func WithBypass(ctx context.Context) context.Context {
	mut := mutationOf(ctx)
	mut.BypassGovernance = true
	return context.WithValue(ctx, mutationKey{}, mut)
}

// UnderKey makes Write, SetAttr, SetXattr and RemoveXattr with ctx conditional: the change happens
// only if the key names that file at the moment of the change. Otherwise nothing changes, and the
// error is KindNotFound if the key names nothing or KindConflict if it names another file.
func UnderKey(ctx context.Context, bucket, key string) context.Context {
	mut := mutationOf(ctx)
	mut.UnderKey = &txn.ObjectKey{Bucket: bucket, Key: key}
	return context.WithValue(ctx, mutationKey{}, mut)
}

// Flush is the condition of a mount's flush. See WithFlush.
type Flush = namespace.Flush

// WithFlush makes the change of a file with ctx fail with KindOvertaken unless a condition holds. It has no
// effect while the cluster's upgrade is open.
func WithFlush(ctx context.Context, f Flush) context.Context {
	mut := mutationOf(ctx)
	mut.Flush = &f
	return context.WithValue(ctx, mutationKey{}, mut)
}

// WithMount says that the changes with ctx are those of a mount, whose conditions they therefore never fail.
func WithMount(ctx context.Context, mount uint64) context.Context { return txn.WithMount(ctx, mount) }
