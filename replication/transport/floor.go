package transport

import "github.com/skshohagmiah/bucketdb/storage/object"

// SetFloor ends Raft traffic with peers that do not speak a version of the protocol. A node that was
// rolled back would otherwise catch up before its registration is refused, and apply newer entries
// by its old rules. Calls still pass, so that it learns why it is refused.
func (n *Node) SetFloor(version uint64) {
	if n.floor.Swap(version) == version {
		return
	}
	for _, w := range n.wires() {
		if v := w.raftVersion.Load(); v != 0 && v < version {
			_ = w.Close() // its user dials again, and is told why
		}
	}
}

// checkFloor refuses a Raft connection with a peer below the floor.
func (n *Node) checkFloor(w *wire, r role, peer hello) error {
	if r == roleCall {
		return nil
	}
	w.raftVersion.Store(peer.max) // first: either SetFloor sees this, or this sees the new floor
	if floor := n.floor.Load(); peer.max < floor {
		return object.Errorf(object.KindVersion, "node %s supports protocol versions up to %d, but the cluster uses version %d: upgrade it", peer.peer.Node, peer.max, floor)
	}
	return nil
}
