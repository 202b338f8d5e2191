package replicas

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file opens the replicas whose state is in a damaged store. Package heal decides what becomes
// of them.

// Damaged is an open replica whose state is in a damaged store.
type Damaged struct {
	ID    control.ReplicaID
	Group *group.Group
	// Witness means that it runs without that state, and is hidden from the rest of the node.
	Witness bool
}

// Damaged lists the open replicas in damaged stores.
func (h *Host) Damaged() []Damaged {
	h.damagedMu.Lock()
	list := slices.Collect(maps.Values(h.witnesses))
	h.damagedMu.Unlock()
	for _, p := range h.Coord.Partitions() {
		if r := p.Local(); r != nil && r.Machine.Damage() != nil {
			list = append(list, Damaged{ID: r.ID, Group: r.Group})
		}
	}
	return list
}

// SetLastResort chooses whether a damaged replica is next opened with its state, or as a witness.
func (h *Host) SetLastResort(id object.PartitionID, with bool) {
	h.damagedMu.Lock()
	defer h.damagedMu.Unlock()
	h.lastResort[id] = with
}

// IsLastResort returns the choice of SetLastResort.
func (h *Host) IsLastResort(id object.PartitionID) bool {
	h.damagedMu.Lock()
	defer h.damagedMu.Unlock()
	return h.lastResort[id]
}

// openDamaged opens a replica of a partition that is in a damaged store.
func (h *Host) openDamaged(ctx context.Context, p *txn.Partition, name control.ReplicaID, how steward.Start) (steward.Group, error) {
	if how != steward.Resume && !slices.Contains(h.WAL.Groups(), p.ID) { // a new replica
		if err := h.leaveDamagedStore(p.ID); err != nil {
			return nil, err
		}
		return h.openWithState(ctx, p, name, how)
	}
	if h.IsLastResort(p.ID) {
		if g, err := h.openWithState(ctx, p, name, how); err == nil {
			return g, nil
		} // its log still counts
	}
	g, err := h.openWitness(ctx, p, name, how)
	if !errors.Is(err, group.ErrSoleVoter) {
		return g, err
	}
	if err := h.Meta.Partition(p.ID).Unreadable(); err != nil {
		return nil, object.Errorf(object.KindUnavailable, "partition %d has no other replica: %w", p.ID, err)
	}
	return h.openWithState(ctx, p, name, how)
}

func (h *Host) openWitness(ctx context.Context, p *txn.Partition, name control.ReplicaID, how steward.Start) (steward.Group, error) {
	if err := h.beginOpening(ctx, p); err != nil {
		return nil, err
	}
	g, err := h.startGroup(ctx, p, name, how, nil)
	if err != nil {
		return nil, err
	}
	<-h.semaphore(p.ID)
	h.damagedMu.Lock()
	defer h.damagedMu.Unlock()
	h.witnesses[p.ID] = Damaged{ID: name, Group: g, Witness: true}
	return g, nil
}

// closeWitness closes a replica if it is open as a witness.
func (h *Host) closeWitness(id object.PartitionID, name control.ReplicaID) error {
	h.damagedMu.Lock()
	w := h.witnesses[id]
	if w.ID != name {
		h.damagedMu.Unlock()
		return nil
	}
	delete(h.witnesses, id)
	h.damagedMu.Unlock()
	return w.Group.Close()
}

// leaveDamagedStore assigns a partition that has no replica here to an intact store. The damaged one
// keeps its keys.
func (h *Host) leaveDamagedStore(id object.PartitionID) error {
	if h.Meta.Partition(id).Damage() == nil {
		return nil
	}
	h.SetLastResort(id, false)
	err := h.ReplaceStore()
	if err == nil {
		err = h.Meta.Assign(id)
	}
	if err != nil { // not KindCorrupt, which would mark the new replica lost
		return object.Errorf(object.KindUnavailable, "partition %d has no intact store on this node: %w", id, err)
	}
	return nil
}
