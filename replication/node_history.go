package replication

import (
	"context"
	"io"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
)

// The types of a bucket's history are documented in package types.
type (
	HistoryEntry   = types.HistoryEntry
	HistoryOptions = types.HistoryOptions
	HistoryPage    = types.HistoryPage
	NewVersion     = types.NewVersion
)

// History returns a page of all that a copy of a bucket needs besides its settings: its directories, versions
// and delete markers, with their locks. It reads the snapshot in or, if that is nil, each key as it is when
// its turn comes. With since, an earlier snapshot, it leaves out the keys that have not changed.
func (n *Node) History(ctx context.Context, bucket string, in, since *SnapshotTree, o HistoryOptions) (HistoryPage, error) {
	read := func(in *SnapshotTree) (HistoryPage, error) { return n.snapshots.History(ctx, bucket, in, since, o) }
	if in != nil || since != nil {
		return repeatIfViewLost(func() (HistoryPage, error) { return read(in) })
	}
	return readByKey(ctx, n, bucket, read, func() (HistoryPage, error) { return read(nil) })
}

// PutVersion adds an entry of another bucket's history, with its ID, its times and its lock. body has the
// content of a regular file. It fails with KindExists if the key has a version with that ID, and with
// KindPrecondition if a latest version does not follow the current file.
func (n *Node) PutVersion(ctx context.Context, bucket string, v NewVersion, body io.Reader) (HistoryEntry, error) {
	return n.history.Put(ctx, mutationOf(ctx), bucket, v, body)
}
