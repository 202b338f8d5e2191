package api

import (
	"bytes"
	"context"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Kept is the idempotency token of one mutation, which outlives its call. If a call ends without a
// response, the mutation may have been applied, or a delayed request may still apply it. Repeating
// it with a new token could apply it twice. Settle determines the outcome, and makes it final. The
// cluster stores the mutation's result until Done.
type Kept struct {
	c       *Client
	s       *session // that it is of
	seq     uint64
	sent    atomic.Bool // an attempt has begun
	unheard atomic.Bool // and one had no answer, or one that leaves open what came of it
	over    atomic.Bool
}

type keptKey struct{}

// Keep returns a context for one mutation, and the token that the mutation will carry. Use the
// context for one call only, because a second would get the result of the first. The caller must
// call Done.
func (c *Client) Keep(ctx context.Context) (context.Context, *Kept) {
	s := c.session.Load()
	k := &Kept{c: c, s: s, seq: s.begin()}
	return context.WithValue(ctx, keptKey{}, k), k
}

// ResumeToken is Keep for the token of an earlier client, which may have sent its mutation. Repeat that
// mutation or call Settle, and then Done. Call it after ResumeSession and before any request, since
// both the first mutation and FenceSession would let the cluster forget the result.
func (c *Client) ResumeToken(ctx context.Context, id object.ClientID, seq uint64) (context.Context, *Kept) {
	k := &Kept{c: c, s: c.session.Load(), seq: seq}
	if k.s.uid != id {
		k.s = newSession(id)
	}
	k.s.hold(seq)
	k.sent.Store(true)
	k.unheard.Store(true)
	return context.WithValue(ctx, keptKey{}, k), k
}

// Session returns the session that the token is of.
func (k *Kept) Session() object.ClientID { return k.s.uid }

// kept is the token that a call of this client is to carry, or nil.
func (c *Client) kept(ctx context.Context) *Kept {
	if k, _ := ctx.Value(keptKey{}).(*Kept); k != nil && k.c == c {
		return k
	}
	return nil
}

// Unheard reports whether the outcome is indeterminate: the call failed, but the mutation may have
// been applied, or may still be.
func (k *Kept) Unheard() bool { return k.unheard.Load() }

// Done lets the cluster forget the mutation's result. Further calls have no effect.
func (k *Kept) Done() {
	if k.over.CompareAndSwap(false, true) {
		k.s.end(k.seq)
	}
}

// Settle determines the outcome of a SetAttr, Write, Append, Punch, CopyRange or Publish on the
// file ino. If happened is true, the mutation was applied once, and n and at are what its call
// would have returned. Otherwise it was not applied, and any delayed request will be refused. After
// an error the outcome is still indeterminate, so call Settle again. It sends no content, and so
// works on a full disk.
func (k *Kept) Settle(ctx context.Context, ino object.InodeID) (n *object.Inode, at int64, happened bool, err error) {
	k.sent.Store(true)
	ctx = context.WithValue(ctx, keptKey{}, k)
	// A write under the same token whose conditions contradict each other: it is
	// answered with what the first attempt came to, or it fails, and that is then
	// the kept result.
	never := []string{"settle"}
	n, at, err = k.c.Write(ctx, ino, 0, bytes.NewReader(nil), WriteOptions{Cond: Conditions{IfMatch: never, IfNoneMatch: never}})
	switch object.KindOf(err) {
	case object.KindPrecondition, object.KindStale, object.KindSessionEnded, object.KindOvertaken:
		return nil, 0, false, nil
	}
	return n, at, err == nil, err
}

// note takes in how an attempt ended.
func (k *Kept) note(err error) {
	switch object.KindOf(err) {
	case object.KindUnavailable, object.KindTimeout, object.KindInternal, object.KindCanceled:
		if err != nil {
			k.unheard.Store(true)
		}
	case object.KindSessionEnded:
		k.s.ended.Store(true)
	}
}
