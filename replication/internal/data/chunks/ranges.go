package chunks

import (
	"context"
	"encoding/binary"
	"errors"
	"iter"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A node without a replica of an owner partition does not read the owner's whole chunk list. It
// requests a hash of each range of the chunks it should store, and reads only the ranges that
// differ.

const (
	// Ranges is the number of ranges. The first byte of a chunk's upload ID selects its range, as
	// it does its directory.
	Ranges            = 256
	encodedRangesSize = 8 + 16*Ranges
	// walkBatch is how many records are read between checks of the context.
	walkBatch = 4096
)

// rangeSum is an order-independent digest of a set of chunks. Two different sets collide with
// probability 2^-64.
type rangeSum struct{ count, sum uint64 }

// rangeSums digests one owner's chunks for one node, under the placements of an epoch.
type rangeSums struct {
	epoch  uint64
	ranges [Ranges]rangeSum
}

func (s *rangeSums) add(id object.ChunkID) {
	r := &s.ranges[id.Upload[0]]
	r.count++
	r.sum += placement.Hash(id)
}

// addIfStored adds a chunk that a node should store now. A leader can locate none while it starts, and
// its empty ranges would match those from which the node has lost every chunk. So a chunk that cannot
// be located voids the digests: no node that stores chunks has epoch 0.
func (s *rangeSums) addIfStored(p *Placement, node placement.NodeID, c namespace.ChunkRef) {
	switch stores, known := p.storesNow(node, c); {
	case !known:
		s.epoch = 0
	case stores:
		s.add(c.ID)
	}
}

func (s *rangeSums) encode() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, encodedRangesSize), s.epoch)
	for _, r := range s.ranges {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, r.count), r.sum)
	}
	return b
}

// decodeRanges is the inverse of encode. It returns KindInvalid for malformed input.
func decodeRanges(b []byte) (*rangeSums, error) {
	if len(b) != encodedRangesSize {
		return nil, object.Errorf(object.KindInvalid, "chunk range response has %d bytes, want %d", len(b), encodedRangesSize)
	}
	s := &rangeSums{epoch: binary.BigEndian.Uint64(b)}
	for i := range s.ranges {
		s.ranges[i] = rangeSum{binary.BigEndian.Uint64(b[8+16*i:]), binary.BigEndian.Uint64(b[16+16*i:])}
	}
	return s, nil
}

// serveRanges digests the chunks that the calling node should store. The request is partition(2);
// the response is epoch(8), then count(8) and sum(8) of each range, all big-endian.
func (mgr *Manager) serveRanges(ctx context.Context, from transport.Peer, request []byte) ([]byte, error) {
	if len(request) != 2 {
		return nil, object.Errorf(object.KindInvalid, "chunk range request has an invalid length of %d bytes", len(request))
	}
	owner := object.PartitionID(binary.BigEndian.Uint16(request))
	if _, err := mgr.leaderReplica(owner); err != nil {
		return nil, err
	}
	out := &rangeSums{epoch: mgr.Placement.epoch()}
	err := mgr.Coord.InView(ctx, owner, func(v *namespace.View) error {
		return eachChunk(ctx, v, func(c namespace.ChunkRef) { out.addIfStored(mgr.Placement, placement.NodeID(from.Node), c) })
	})
	if mgr.Placement.epoch() != out.epoch { // the placement changed during the scan: force a mismatch
		out.epoch = 0
	}
	return out.encode(), err
}

// eachChunk calls fn for each live chunk of an owner, in ID order.
func eachChunk(ctx context.Context, v *namespace.View, fn func(namespace.ChunkRef)) error {
	for after := (object.ChunkID{}); ; {
		page, err := v.Chunks(after, walkBatch)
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
		after = page[len(page)-1].ID
	}
}

// StoresNow reports whether a node is a current replica node of a chunk. A future one gets the
// chunk through the move.
func (mgr *Manager) StoresNow(id placement.NodeID, c namespace.ChunkRef) bool {
	stores, _ := mgr.Placement.storesNow(id, c)
	return stores
}

// DifferingRanges returns the ranges in which this node's files differ from what the owner's leader
// expects, or all ranges if that cannot be determined.
func (mgr *Manager) DifferingRanges(ctx context.Context, owner object.PartitionID) (list []int, err error) {
	local := &rangeSums{epoch: mgr.Placement.epoch()}
	err = mgr.Store.EachStored(ctx, owner, object.ChunkID{}, func(id object.ChunkID) error {
		local.add(id)
		mgr.Moves.Compared.Add(1)
		return nil
	})
	if err != nil {
		return nil, err
	}
	expected, err := mgr.requestRanges(ctx, owner)
	if err != nil {
		mgr.Log.Debug("range digests are unavailable; comparing the whole chunk list", "partition", owner, "err", err)
		expected = &rangeSums{}
	}
	for i := range local.ranges {
		if expected.epoch != local.epoch || expected.epoch != mgr.Placement.epoch() || expected.ranges[i] != local.ranges[i] {
			list = append(list, i)
		}
	}
	return list, nil
}

func (mgr *Manager) requestRanges(ctx context.Context, owner object.PartitionID) (*rangeSums, error) {
	node, err := mgr.findLeader(ctx, owner)
	if err != nil {
		return nil, err
	}
	if node == mgr.Cluster.NodeID {
		return nil, txn.ErrNoLeader(owner)
	}
	b, err := mgr.Cluster.Net.Call(ctx, node, member.MethodRanges, binary.BigEndian.AppendUint16(nil, uint16(owner)))
	if err != nil {
		return nil, err
	}
	return decodeRanges(b)
}

// compareWhole is eachMissing over all of an owner's chunks. With a local replica of the owner it
// skips the digests, which would cost as much as reading the list. So does a rebuild, for which the
// names of the files are not enough. unplaced reports that the node lacks a chunk whose placement it
// does not know yet.
func (mgr *Manager) compareWhole(
	ctx context.Context, owner object.PartitionID, r *rebuild, report func(namespace.ChunkRef),
) (unplaced bool, err error) {
	visit := func(c namespace.ChunkRef, listed bool) {
		switch stores, known := mgr.Placement.storesNow(placement.NodeID(mgr.Cluster.NodeID), c); {
		case !known:
			unplaced = unplaced || !listed
		case stores && (!listed && !mgr.has(c.ID) || mgr.isMisplaced(ctx, c)):
			report(c)
		}
	}
	if mgr.Coord.Partitions()[owner].Local() != nil || r.groups > 0 {
		err = mgr.compareFrom(ctx, owner, object.ChunkID{Owner: owner}, Ranges, visit)
		return unplaced, err
	}
	list, err := mgr.DifferingRanges(ctx, owner)
	for k := 0; k < len(list) && err == nil; {
		end := k + 1
		for end < len(list) && list[end] == list[end-1]+1 {
			end++
		}
		first := object.ChunkID{Owner: owner}
		first.Upload[0] = byte(list[k])
		err = mgr.compareFrom(ctx, owner, first, list[end-1]+1, visit)
		k = end
	}
	return unplaced, err
}

// compareFrom visits an owner's chunks from the ID after up to, but excluding, range end, and says
// whether this node's index lists each. No chunk has the ID after itself, because upload IDs are random.
func (mgr *Manager) compareFrom(
	ctx context.Context, owner object.PartitionID, after object.ChunkID, end int, visit func(c namespace.ChunkRef, listed bool),
) error {
	local := mgr.joinLocal(ctx, after)
	defer local.stop()
	for {
		var page []namespace.ChunkRef
		err := mgr.Coord.InView(ctx, owner, func(v *namespace.View) (err error) {
			page, err = v.Chunks(after, ownerBatch)
			return err
		})
		if err != nil {
			return err
		}
		mgr.Moves.Compared.Add(int64(len(page)))
		full := len(page) == ownerBatch
		for len(page) > 0 && int(page[len(page)-1].ID.Upload[0]) >= end {
			page, full = page[:len(page)-1], false
		}
		for _, c := range page {
			visit(c, local.has(c.ID))
		}
		if !full {
			return nil
		}
		after = page[len(page)-1].ID
	}
}

// localJoin tells which of a series of rising IDs this node has, by one pass over its index.
type localJoin struct {
	next  func() (object.ChunkID, bool)
	stop  func()
	head  object.ChunkID
	ended bool
}

// joinLocal starts after an ID. If the listing fails, the rest of the IDs seem to be missing.
func (mgr *Manager) joinLocal(ctx context.Context, after object.ChunkID) *localJoin {
	j := &localJoin{head: after}
	j.next, j.stop = iter.Pull(func(yield func(object.ChunkID) bool) {
		_ = mgr.Store.EachStored(ctx, after.Owner, after, func(id object.ChunkID) error { // the caller looks for each of those
			if !yield(id) {
				return errors.New("the comparison has ended")
			}
			return nil
		})
	})
	return j
}

func (j *localJoin) has(id object.ChunkID) bool {
	for !j.ended && j.head.Compare(id) < 0 {
		var more bool
		j.head, more = j.next()
		j.ended = !more
	}
	return !j.ended && j.head == id
}

// HandleCalls registers the handlers for requests from other nodes.
func (mgr *Manager) HandleCalls() {
	mgr.Cluster.Net.HandleCall(member.MethodRanges, mgr.serveRanges)
	mgr.Cluster.Net.HandleCall(member.MethodRecentChunks, mgr.serveRecent)
	mgr.Cluster.Net.HandleCall(member.MethodHasChunks, mgr.serveHas)
	mgr.Cluster.Net.HandleCall(member.MethodAwaitUploads, mgr.serveAwaitUploads)
}
