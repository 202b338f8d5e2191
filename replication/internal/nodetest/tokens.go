package nodetest

import (
	"bytes"
	"context"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
)

// NewToken returns the first idempotency token of a new session.
func NewToken() replication.Token { return replication.Token{Session: types.RandomID(), Seq: 1} }

// Attempts are the contexts of a mutation's first and second attempt.
func Attempts(ctx context.Context) (first, second context.Context) {
	t := replication.Token{Session: types.RandomID(), Seq: 1}
	first = replication.WithToken(ctx, t)
	t.Retry = true
	return first, replication.WithToken(ctx, t)
}

// Resend makes a change as a client does: again with its token after a transient error. A leader
// may hand over at any time while a cluster forms.
func Resend(ctx context.Context, token replication.Token, change func(context.Context) error) error {
	for attempt := 0; ; attempt++ {
		err := change(replication.WithToken(ctx, token))
		if !types.IsTransient(err) || attempt == 9 {
			return err
		}
		token.Retry = true
	}
}

// MustChange makes a change that sets a test up, in a cluster with resend.
func MustChange(t testing.TB, n *Node, change func(context.Context) error) {
	t.Helper()
	if n.Parts.Cluster.Alone() {
		Must(t, change(context.Background()))
	} else {
		Must(t, Resend(context.Background(), NewToken(), change))
	}
}

// PutResent is a Put with resend.
func PutResent(t testing.TB, n *Node, bucket, key string, body []byte) error {
	t.Helper()
	return Resend(t.Context(), NewToken(), func(ctx context.Context) error {
		_, err := n.Put(ctx, bucket, key, bytes.NewReader(body), replication.PutOptions{Size: int64(len(body))})
		return err
	})
}

// ClientSession returns the contexts of one client's changes.
func ClientSession(t *testing.T) func() context.Context {
	token := NewToken()
	return func() context.Context {
		token.Seq++
		return replication.WithToken(t.Context(), token)
	}
}
