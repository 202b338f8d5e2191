package replication

import (
	"cmp"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// followState adopts each new control state, until the node closes.
func (n *Node) followState() {
	for {
		select {
		case <-n.background.Context().Done():
			return
		case <-n.cluster.Changed:
			n.adoptState()
			n.users.Refresh()
			n.steward.Wake()
		}
	}
}

// adoptState hands the state of the local control replica to every subsystem that depends on it.
func (n *Node) adoptState() {
	n.adopting.Lock()
	defer n.adopting.Unlock()
	s, err := n.coord.ControlState(n.background.Context(), false)
	if err != nil {
		if !object.IsKind(err, object.KindNotFound) && !object.IsKind(err, object.KindUnavailable) {
			n.background.LogFailure("reading the cluster map", err)
		}
		return
	}
	n.adopt(s)
}

// adopt hands a state to the subsystems, unless they have a newer one. The caller holds n.adopting.
func (n *Node) adopt(s *control.State) {
	if old := n.cluster.State(); old != nil && old.Epoch > s.Epoch {
		return // the local replica is being rebuilt
	}
	table := make(map[object.PartitionID][]access.Place, len(s.Partitions))
	for i := range s.Partitions {
		id := object.PartitionID(i)
		table[id] = nil // the partition exists even if no replica is usable
		for _, r := range s.Replicas(id) {
			if r.State != control.Joining && r.State != control.Removed {
				table[id] = append(table[id], access.Place{Node: string(r.ID.Node), Replica: r.ID.String(), Lost: r.Lost})
			}
		}
		n.cluster.NearFirst(s, table[id])
	}
	n.background.LogFailure("raising the directory format", n.dir.AdoptFormat(s))
	n.background.LogFailure("recording the number of partitions", n.dir.AdoptPartitions(s))
	if err := n.dir.AdoptPeers(s); err != nil {
		n.log.Warn("this node would create a second cluster if it lost its directories: give it --join from now on", "error", err)
	}
	if n.dir.Allows(formats.Baseline) { // until then, chunks that replace a dead node's are files of format 1
		n.chunks.EnablePacks()
		n.chunks.EnablePages()
		n.chunks.EnableShardPacks()
		n.enableChunkCache()
	}
	n.cluster.Net.SetFloor(s.Floor.Version)
	n.cluster.SetAlone(len(s.Nodes) == 1)
	n.coord.Access.Update(s.Epoch, table)
	n.coord.AdoptPartitions(s.Header.Partitions, s.AnnouncedPartitions(), s.OpenPartitions())
	wakeRepairs := n.repair.AdoptPlacement(n.cluster.State(), s) // from here on, the node reports the epoch as adopted
	n.repair.SetRates(s)
	n.content.RewritePacer.SetRate(cmp.Or(s.Settings.RewriteRate, content.DefaultRewriteRate))
	n.cluster.Adopt(s)
	wakeRepairs()
	if n.looping > 0 {
		n.startPartitionTasks()
	}
	if len(s.Webhooks) > 0 { // a webhook may have been set or removed while events wait
		for _, p := range n.coord.Partitions() {
			p.NoticeAdded.Notify()
		}
	}
	n.events.ReplicasChanged()
}
