package chunks

import (
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Placement maps chunks to nodes by the newest cluster map that this node has adopted, with one
// placement.Layout per width. It is safe for concurrent use and never blocks.
type Placement struct {
	// starting disables Locate while the placements may be older than those that this node adopted
	// before it restarted.
	starting atomic.Bool
	ByWidth  [object.MaxWidth + 1]atomic.Pointer[placement.Layout]
}

// Adopt replaces the placement of l's width, if l is newer.
func (p *Placement) Adopt(l *placement.Layout) {
	for at := &p.ByWidth[l.Width]; ; {
		old := at.Load()
		if old != nil && old.Epoch >= l.Epoch || at.CompareAndSwap(old, l) {
			return
		}
	}
}

// epoch returns the epoch of the latest change. Nodes with equal epochs agree on all placements.
func (p *Placement) epoch() (epoch uint64) {
	for i := range p.ByWidth {
		if l := p.ByWidth[i].Load(); l != nil {
			epoch = max(epoch, l.Epoch)
		}
	}
	return epoch
}

// Locate returns a chunk's replica nodes, or KindUnavailable if they are not known yet.
func (p *Placement) Locate(id object.ChunkID, s copies.Scheme) (placement.Site, error) {
	if p.starting.Load() {
		return placement.Site{}, object.Errorf(object.KindUnavailable,
			"this node is starting and has not received the newest cluster map yet: try again")
	}
	l := p.ByWidth[s.Width()].Load()
	if l == nil {
		return placement.Site{}, object.Errorf(object.KindUnavailable,
			"this node's cluster map has no placement for scheme %v: try again", s)
	}
	return l.Locate(id), nil
}

// storesNow reports whether a node is a current replica node of a chunk, if its placement is known.
func (p *Placement) storesNow(node placement.NodeID, c namespace.ChunkRef) (stores, known bool) {
	site, err := p.Locate(c.ID, copies.SchemeOf(c.Scheme))
	if err != nil {
		return false, false
	}
	i := site.Shard(node)
	return i >= 0 && site.Now(i) == node, true
}

// inEveryWidth reports whether a node has a slot for the chunk in every placement, in which case
// the chunk's scheme does not matter.
func (p *Placement) inEveryWidth(id object.ChunkID, node placement.NodeID) bool {
	for i := range p.ByWidth {
		if l := p.ByWidth[i].Load(); l != nil && !HasSlot(l.Groups[l.Group(id)], node) {
			return false
		}
	}
	return true
}
