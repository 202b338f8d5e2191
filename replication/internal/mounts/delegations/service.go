// Package delegations lets mounts cache directories: it grants delegations at the leader of a
// partition, and recalls them before a conflicting entry is proposed. See DESIGN.md.
package delegations

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/sync/semaphore"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/labels"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/files"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/rename"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const (
	sweepEvery = 5 * time.Second
	// callTimeout bounds a call to another node, beyond the time that it is asked to wait.
	callTimeout = time.Second
	// maxRelayedWaits bounds the renewals that wait at other nodes. Each takes one of the 512 calls that
	// the transport allows to a peer, which reads and proposals need too.
	maxRelayedWaits = 128
)

// Deps is everything that a Service uses.
type Deps struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Paths      *paths.Resolver
	Labels     *labels.Service
	Files      *files.Service
	Pipeline   *pipeline.Pipeline
	Rename     *rename.Service

	FS           vfs.FS
	MetadataPath string
}

// Service grants and recalls a node's delegations, and forwards requests for those of other nodes.
// It is safe for concurrent use.
type Service struct {
	Deps
	table   *table
	restart *restartGuard
	relayed *semaphore.Weighted // the renewals that wait at other nodes
	// announced is the highest epoch of a change of bucket settings that has reached a gate.
	announced atomic.Uint64
}

// New returns a service that has granted nothing. The caller must have locked the node's directory.
func New(d Deps) *Service {
	svc := &Service{Deps: d, restart: newRestartGuard(d.FS, d.MetadataPath), relayed: semaphore.NewWeighted(maxRelayedWaits)}
	svc.table = newTable(svc.lend, d.Coord.Log)
	return svc
}

// lend returns a partition's term, and for how long a lease may last, which is 0 if there can be none.
func (svc *Service) lend(id object.PartitionID) (uint64, time.Duration) {
	if r := svc.Coord.Partitions()[id].Local(); r != nil && !svc.lacksSettings() {
		return r.Group.LendLease()
	}
	return 0, 0
}

// HandleCalls registers the handlers for calls from other nodes.
func (svc *Service) HandleCalls() {
	svc.Cluster.Net.HandleCall(member.MethodDelegate, serve(func(ctx context.Context, req *Request) (*Page, error) {
		if _, err := svc.Coord.Partition(req.partition()); err != nil {
			return nil, err
		}
		return svc.grantHere(txn.WithHolder(ctx, req.Holder), req)
	}))
	svc.Cluster.Net.HandleCall(member.MethodDelegations, serve(func(ctx context.Context, req *Renewal) (*Renewed, error) {
		return svc.renewHere(ctx, req)
	}))
}

// Delegate returns a page of a directory, with a grant if its leader delegates it.
func (svc *Service) Delegate(ctx context.Context, req Request) (*Page, error) {
	id := req.partition()
	req.Ahead = req.Ahead && req.TakesLinks
	if _, err := svc.Coord.Partition(id); err != nil {
		return nil, err
	}
	ctx = txn.WithHolder(ctx, req.Holder)
	if leader, ok := svc.Coord.Access.Leader(id); ok && leader != svc.Cluster.NodeID {
		if page, err := call[Page](ctx, svc, leader, member.MethodDelegate, &req, 0); err == nil && page.Dir != nil {
			return page, nil
		}
	}
	return svc.grantHere(ctx, &req) // any node can read the page
}

// Renew polls the node that granted a holder's delegations. If that fails, they have ended.
func (svc *Service) Renew(ctx context.Context, node string, req Renewal) (*Renewed, error) {
	if node == svc.Cluster.NodeID {
		return svc.renewHere(ctx, &req)
	}
	if s := svc.Cluster.State(); s != nil && s.Node(control.NodeID(node)) != nil {
		if resp, err := svc.relay(ctx, node, req); err == nil {
			return resp, nil
		}
	}
	return &Renewed{Ended: true}, ctx.Err()
}

// relay passes a renewal on. Beyond maxRelayedWaits it waits here, after the response, so that a
// recall reaches the holder with its next renewal.
func (svc *Service) relay(ctx context.Context, node string, req Renewal) (*Renewed, error) {
	var pause time.Duration
	if req.Wait = min(req.Wait, MaxWait); req.Wait > 0 && svc.relayed.TryAcquire(1) {
		defer svc.relayed.Release(1)
	} else {
		pause, req.Wait = req.Wait, 0
	}
	resp, err := call[Renewed](ctx, svc, node, member.MethodDelegations, &req, req.Wait)
	if err == nil && pause > 0 && !resp.Ended && len(resp.Recalls) == 0 {
		err = wait.Sleep(ctx, pause)
	}
	return resp, err
}

func (svc *Service) renewHere(ctx context.Context, req *Renewal) (*Renewed, error) {
	return svc.table.renew(ctx, req, svc.Cluster.State)
}

// RunSweeper forgets idle holders until the node closes.
func (svc *Service) RunSweeper() {
	if svc.restart.await(svc.Background.Context()) == nil {
		svc.Background.LogFailure("removing the marker of delegations", svc.restart.clear())
	}
	svc.Background.Every(sweepEvery, svc.table.sweep)
}

// decoder accepts any bytes as text, as names and link targets are. Its options are valid.
var decoder, _ = cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode()

func call[Resp, Req any](ctx context.Context, svc *Service, node string, method uint16, req *Req, wait time.Duration) (*Resp, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+callTimeout)
	defer cancel()
	b, err := cbor.Marshal(req)
	if err == nil {
		b, err = svc.Cluster.Net.Call(ctx, node, method, b)
	}
	if err != nil {
		return nil, err
	}
	resp := new(Resp)
	return resp, decoder.Unmarshal(b, resp)
}

func serve[Req, Resp any](handle func(context.Context, *Req) (*Resp, error)) func(context.Context, transport.Peer, []byte) ([]byte, error) {
	return func(ctx context.Context, _ transport.Peer, b []byte) ([]byte, error) {
		req := new(Req)
		if err := decoder.Unmarshal(b, req); err != nil {
			return nil, object.Errorf(object.KindInvalid, "cannot decode a request about delegations: %w", err)
		}
		resp, err := handle(ctx, req)
		if err != nil {
			return nil, err
		}
		return cbor.Marshal(resp)
	}
}
