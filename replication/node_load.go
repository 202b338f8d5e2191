package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/load"
)

type (
	// ServedRequest is a client's request that has ended.
	ServedRequest = load.Request
	// LoadHistory is the cluster's client traffic during the last hour.
	LoadHistory = load.History
)

// RecordRequest adds a request to this node's share of LoadHistory, which is kept in memory.
func (n *Node) RecordRequest(r ServedRequest) { n.load.Record(r) }

// LoadHistory sums the recorded requests of all nodes. It reports nodes that do not respond in the
// history, not as an error.
func (n *Node) LoadHistory(ctx context.Context) LoadHistory { return n.load.History(ctx) }
