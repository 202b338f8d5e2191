package check

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// target is the store being checked: a node, or a test's fake. It is used by one goroutine.
type target interface {
	partitions() []object.PartitionID
	// views opens a view of each partition, at nearly the same time.
	views(ctx context.Context, parts []object.PartitionID) ([]targetView, error)
	// owners returns, in order, the partitions that may own chunk files.
	owners() ([]object.PartitionID, error)
	// files calls fn for each chunk file of an owner, in ID order.
	files(ctx context.Context, owner object.PartitionID, fn func(object.ChunkID) error) error
	// chunkState, onDisk and uploading report the current state of one chunk's record, file and
	// upload.
	chunkState(ctx context.Context, id object.ChunkID) (live, releasing bool, err error)
	onDisk(id object.ChunkID) (bool, error)
	// beginSearch returns a function that fails if onDisk may have left out a disk since.
	beginSearch() (incomplete func() error)
	uploading(context.Context, object.UploadID) (bool, error)
	// replicas reports which nodes should store a chunk now.
	replicas(c copies.Chunk) site
	nodeCount() int
	// list calls fn for up to limit chunk files of a node, in ID order, behind after and up to end. It
	// reads only names.
	list(ctx context.Context, node string, after, end object.ChunkID, limit int, fn func(object.ChunkID)) error
	// probe looks for a chunk on the replica nodes that include selects. It is safe for
	// concurrent use.
	probe(ctx context.Context, c copies.Chunk, include func(node string) bool) ([]copies.Holding, error)
	// isGone reports whether the cluster has given a node up. It is safe for concurrent use.
	isGone(node string) bool
	// isObtainable searches all nodes for enough of a chunk to read it. It is safe for concurrent use.
	isObtainable(ctx context.Context, c copies.Chunk) bool
}

// site is where a chunk belongs.
type site struct {
	here      bool     // this node should store it
	others    []string // so should these
	elsewhere bool     // there are others, or former replica nodes
	// unsettled means that a node may have the shard of another slot, which only its header tells.
	unsettled bool
}

// targetView is the part of namespace.View that a check uses.
type targetView interface {
	Walk(context.Context, namespace.Visitor) error
	Close()
}

type nodeTarget struct{ svc *Service }

func (c nodeTarget) partitions() []object.PartitionID {
	return slices.Collect(c.svc.Coord.PartitionIDs(object.Control))
}

func (c nodeTarget) views(ctx context.Context, parts []object.PartitionID) ([]targetView, error) {
	local := make([]bool, len(parts)) // the local replica has every acknowledged entry
	for i, id := range parts {
		m, err := c.svc.Coord.CurrentMachine(ctx, id)
		if err != nil {
			return nil, err
		}
		local[i] = m != nil
	}
	list := make([]targetView, len(parts))
	for i, id := range parts { // local views open without waiting
		list[i] = c.viewOf(id, local[i])
	}
	return list, nil
}

// viewOf returns a view of a partition. It uses the local replica if that was just found current and
// is not being replaced by a snapshot.
func (c nodeTarget) viewOf(id object.PartitionID, local bool) targetView {
	if r := c.svc.Coord.Partitions()[id].Local(); local && r != nil {
		if v, err := r.Machine.Local(); err == nil {
			return v
		}
	}
	return laterView{c.svc.Coord, id}
}

// laterView opens when it is walked, because another node soon ends a view that is not read.
type laterView struct {
	coord *txn.Coordinator
	id    object.PartitionID
}

func (l laterView) Walk(ctx context.Context, visitor namespace.Visitor) error {
	v, err := l.coord.ScanView(ctx, l.id)
	if err != nil {
		return err
	}
	defer v.Close()
	return v.Walk(ctx, visitor)
}

func (laterView) Close() {}

func (c nodeTarget) owners() ([]object.PartitionID, error) { return c.svc.Store.Partitions() }

func (c nodeTarget) files(ctx context.Context, owner object.PartitionID, fn func(object.ChunkID) error) error {
	return c.svc.Store.Each(ctx, owner, object.ChunkID{}, fn)
}

func (c nodeTarget) chunkState(ctx context.Context, id object.ChunkID) (live, releasing bool, err error) {
	if int(id.Owner) >= len(c.svc.Coord.Partitions()) {
		return false, false, nil
	}
	err = c.svc.Coord.InView(ctx, id.Owner, func(v *namespace.View) (err error) {
		live, releasing, err = v.Knows(id)
		return err
	})
	return live, releasing, err
}

func (c nodeTarget) onDisk(id object.ChunkID) (bool, error) { return c.svc.Store.Has(id) }

func (c nodeTarget) beginSearch() func() error { return c.svc.Store.BeginSearch().Incomplete }

func (c nodeTarget) uploading(ctx context.Context, u object.UploadID) (bool, error) {
	spared, err := c.svc.Orphans.InProgress(ctx, []object.UploadID{u})
	return spared[u], err
}

func (c nodeTarget) replicas(ch copies.Chunk) (at site) {
	placed, err := c.svc.Placement.Locate(ch.ID, ch.Scheme)
	if err != nil {
		return site{here: true} // without a placement, no other node can have it
	}
	filled, rebuilding := 0, false
	for i := range placed.Width() {
		rebuilding = rebuilding || placed.Former(i) != nil
		switch node := placed.Now(i); node {
		case placement.None:
			continue
		case placement.NodeID(c.svc.Cluster.NodeID):
			at.here = true
		default:
			at.others = append(at.others, string(node))
		}
		filled++
	}
	at.elsewhere = rebuilding || len(at.others) > 0
	// A group that has no shard to spare keeps those that are misplaced.
	at.unsettled = ch.Scheme.Coded() && (placed.Joint || rebuilding || filled <= ch.Scheme.Data)
	return at
}

func (c nodeTarget) nodeCount() int {
	if s := c.svc.Cluster.State(); s != nil {
		return max(1, len(s.Nodes))
	}
	return 1
}

func (c nodeTarget) list(ctx context.Context, node string, after, end object.ChunkID, limit int, fn func(object.ChunkID)) error {
	c.svc.Lists.Add(1)
	all := copies.Selection{Of: 1, Groups: []int{0}, After: after, End: end, Max: limit}
	return c.svc.Copies.List(ctx, node, all, func(id object.ChunkID) error {
		fn(id)
		return nil
	})
}

func (c nodeTarget) probe(ctx context.Context, ch copies.Chunk, include func(node string) bool) ([]copies.Holding, error) {
	list, err := c.svc.Copies.Look(ctx, ch, include)
	c.svc.Probes.Add(int64(len(list)))
	return list, err
}

func (c nodeTarget) isObtainable(ctx context.Context, ch copies.Chunk) bool {
	return c.svc.Copies.Obtainable(ctx, ch)
}

func (c nodeTarget) isGone(node string) bool { return !c.svc.Cluster.IsReplicaNode(node) }
