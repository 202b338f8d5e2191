package chunks

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An owner's leader lists the chunks that it has recorded after a node's watermark. See
// replication/internal/copies/DESIGN.md, "Comparisons".

const (
	// recentPageChunks is how many chunks one response covers.
	recentPageChunks = 1024
	// advanceInterval is how often the watermarks follow the owners, so that those still remember them.
	advanceInterval = 5 * time.Minute
	// noWatermark stands for none. It is after every entry, so no leader remembers it.
	noWatermark = math.MaxUint64
)

// recentPage is namespace.RecentChunks with the records of the chunks that are still live.
type recentPage struct {
	Chunks    []namespace.ChunkRef `cbor:"1,keyasint,omitempty"`
	Through   uint64               `cbor:"2,keyasint"`
	More      bool                 `cbor:"3,keyasint,omitempty"`
	Forgotten bool                 `cbor:"4,keyasint,omitempty"`
}

// serveRecent runs readRecent. The request is partition(2) and index(8), big-endian.
func (mgr *Manager) serveRecent(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	if len(request) != 10 {
		return nil, object.Errorf(object.KindInvalid, "the request for recent chunks has an invalid length of %d bytes", len(request))
	}
	page, err := mgr.readRecent(ctx, object.PartitionID(binary.BigEndian.Uint16(request)), binary.BigEndian.Uint64(request[2:]))
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(page)
}

// readRecent returns the first chunks after an index, if this node leads their owner.
func (mgr *Manager) readRecent(ctx context.Context, owner object.PartitionID, after uint64) (page recentPage, err error) {
	replica, err := mgr.leaderReplica(owner)
	if err != nil {
		return page, err
	}
	if err := replica.Group.Read(ctx); err != nil {
		return page, err
	}
	recent := replica.Machine.ChunksAfter(after, recentPageChunks)
	// A recovery may bring back the records of chunks that the node has deleted.
	if recent.Forgotten || recovery.Era(after) != recovery.Era(recent.Through) {
		return recentPage{Through: recent.Through, Forgotten: true}, nil
	}
	page = recentPage{Through: recent.Through, More: recent.More}
	if len(recent.IDs) == 0 {
		return page, nil
	}
	err = mgr.Coord.InView(ctx, owner, func(v *namespace.View) error { // opened now, so it has all of those entries
		for _, id := range recent.IDs {
			c, live, err := v.Chunk(id)
			if err != nil {
				return err
			}
			if live {
				page.Chunks = append(page.Chunks, c)
			}
		}
		return nil
	})
	return page, err
}

// requestRecent runs readRecent at an owner's leader, and waits for an election.
func (mgr *Manager) requestRecent(ctx context.Context, owner object.PartitionID, after uint64) (page recentPage, err error) {
	ctx, cancel := context.WithTimeout(ctx, mgr.Coord.Timeout())
	defer cancel()
	for try := 0; ; try++ {
		page, err = mgr.requestRecentOnce(ctx, owner, after)
		if !object.IsKind(err, object.KindUnavailable) || background.Backoff(ctx, try) != nil {
			return page, err
		}
	}
}

func (mgr *Manager) requestRecentOnce(ctx context.Context, owner object.PartitionID, after uint64) (page recentPage, err error) {
	node, err := mgr.findLeader(ctx, owner)
	if err != nil {
		return page, err
	}
	if node == mgr.Cluster.NodeID {
		return mgr.readRecent(ctx, owner, after)
	}
	request := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(nil, uint16(owner)), after)
	b, err := mgr.Cluster.Net.Call(ctx, node, member.MethodRecentChunks, request)
	if err != nil {
		return page, err
	}
	err = cbor.Unmarshal(b, &page)
	return page, err
}

// missingIn returns the chunks of a page that this node should store and lacks. awaited reports that it
// lacks one for a slot that is moving here, or whose placement it does not know yet.
func (mgr *Manager) missingIn(page recentPage) (missing []namespace.ChunkRef, awaited bool) {
	mgr.Moves.Compared.Add(int64(len(page.Chunks)))
	self := placement.NodeID(mgr.Cluster.NodeID)
	for _, c := range page.Chunks {
		site, err := mgr.Placement.Locate(c.ID, copies.SchemeOf(c.Scheme))
		switch {
		case err == nil && site.Shard(self) < 0 || mgr.has(c.ID):
		case err == nil && site.Now(site.Shard(self)) == self:
			missing = append(missing, c)
		default:
			awaited = true
		}
	}
	return missing, awaited
}

// eachMissing calls report for each live chunk of an owner that this node lacks. It reads only those
// after the owner's watermark, if there is one and the owner remembers them. through is the watermark
// that the node will have reached once it has the reported chunks.
func (mgr *Manager) eachMissing(ctx context.Context, owner object.PartitionID, r *rebuild, report func(namespace.ChunkRef)) (through uint64, _ error) {
	if !mgr.Cluster.Uses(formats.Baseline) { // no owner remembers them
		_, err := mgr.compareWhole(ctx, owner, r, report)
		return noWatermark, err
	}
	page := recentPage{Through: mgr.watermarks.get(owner), More: true}
	through, blocked := page.Through, false
	for page.More {
		var err error
		if page, err = mgr.requestRecent(ctx, owner, page.Through); err != nil {
			return noWatermark, err
		}
		missing, awaited := mgr.missingIn(page)
		for _, c := range missing {
			report(c)
		}
		if blocked = blocked || awaited; !blocked {
			through = page.Through
		}
	}
	if page.Forgotten {
		mgr.watermarks.drop(owner)
		if unplaced, err := mgr.compareWhole(ctx, owner, r, report); unplaced || err != nil {
			return noWatermark, err
		}
		return page.Through, nil
	}
	return through, nil
}

// AdvanceTask moves the watermarks past the chunks that this node has. It fetches nothing, and its
// failures only make the next comparison longer.
func (mgr *Manager) AdvanceTask() jobs.Task {
	return jobs.Task{First: advanceInterval, Every: advanceInterval, Run: func(ctx context.Context) error {
		var errs []error
		for owner := range mgr.Coord.PartitionIDs(txn.FirstData) {
			errs = append(errs, mgr.advance(ctx, owner))
		}
		if err := errors.Join(errs...); err != nil {
			mgr.Log.Debug("some watermarks of the comparison were not advanced", "err", err)
		}
		mgr.SaveWatermarks()
		return nil
	}}
}

func (mgr *Manager) advance(ctx context.Context, owner object.PartitionID) (err error) {
	generation := mgr.watermarks.currentGeneration()
	page := recentPage{Through: mgr.watermarks.get(owner)}
	for more := page.Through != noWatermark; more; more = page.More {
		if page, err = mgr.requestRecent(ctx, owner, page.Through); err != nil || page.Forgotten {
			return err
		}
		if missing, awaited := mgr.missingIn(page); len(missing) > 0 || awaited {
			return nil
		}
		mgr.watermarks.raise(generation, owner, page.Through)
	}
	return nil
}
