// Package testhook lets package nodetest tune a node and reach its subsystems, without an exported
// name in package replication.
package testhook

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/buckets"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/labels"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/admin"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/growth"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/upgrade"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/cursors"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/orphans"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/reclaim"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/rewrite"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/delegations"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/events"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/locks"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/admission"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/disks"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/replicas"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/secrets"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/check"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/recount"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/files"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/multipart"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/objects"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/rename"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/split"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/wal"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Options replace what a node's public configuration does not reach. Zero fields change nothing.
type Options struct {
	AdaptiveRepair bool                     // the repair rate follows the load, although one is given
	MovePage       int                      // chunks in one page of a move
	CompareRest    time.Duration            // between two full comparisons of chunks, as on a large node
	RecountRows    int                      // IDs that one walk of the recount measures
	ReclaimEvery   time.Duration            // the shortest pause between two searches for dead space
	Versions       [2]uint64                // the oldest and the newest node protocol
	Net            *chunks.Network          // replaces the cluster's
	Opened         func(*txn.Replica)       // receives each replica that was opened
	Applied        func(object.PartitionID) // runs after each batch of entries
}

// Hooks apply to one start of a node. Node and Config are the types of package replication, which
// imports this one.
type Hooks[Node, Config any] struct {
	Options Options
	// Starting runs before the background work starts. The configuration has its defaults.
	Starting func(Node, Config, Parts)
}

type hooksKey struct{}

// With returns the context in which replication.Open uses h.
func With[Node, Config any](ctx context.Context, h Hooks[Node, Config]) context.Context {
	return context.WithValue(ctx, hooksKey{}, h)
}

// From returns the hooks of ctx, which are zero outside tests.
func From[Node, Config any](ctx context.Context) Hooks[Node, Config] {
	h, _ := ctx.Value(hooksKey{}).(Hooks[Node, Config])
	return h
}

// Parts are the unexported members of a replication.Node that tests use.
type Parts struct {
	Dir         *datadir.Dir
	Secrets     *secrets.Keyring
	Meta        *meta.DB // the current one of Stores, at the start
	Stores      *meta.Stores
	WAL         *wal.Log
	DiskSet     *disks.Set
	DiskMonitor *disks.Monitor
	Host        *replicas.Host
	Admission   *admission.Control

	Cluster     *member.Member
	Book        *steward.Book
	Steward     *steward.Steward
	Peers       *peers.Tracker
	Admin       *admin.Service
	Upgrade     *upgrade.Service
	Growth      *growth.Service
	PeerAddress string

	Coord     *txn.Coordinator
	Cursors   *cursors.Store
	Paths     *paths.Resolver
	Dentries  *dentries.Editor
	Versions  *versions.Store
	Pipeline  *pipeline.Pipeline
	Rename    *rename.Service
	Objects   *objects.Service
	Multipart *multipart.Service
	Files     *files.Service
	Splitter  *split.Service

	Chunks   *chunk.Store
	Copies   *copies.Store
	Content  *content.Store
	Repair   *chunks.Manager
	Rewriter *rewrite.Rewriter
	Orphans  *orphans.Auditor
	GC       *reclaim.Collector
	Vacuum   *reclaim.Vacuum

	Delegations *delegations.Service
	Locks       *locks.Manager
	Events      *events.Service

	Buckets *buckets.Service
	Quota   *quota.Enforcer
	Labels  *labels.Service
	Outbox  *webhooks.Dispatcher

	Snapshots *snapshots.Service
	Checker   *check.Service
	Recount   *recount.Service

	Adopting   *wait.Mutex // while it is held, the node adopts no map
	Closing    *atomic.Bool
	AwaitState func(context.Context) error
	Describe   func(context.Context) peers.Info
	MutationOf func(context.Context) txn.Mutation
	UsesLeases func() bool
}
