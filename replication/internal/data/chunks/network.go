package chunks

import (
	"context"
	"net/http"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Network provides the placement of chunks and the connections to their replica nodes.
type Network struct {
	Placement *Placement
	Client    func(node string) *http.Client
	newer     func(ctx context.Context, epoch uint64) error
}

// singleNode returns the network of a one-node cluster, which stores every chunk of every scheme.
// Its placements have slots for future nodes, and epoch 0, so that any placement from the control
// group replaces them.
func singleNode(self string) (*Network, error) {
	p := &Placement{}
	for width := 1; width <= object.MaxWidth; width++ {
		l, err := placement.NewLayout([]placement.Node{{ID: placement.NodeID(self), Weight: 1}}, width, 1, 0)
		if err != nil {
			return nil, err
		}
		p.Adopt(l)
	}
	none := &http.Client{Transport: roundTripper(func(*http.Request) (*http.Response, error) {
		return nil, object.Errorf(object.KindUnavailable, "this node is the only one in its cluster")
	})}
	return &Network{Placement: p, Client: func(string) *http.Client { return none }}, nil
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func (mgr *Manager) openCopies() (err error) {
	net := mgr.Net
	if net == nil {
		if net, err = mgr.clusterNetwork(); err != nil {
			return err
		}
	}
	mgr.Placement = net.Placement
	mgr.Copies, err = copies.New(copies.Options{
		Self: mgr.Cluster.NodeID, Local: mgr.Store, Locate: net.Placement.Locate, Client: net.Client, Newer: net.newer, Live: mgr.IsReferenced,
		Late: min(copies.DefaultLate, mgr.BufferMemory/2), RepairRate: mgr.RepairRate, Logger: mgr.Log,
		Compare: mgr.onLostChunks, CatchUp: mgr.onMissedChunks,
		Arrived: mgr.hasArrived, Members: mgr.members, Known: mgr.Cluster.IsMember, Counts: mgr.Cluster.IsReplicaNode,
		Near: func(node string) bool {
			s := mgr.Cluster.State()
			return s != nil && mgr.Cluster.Distance(s, node) == 0
		},
	})
	return err
}

// members lists the nodes that are not removed.
func (mgr *Manager) members() (nodes []string) {
	if s := mgr.Cluster.State(); s != nil {
		for i := range s.Nodes {
			if n := &s.Nodes[i]; n.Life != control.NodeRemoved {
				nodes = append(nodes, string(n.ID))
			}
		}
	}
	return nodes
}

// clusterNetwork returns the network of this node's cluster. Until the control state supplies
// placements, a founding node stores all chunks and a joining node locates none.
func (mgr *Manager) clusterNetwork() (*Network, error) {
	net := &Network{Placement: &Placement{}}
	if len(mgr.Join) == 0 {
		var err error
		if net, err = singleNode(mgr.Cluster.NodeID); err != nil {
			return nil, err
		}
	}
	net.Client = func(node string) *http.Client { return mgr.Cluster.Net.HTTPClient(node) }
	net.newer = mgr.Cluster.AwaitEpoch
	net.Placement.starting.Store(true)
	return net, nil
}

// findLeader returns the node that leads an owner, which may be this one.
func (mgr *Manager) findLeader(ctx context.Context, owner object.PartitionID) (node string, _ error) {
	if err := mgr.Coord.Access.FindLeader(ctx, owner); err != nil {
		return "", err
	}
	node, ok := mgr.Coord.Access.Leader(owner)
	if !ok {
		return "", txn.ErrNoLeader(owner)
	}
	return node, nil
}

// leaderReplica returns this node's replica of an owner, or KindUnavailable unless that is the leader.
func (mgr *Manager) leaderReplica(owner object.PartitionID) (*txn.Replica, error) {
	p, err := mgr.Coord.Partition(owner)
	if err != nil {
		return nil, err
	}
	replica := p.LeaderReplica()
	if replica == nil {
		return nil, object.Errorf(object.KindUnavailable, "node %s does not lead partition %d", mgr.Cluster.NodeID, owner)
	}
	return replica, nil
}

// IsReferenced reports whether a chunk's owner records any reference to it.
func (mgr *Manager) IsReferenced(ctx context.Context, id object.ChunkID) (live bool, err error) {
	err = mgr.Coord.InView(ctx, id.Owner, func(v *namespace.View) error {
		_, live, err = v.Chunk(id)
		return err
	})
	return live, err
}

// FromRef converts an owner's record of a chunk to the form that package copies uses.
func FromRef(r namespace.ChunkRef) copies.Chunk {
	c := copies.Chunk{ID: r.ID, Length: r.Length, Scheme: copies.SchemeOf(r.Scheme)}
	copy(c.SHA256[:], r.SHA256)
	return c
}
