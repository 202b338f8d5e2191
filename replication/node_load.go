package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/load"
)

type (
	// ServedRequest is a client's request that has ended.
	ServedRequest = load.Request
	// LoadHistory is the cluster's client traffic during the last hour.
	LoadHistory = load.History
)

// RecordRequest adds a request to this node's share of LoadHistory, which is kept in memory.
func (n *Node) RecordRequest(r ServedRequest) { n.load.Record(r) }

// BeginRequest counts a client's request as in flight until EndRequest. Repairs and moves slow down
// for requests in flight, and for those that were recorded.
func (n *Node) BeginRequest() { n.load.Begin() }

// EndRequest undoes BeginRequest.
func (n *Node) EndRequest() { n.load.End() }

// ShareScheduler lets the scheduler of this node's server and those of the other nodes know each
// other's users.
func (n *Node) ShareScheduler(s *fair.Scheduler) { n.faults.Turns.Store(s) }

// LoadHistory sums the recorded requests of all nodes. It reports nodes that do not respond in the
// history, not as an error.
func (n *Node) LoadHistory(ctx context.Context) LoadHistory { return n.load.History(ctx) }
