package chunks

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A node without a replica of an owner does not read the owner's whole list: it asks the
// leader for a hash of each range of what it has to hold, and reads the ranges that differ.

const (
	// Ranges is how many there are: by the first byte of a chunk's upload id, as its file's directory.
	Ranges      = 256
	rangesBytes = 8 + 16*Ranges
	// walkBatch is how many records are read between two looks at the context.
	walkBatch = 4096
)

// rangeSum is a set of chunks in short. The sum of the ids' hashes does not depend on
// their order; that two sets that differ by accident have the same is a matter of 2^-64.
type rangeSum struct{ count, sum uint64 }

// rangeSums are those of one owner's chunks for one node, under the layouts that changed
// last at an epoch.
type rangeSums struct {
	epoch uint64
	of    [Ranges]rangeSum
}

func (s *rangeSums) add(id object.ChunkID) {
	r := &s.of[id.Upload[0]]
	r.count++
	r.sum += placement.Hash(id)
}

func (s *rangeSums) encode() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, rangesBytes), s.epoch)
	for _, r := range s.of {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, r.count), r.sum)
	}
	return b
}

// decodeRanges reads what encode wrote; KindInvalid for anything else.
func decodeRanges(b []byte) (*rangeSums, error) {
	if len(b) != rangesBytes {
		return nil, object.Errorf(object.KindInvalid, "an answer of %d bytes about ranges of chunks, not %d", len(b), rangesBytes)
	}
	s := &rangeSums{epoch: binary.BigEndian.Uint64(b)}
	for i := range s.of {
		s.of[i] = rangeSum{binary.BigEndian.Uint64(b[8+16*i:]), binary.BigEndian.Uint64(b[16+16*i:])}
	}
	return s, nil
}

// serveRanges sums up what the node that asks has to hold: partition(2) → epoch(8), then
// count(8) and sum(8) of each range, big-endian.
func (mgr *Manager) serveRanges(ctx context.Context, from transport.Peer, request []byte) ([]byte, error) {
	if len(request) != 2 {
		return nil, object.Errorf(object.KindInvalid, "a question of %d bytes about ranges of chunks", len(request))
	}
	p, err := mgr.Coord.Partition(object.PartitionID(binary.BigEndian.Uint16(request)))
	if err != nil {
		return nil, err
	}
	if p.Led() == nil {
		return nil, object.Errorf(object.KindUnavailable, "node %s does not lead partition %d", mgr.Cluster.NodeID, p.ID)
	}
	out := &rangeSums{epoch: mgr.Places.epoch()}
	err = mgr.Coord.InView(ctx, p.ID, func(v *namespace.View) error {
		return eachChunk(ctx, v, func(c namespace.ChunkRef) {
			if mgr.StoresNow(placement.NodeID(from.Node), c) {
				out.add(c.ID)
			}
		})
	})
	if mgr.Places.epoch() != out.epoch { // in the middle: the asker's is another, whatever it is
		out.epoch = 0
	}
	return out.encode(), err
}

// eachChunk shows all live chunks of an owner, in the order of their ids.
func eachChunk(ctx context.Context, v *namespace.View, fn func(namespace.ChunkRef)) error {
	for behind := (object.ChunkID{}); ; {
		page, err := v.Chunks(behind, walkBatch)
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
		for _, c := range page {
			fn(c)
		}
		if len(page) < walkBatch {
			return nil
		}
		behind = page[len(page)-1].ID
	}
}

// StoresNow reports whether a node is a holder in force of a chunk; one that is to come is the mover's.
func (mgr *Manager) StoresNow(id placement.NodeID, c namespace.ChunkRef) bool {
	site, err := mgr.Places.Locate(c.ID, copies.SchemeOf(c.Scheme))
	if err != nil {
		return false // of a scheme that no map has yet
	}
	i := site.Shard(id)
	return i >= 0 && site.Now(i) == id
}

// Differing are the ranges in which this node's files are not what an owner's leader
// says they are to be; all of them where that cannot be told.
func (mgr *Manager) Differing(ctx context.Context, owner object.PartitionID) (list []int, err error) {
	here := &rangeSums{epoch: mgr.Places.epoch()}
	err = mgr.Store.Each(ctx, owner, object.ChunkID{}, func(id object.ChunkID) error {
		here.add(id)
		return nil
	})
	if err != nil {
		return nil, err
	}
	there, err := mgr.askRanges(ctx, owner)
	if err != nil {
		mgr.Log.Debug("an owner's whole list is compared", "partition", owner, "err", err)
		there = &rangeSums{}
	}
	for i := range here.of {
		if there.epoch != here.epoch || there.epoch != mgr.Places.epoch() || there.of[i] != here.of[i] {
			list = append(list, i)
		}
	}
	return list, nil
}

func (mgr *Manager) askRanges(ctx context.Context, owner object.PartitionID) (*rangeSums, error) {
	if err := mgr.Coord.Access.FindLeader(ctx, owner); err != nil {
		return nil, err
	}
	node, ok := mgr.Coord.Access.Leader(owner)
	if !ok || node == mgr.Cluster.NodeID {
		return nil, object.Errorf(object.KindUnavailable, "the leader of partition %d is not known", owner)
	}
	b, err := mgr.Cluster.Net.Call(ctx, node, cluster.MethodRanges, binary.BigEndian.AppendUint16(nil, uint16(owner)))
	if err != nil {
		return nil, err
	}
	return decodeRanges(b)
}

// eachMissing tells what this node lacks of an owner's live chunks. Where the owner
// is here, reading its list costs no more than summing it up.
func (mgr *Manager) eachMissing(ctx context.Context, owner object.PartitionID, tell func(namespace.ChunkRef)) error {
	if mgr.Coord.Partitions[owner].Local() != nil {
		return mgr.compareFrom(ctx, owner, object.ChunkID{Owner: owner}, Ranges, tell)
	}
	list, err := mgr.Differing(ctx, owner)
	for k := 0; k < len(list) && err == nil; {
		end := k + 1
		for end < len(list) && list[end] == list[end-1]+1 {
			end++
		}
		first := object.ChunkID{Owner: owner}
		first.Upload[0] = byte(list[k])
		err = mgr.compareFrom(ctx, owner, first, list[end-1]+1, tell)
		k = end
	}
	return err
}

// compareFrom is eachMissing of the ranges from that of an id, below end. The id itself is
// nobody's: uploads are random.
func (mgr *Manager) compareFrom(ctx context.Context, owner object.PartitionID, behind object.ChunkID, end int, tell func(namespace.ChunkRef)) error {
	for {
		var page []namespace.ChunkRef
		err := mgr.Coord.InView(ctx, owner, func(v *namespace.View) (err error) {
			page, err = v.Chunks(behind, ownerBatch)
			return err
		})
		if err != nil {
			return err
		}
		full := len(page) == ownerBatch
		for len(page) > 0 && int(page[len(page)-1].ID.Upload[0]) >= end {
			page, full = page[:len(page)-1], false
		}
		for _, c := range page {
			if !mgr.StoresNow(placement.NodeID(mgr.Cluster.NodeID), c) {
				continue
			}
			if here, err := mgr.Store.Has(c.ID); err != nil || !here { // what cannot be looked at is of no use, and hides no others
				tell(c)
			}
		}
		if !full {
			return nil
		}
		behind = page[len(page)-1].ID
	}
}

// CompareOnce fetches what this node lacks of all owners' live chunks. left: not all
// of it could be had.
func (mgr *Manager) CompareOnce(ctx context.Context) (left bool, err error) {
	backlog, behind := &mgr.Moves.counts.backlog, mgr.Moves.counts.behind.Load()
	if mgr.Cluster.Alone() || !mgr.holdsAny() {
		backlog.forget()
		mgr.Moves.counts.behind.Add(-behind)
		mgr.Moves.counts.compared.Store(time.Now().Unix())
		return false, nil
	}
	var errs []error
	var short []object.PartitionID
	for id := range mgr.Coord.PartitionIDs(coord.FirstData) { // all is counted before the first is fetched, which may take days
		if ctx.Err() != nil {
			return true, ctx.Err()
		}
		var found lack
		if err := mgr.eachMissing(ctx, id, func(c namespace.ChunkRef) { found.add(c, 1) }); err != nil {
			errs = append(errs, err) // one that has no leader keeps nobody
			continue
		}
		backlog.change(id, func(l *lack) { *l = lack{found.chunks, found.bytes, min(l.lost, found.chunks)} })
		if found.chunks > 0 {
			short = append(short, id)
		}
	}
	for _, id := range short {
		errs = append(errs, mgr.fetchMissing(ctx, id))
	}
	if err := errors.Join(errs...); err != nil {
		return true, err
	}
	mgr.Moves.counts.behind.Add(-behind)
	mgr.Moves.counts.compared.Store(time.Now().Unix())
	return backlog.sum().chunks > 0, nil
}

// HandleCalls makes this node answer the calls of other nodes.
func (mgr *Manager) HandleCalls() {
	mgr.Cluster.Net.HandleCall(cluster.MethodRanges, mgr.serveRanges)
}
