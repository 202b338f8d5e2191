package transport

import (
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SetFloor ends Raft traffic with peers that do not speak a version of the protocol. A node that was
// rolled back would otherwise catch up before its registration is refused, and apply newer entries
// by its old rules. Calls still pass, so that it learns why it is refused.
//
// A peer with another revision of that version loses its calls too: its registration names no
// revision, and would succeed.
func (n *Node) SetFloor(version uint64) {
	if n.floor.Swap(version) != version {
		n.closeUnfit()
	}
}

// RefuseOlder ends all traffic with peers that lack this node's newest version, or allows it again. They
// get the reason, and treat this node as down. nil allows them.
func (n *Node) RefuseOlder(reason *string) {
	n.refusal.Store(reason)
	n.closeUnfit()
}

func (n *Node) closeUnfit() {
	for _, w := range n.wires() {
		if peer := w.greeting.Load(); peer != nil && n.fitsFloor(peer) != nil {
			_ = w.Close() // its user dials again, and is told why
		}
	}
}

// checkFloor refuses a connection that SetFloor would end.
func (n *Node) checkFloor(w *wire, r role, peer hello) error {
	peer.role = r
	w.greeting.Store(&peer) // first: either SetFloor sees this, or this sees the new floor
	return n.fitsFloor(&peer)
}

func (n *Node) fitsFloor(peer *hello) error {
	floor := n.floor.Load()
	revision := formats.RevisionOf(floor)
	if floor == n.opt.Versions[1] {
		revision = n.opt.revision
	}
	switch reason := n.refusal.Load(); {
	case reason != nil && peer.max < n.opt.Versions[1]:
		return object.Errorf(object.KindVersion, "node %s does not work beside node %s, which runs %s: %s", n.opt.Node, peer.peer.Node, known(peer.release), *reason)
	case peer.max < floor && peer.role != roleCall:
		return object.Errorf(object.KindVersion, "node %s supports protocol versions up to %d, but the cluster uses version %d: upgrade it",
			peer.peer.Node, peer.max, floor)
	case peer.max == floor && n.opt.Versions[1] >= floor && peer.revision != revision:
		return object.Errorf(object.KindVersion, "node %s has revision %d of protocol version %d, and node %s revision %d: "+
			"builds between two releases do not mix, so run the same one on all nodes",
			peer.peer.Node, peer.revision, floor, n.opt.Node, revision)
	}
	return nil
}
