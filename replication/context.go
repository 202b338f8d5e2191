package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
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
