package arena

import (
	"os"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
)

// block is a buddy allocator. Its nodes form a binary tree, in which node 1 is the whole block, and the
// halves of node n are 2n and 2n+1.
type block struct {
	journal.Block
	// lacks says, for each node, by how many orders its largest free part falls short of it. So it is 0 for
	// a free node, and for all nodes within a buffer. It exceeds the node's order if nothing is free.
	lacks [2 << topOrder]uint8

	used         int
	busyFor      int  // so many calls of Trim
	hasFreePages bool // that may take memory
}

// fits reports whether a node of one order has a free part of another.
func (b *block) fits(node, order, wanted int) bool { return order-int(b.lacks[node]) >= wanted }

// allocate takes the first free part of an order, and returns its offset.
func (b *block) allocate(wanted int) (off int, ok bool) {
	if !b.fits(1, topOrder, wanted) {
		return 0, false
	}
	node := 1
	for order := topOrder - 1; order >= wanted; order-- {
		if node *= 2; !b.fits(node, order, wanted) {
			node++
		}
	}
	b.busyFor = idleTrims
	b.set(node, wanted, true)
	return offsetOf(node, wanted), true
}

// allocateAt takes the part at an offset, unless some of that is in use.
func (b *block) allocateAt(off, order int) bool {
	node := nodeAt(off, order)
	for above := node; above > 1; above /= 2 {
		if parent := above / 2; b.lacks[parent] != 0 && b.lacks[above] == 0 && b.lacks[above^1] == 0 {
			return false // the parent is a buffer
		}
	}
	if b.lacks[node] != 0 {
		return false
	}
	b.set(node, order, true)
	return true
}

func (b *block) free(off, order int) {
	b.hasFreePages = true
	b.set(nodeAt(off, order), order, false)
}

func nodeAt(off, order int) int    { return 1<<(topOrder-order) + off/(minBytes<<order) }
func offsetOf(node, order int) int { return (node - 1<<(topOrder-order)) * (minBytes << order) }

// set makes a node a buffer, or free, and updates those above it.
func (b *block) set(node, order int, used bool) {
	if used {
		b.lacks[node], b.used = uint8(order+1), b.used+minBytes<<order
	} else {
		b.lacks[node], b.used = 0, b.used-minBytes<<order
	}
	for ; node > 1; node /= 2 {
		if own, buddy := b.lacks[node], b.lacks[node^1]; own == 0 && buddy == 0 {
			b.lacks[node/2] = 0
		} else {
			b.lacks[node/2] = min(own, buddy) + 1
		}
	}
}

// discard returns the free pages within a node to the system.
func (b *block) discard(node, order int) {
	switch size := minBytes << order; {
	case size < os.Getpagesize() || !b.fits(node, order, orderOf(os.Getpagesize())):
	case b.lacks[node] == 0:
		shm.Discard(b.Data[offsetOf(node, order):][:size])
	default:
		b.discard(2*node, order-1)
		b.discard(2*node+1, order-1)
	}
}
