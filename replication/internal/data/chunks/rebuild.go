package chunks

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A node that gets a slot in a failover is a replica node at once, so the comparison fetches its
// chunks. This file decides when a comparison proves that the slot's former holders are no longer
// needed. See replication/internal/copies/DESIGN.md, "Rebuilds".

const (
	// uploadsWait is how long a comparison waits for the uploads from before a failover.
	uploadsWait = 3 * time.Second
	uploadsPoll = 50 * time.Millisecond
)

// rebuild has the groups that one comparison can prove complete. It is safe for concurrent use.
type rebuild struct {
	layouts   map[int]*placement.Layout // by width, as they were when the comparison began
	groups    int                       // how many this node has to rebuild
	failovers int64                     // Moves.failovers at the beginning

	mu       sync.Mutex // guards complete
	complete map[control.GroupKey]bool
}

// rebuilding returns the groups of a layout in which this node has a slot to rebuild.
func (mgr *Manager) rebuilding(l *placement.Layout) (keys []control.GroupKey) {
	for i, g := range l.Groups {
		key := control.GroupKey{Width: l.Width, Group: i, Since: g.Since}
		if g.Rebuilds(slices.Index(g.Holders, placement.NodeID(mgr.Cluster.NodeID))) && !mgr.Moves.has(key) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (mgr *Manager) hasSlotToRebuild() bool {
	for width := range mgr.Placement.ByWidth {
		if l := mgr.Placement.ByWidth[width].Load(); l != nil && len(mgr.rebuilding(l)) > 0 {
			return true
		}
	}
	return false
}

// beginRebuild must precede a comparison's first read of an owner.
func (mgr *Manager) beginRebuild(ctx context.Context) *rebuild {
	r := &rebuild{layouts: map[int]*placement.Layout{}, complete: map[control.GroupKey]bool{}, failovers: mgr.Moves.failovers.Load()}
	var epoch uint64
	for width := range mgr.Placement.ByWidth {
		l := mgr.Placement.ByWidth[width].Load()
		if l == nil {
			continue
		}
		for _, key := range mgr.rebuilding(l) {
			r.layouts[width], r.complete[key], epoch = l, true, max(epoch, key.Since)
			r.groups++
		}
	}
	if r.groups == 0 {
		return r
	}
	mgr.watermarks.discard() // they say nothing about a new slot
	if err := mgr.awaitAllUploads(ctx, epoch); err != nil {
		mgr.Log.Debug("uploads from before a failover may still commit, so the rebuild needs another pass", "err", err)
		clear(r.complete)
	}
	return r
}

// needs records that a chunk is still missing, so that its group is not complete.
func (r *rebuild) needs(c namespace.ChunkRef) {
	l := r.layouts[c.Scheme.Width()]
	if l == nil {
		return
	}
	site := l.Locate(c.ID)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.complete, control.GroupKey{Width: l.Width, Group: site.Group, Since: site.Since})
}

// endRebuild reports the complete groups as verified, after a comparison that has read every owner.
// remaining reports that there are others.
func (mgr *Manager) endRebuild(r *rebuild) (remaining bool) {
	for key := range r.complete {
		mgr.Moves.markVerified(key)
	}
	return len(r.complete) < r.groups
}

// awaitAllUploads runs awaitUploads on this node and on every other that is not gone. After that,
// the owners know all the chunks that those nodes have placed by an earlier map.
func (mgr *Manager) awaitAllUploads(ctx context.Context, epoch uint64) error {
	ctx, cancel := context.WithTimeout(ctx, uploadsWait)
	defer cancel()
	if err := mgr.awaitUploads(ctx, epoch); err != nil {
		return err
	}
	s, err := mgr.Coord.Control(ctx)
	if err != nil {
		return err
	}
	var calls errgroup.Group
	for _, n := range s.Nodes {
		if string(n.ID) != mgr.Cluster.NodeID && !n.Gone && n.Life != control.NodeRemoved {
			calls.Go(func() error {
				_, err := mgr.Cluster.Net.Call(ctx, string(n.ID), member.MethodAwaitUploads, binary.BigEndian.AppendUint64(nil, epoch))
				return err
			})
		}
	}
	return calls.Wait()
}

// serveAwaitUploads runs awaitUploads. The request is epoch(8), big-endian, and the response is empty.
func (mgr *Manager) serveAwaitUploads(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	if len(request) != 8 {
		return nil, object.Errorf(object.KindInvalid, "the request to await uploads has an invalid length of %d bytes", len(request))
	}
	return nil, mgr.awaitUploads(ctx, binary.BigEndian.Uint64(request))
}

// awaitUploads waits until this node has adopted an epoch, and has no upload left that began before
// it adopted the latest failover.
func (mgr *Manager) awaitUploads(ctx context.Context, epoch uint64) (err error) {
	ctx, cancel := context.WithTimeout(ctx, uploadsWait)
	defer cancel()
	for err == nil && (mgr.AdoptedEpoch() < epoch || mgr.hasOldUploads()) {
		err = wait.Sleep(ctx, uploadsPoll)
	}
	return err
}

func (mgr *Manager) hasOldUploads() bool {
	ended := mgr.Moves.oldUploadsEnded.Load()
	return ended != nil && !(*ended)()
}

// hasFailover reports whether a group of l has failed over since old, which may be nil.
func hasFailover(old, l *placement.Layout) bool {
	return old != l && slices.ContainsFunc(l.Groups, func(g placement.Group) bool {
		return g.Former != nil && (old == nil || g.Since > old.Epoch)
	})
}

// isMisplaced reports whether a chunk that this node has by its index is not the shard of its slot. Only
// a slot that is being rebuilt is examined, and not even that if the node has merely returned to it.
func (mgr *Manager) isMisplaced(ctx context.Context, c namespace.ChunkRef) bool {
	chunk, self := FromRef(c), mgr.Cluster.NodeID
	if !chunk.Scheme.Coded() {
		return false
	}
	site, err := mgr.Placement.Locate(c.ID, chunk.Scheme)
	if err != nil {
		return true
	}
	if shard := site.Shard(placement.NodeID(self)); shard < 0 || site.Former(shard) == nil || mgr.hasReturned(chunk) {
		return false
	}
	own, err := mgr.Copies.Look(ctx, chunk, func(node string) bool { return node == self })
	return err != nil || len(own) == 0 || own[0].Err != nil
}

// restore is fetch for a comparison. It also counts a chunk as lost if only gone nodes could complete
// it, and then keeps its group from being complete for as long as one of them may return.
func (mgr *Manager) restore(ctx context.Context, c namespace.ChunkRef, r *rebuild) (ok, lost bool, err error) {
	if mgr.Moves.failovers.Load() != r.failovers { // end this pass, so that the next one counts what is missing now
		r.needs(c)
		return false, false, nil
	}
	awaited, err := mgr.Copies.Awaited(FromRef(c))
	if err != nil {
		return false, false, err
	}
	// With several nodes gone, many chunks may be lost. They must not use up the rate of the others.
	unrecoverable := awaited > 1 && mgr.Copies.Unrecoverable(ctx, FromRef(c))
	if !unrecoverable {
		ok, lost, err = mgr.fetch(ctx, c, mgr.Moves.Repair)
		unrecoverable = !ok && err == nil && mgr.Copies.Unrecoverable(ctx, FromRef(c))
	}
	if unrecoverable {
		lost, err = mgr.IsReferenced(ctx, c.ID)
		ok = err == nil
	}
	if lost && awaited == 0 && err == nil {
		awaited, err = mgr.Copies.Awaited(FromRef(c)) // a node may have gone meanwhile
	}
	if !ok || lost && awaited > 0 {
		r.needs(c)
	}
	return ok, lost, err
}
