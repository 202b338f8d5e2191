package replication

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/heal"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// peerStateInterval is how often a node without a working control replica reads the cluster's state.
	peerStateInterval = 500 * time.Millisecond
	peerStateTimeout  = 3 * time.Second
)

func (n *Node) wireHealer() {
	n.cluster.Rejoining.Store(n.dir.Rejoining)
	n.healer = &heal.Healer{
		Background: n.background, Cluster: n.cluster, Coord: n.coord, Dir: n.dir, Host: n.host,
		Log: n.log, Stores: n.meta, MetadataReserve: n.cfg.MetadataReserve, OnCaughtUp: func() { n.resumeReclaiming(true) },
		Reopen: func(ctx context.Context, p object.PartitionID, id control.ReplicaID) error {
			defer n.events.ReplicasChanged()
			return n.steward.Reopen(ctx, p, id)
		},
	}
	n.healer.Load()
}

// metadataStatus describes this node's metadata store.
func (n *Node) metadataStatus() types.MetadataStatus { return n.healer.Status() }

// followPeersState adopts the cluster's state from the other nodes while the local control replica
// is damaged, stopped or being rebuilt, until the node closes.
func (n *Node) followPeersState() {
	n.background.Every(peerStateInterval, func() {
		if n.cluster.Alone() || !n.healer.Active() && !n.hasLostControlReplica() {
			n.followsPeers.Store(false)
			return
		}
		ctx, cancel := context.WithTimeout(n.background.Context(), peerStateTimeout)
		defer cancel()
		s, err := n.coord.Control(ctx)
		n.followsPeers.Store(err == nil)
		if err != nil {
			return
		}
		n.adopting.Lock()
		old := n.cluster.State()
		n.adopt(s)
		n.adopting.Unlock()
		if old == nil || old.Epoch < s.Epoch {
			n.steward.Wake()
		}
		_, _ = n.users.UsersNow(ctx) // so that a removed key ends as soon as elsewhere
	})
}

// hasLostControlReplica reports whether the local control replica no longer brings newer states than
// the adopted one.
func (n *Node) hasLostControlReplica() bool {
	s, local := n.cluster.State(), n.coord.Partitions()[object.Control].Local()
	return s != nil && (local == nil || local.Group.Failure() != nil || isSuperseded(s, local.ID))
}

// isSuperseded reports whether a map has given a control replica up, and not just never heard of it.
func isSuperseded(s *control.State, id control.ReplicaID) bool {
	isMember := func(r control.Replica) bool { return r.ID == id && !r.Lost && r.State != control.Removed }
	node := s.Node(id.Node)
	return node != nil && node.Life != control.NodeRemoved && id.Generation < node.Next &&
		!slices.ContainsFunc(s.Partitions[object.Control].Replicas, isMember)
}

// adoptIfSuperseded adopts a current state if the local control replica will never have it, as when a
// metadata disk comes back after its node has rejoined without it. The reconciler then replaces the
// replicas.
func (n *Node) adoptIfSuperseded(s *control.State) {
	if local := n.coord.Partitions()[object.Control].Local(); local != nil && isSuperseded(s, local.ID) {
		n.adopting.Lock()
		defer n.adopting.Unlock()
		n.adopt(s)
	}
}

// guardLog stops the log of a lone node whose metadata can no longer become durable. With peers the
// log goes on, since its votes count until they have rebuilt the metadata.
func (n *Node) guardLog() error {
	err := n.meta.Current().CheckManifest()
	if errors.Is(err, meta.ErrDamaged) && !n.cluster.Alone() {
		return nil
	}
	return err
}
