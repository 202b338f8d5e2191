package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/clients"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

type (
	// ClientListing has the sessions that hold delegations or a client lease.
	ClientListing = clients.Listing
	// ClientEviction reports what an evicted session had.
	ClientEviction = clients.Eviction
)

// Clients lists the cluster's clients. It reports nodes and partitions that do not respond in the
// listing, not as an error.
func (n *Node) Clients(ctx context.Context) (ClientListing, error) {
	return n.clients.List(ctx)
}

// EvictClient ends a session's delegations and its client lease, and so its locks.
func (n *Node) EvictClient(ctx context.Context, session object.ClientID) (ClientEviction, error) {
	return n.clients.Evict(ctx, session)
}
