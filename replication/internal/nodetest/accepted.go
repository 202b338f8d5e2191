package nodetest

import (
	"errors"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
)

// UseLateLimits gives an open file a legal hold and its bucket a quota, and stores a write despite both.
func UseLateLimits(t *testing.T, n *Node) {
	ctx := t.Context()
	b, err := n.CreateBucket(ctx, "limited-late", "me")
	Must(t, errors.Join(err, n.SetVersioning(ctx, b.Name, true), n.SetLocks(ctx, b.Name, replication.Retention{})))
	file := NewFile(t, n, b.Root, "file", "held")
	_, err = n.SetQuota(ctx, b.Name, replication.Quota{Bytes: 1})
	Must(t, errors.Join(err, n.Relock(ctx, file.ID, nil, new(true)), n.SnapLocked(ctx, file.ID, b.Root, "file")))
	client := &Grantee{t: t, Token: NewToken(), Root: b.Root, File: file.ID}
	_, err = n.Reserve(replication.WithToken(ctx, client.Next()), b.Root, replication.ReserveOptions{Least: 10, Most: 10, Accepted: true})
	Must(t, errors.Join(err, client.Write(n, 10)))
}
