// Package disklayout divides the disks of one machine among the nodes that run on it.
//
// A node stores one copy of its data, however many disks it has. So a machine survives a dead disk
// only if it runs several nodes, each with disks of its own.
package disklayout

import (
	"cmp"
	"math"
	"slices"
)

// Disk is a mounted filesystem on a device of its own.
type Disk struct {
	Path string
	Size int64 // in bytes
}

// Node is one process, and the disks that only it uses.
type Node struct {
	// Metadata is the Path of the disk that also has the node's metadata: the largest of Disks.
	Metadata string
	// Disks are the Paths of its disks, in the order in which they were given.
	Disks []string
	// Weight is its part of the machine's space, in percent. The machine as a whole thus weighs as
	// much as one that joins later with one node of the default weight.
	Weight int
	// Size is the sum of its disks' sizes.
	Size int64
}

// Layout is one way to run a machine.
type Layout struct {
	Nodes []Node
	// Scheme is the storage scheme for new buckets, or "" for the default, which is copies.
	Scheme string
	// RF is the number of replicas of the metadata, for the setting rf of a new cluster.
	RF int
}

const (
	copyNodes = 3

	shardNodes  = 6
	dataShards  = 4
	shardScheme = "rs:4+2"

	defaultRF = 3
	// shardRF lets the metadata survive two failures, as the shards do.
	shardRF = 5

	machineWeight = 100
)

// Choices returns the layouts that some disks allow, by rising number of nodes: one node, from
// three disks on also three nodes with three copies, and from six on also six nodes with rs:4+2.
// Without a disk there is none.
func Choices(disks []Disk) []Layout {
	var layouts []Layout
	if len(disks) >= 1 {
		layouts = append(layouts, Layout{Nodes: deal(disks, 1), RF: defaultRF})
	}
	if len(disks) >= copyNodes {
		layouts = append(layouts, Layout{Nodes: deal(disks, copyNodes), RF: defaultRF})
	}
	if len(disks) >= shardNodes {
		layouts = append(layouts, Layout{Nodes: deal(disks, shardNodes), Scheme: shardScheme, RF: shardRF})
	}
	return layouts
}

// dealing assigns disks to nodes.
type dealing struct {
	disks  []Disk
	nodeOf []int   // by disk
	sizes  []int64 // by node
	counts []int   // of disks, by node
}

// deal divides at least n disks among n nodes, so that their sizes are even. The best division is
// NP-hard to find. This gives the largest remaining disk to the smallest node (Graham's LPT rule),
// and then trades disks between nodes while that brings two of them closer.
func deal(disks []Disk, n int) []Node {
	d := dealing{disks: disks, nodeOf: make([]int, len(disks)), sizes: make([]int64, n), counts: make([]int, n)}
	bySize := make([]int, len(disks))
	for i := range bySize {
		bySize[i] = i
	}
	slices.SortStableFunc(bySize, func(a, b int) int { return cmp.Compare(disks[b].Size, disks[a].Size) })
	for _, disk := range bySize {
		d.give(disk, d.smallestNode())
	}
	for d.trade() {
	}
	return d.nodes()
}

// smallestNode prefers the node with fewer disks, so that each gets one even if sizes are zero.
func (d *dealing) smallestNode() (smallest int) {
	for n := range d.sizes {
		if cmp.Or(cmp.Compare(d.sizes[n], d.sizes[smallest]), cmp.Compare(d.counts[n], d.counts[smallest])) < 0 {
			smallest = n
		}
	}
	return smallest
}

func (d *dealing) give(disk, node int) {
	d.nodeOf[disk] = node
	d.sizes[node] += d.disks[disk].Size
	d.counts[node]++
}

func (d *dealing) move(disk, to int) {
	from := d.nodeOf[disk]
	d.sizes[from] -= d.disks[disk].Size
	d.counts[from]--
	d.give(disk, to)
}

// trade moves one disk or swaps two, if that brings the sizes of two nodes closer, and reports
// whether it did. Each trade lowers the sum of the squared sizes, so trading ends. A node never
// gives its last disk away, because that cannot narrow a gap.
func (d *dealing) trade() bool {
	narrows := func(from, to int, bytes int64) bool { return 0 < bytes && bytes < d.sizes[from]-d.sizes[to] }
	for a, disk := range d.disks {
		from := d.nodeOf[a]
		for b, other := range d.disks {
			switch to := d.nodeOf[b]; {
			case narrows(from, to, disk.Size):
				d.move(a, to)
				return true
			case narrows(from, to, disk.Size-other.Size):
				d.move(a, to)
				d.move(b, from)
				return true
			}
		}
	}
	return false
}

// nodes returns the nodes in the order of their first disks.
func (d *dealing) nodes() []Node {
	var total int64
	var order []int
	for i, disk := range d.disks {
		total += disk.Size
		if !slices.Contains(order, d.nodeOf[i]) {
			order = append(order, d.nodeOf[i])
		}
	}
	nodes := make([]Node, len(order))
	for at, n := range order {
		share := 1 / float64(len(order))
		if total > 0 {
			share = float64(d.sizes[n]) / float64(total)
		}
		node := Node{Size: d.sizes[n], Weight: max(1, int(math.Round(share*machineWeight)))}
		largest := int64(math.MinInt64)
		for i, disk := range d.disks {
			if d.nodeOf[i] != n {
				continue
			}
			node.Disks = append(node.Disks, disk.Path)
			if disk.Size > largest {
				node.Metadata, largest = disk.Path, disk.Size
			}
		}
		nodes[at] = node
	}
	return nodes
}
