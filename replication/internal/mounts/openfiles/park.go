package openfiles

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/absence"
	"github.com/skshohagmiah/bucketdb/replication/internal/pins"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// "Parked references" in ../../pins/DESIGN.md describes the protocol.

const (
	// maxReleases bounds the releases that a node remembers, and those of a partition that it has yet to follow
	// up. One that it forgets can leave a parked reference until its day is over.
	maxReleases = 1 << 15
	// roundTimeout bounds one round of Run, so that a partition without a leader delays no other for long.
	roundTimeout = 10 * time.Second
)

// reference names a session's reference to a file.
type reference struct {
	Inode   object.InodeID  `cbor:"1,keyasint"`
	Session object.ClientID `cbor:"2,keyasint"`
}

// release is a reference that was released, and may be parked.
type release struct {
	reference
	// parkedBy is the latest date, in Unix nanoseconds, of a record that the release removes. A later one may be
	// that of the file's next open.
	parkedBy int64
}

// releases has the references that were released at this node. It is safe for concurrent use.
type releases struct {
	at cache.LRU[reference, time.Duration] // by Cluster.Uptime

	mu        sync.Mutex
	unchecked map[object.PartitionID][]release
}

// queue adds references of one partition to those that are unchecked.
func (r *releases) queue(id object.PartitionID, refs ...release) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(refs) > 0 && len(r.unchecked[id]) < maxReleases {
		r.unchecked[id] = append(r.unchecked[id], refs...)
	}
}

func (r *releases) takeUnchecked(id object.PartitionID) []release {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer delete(r.unchecked, id)
	return r.unchecked[id]
}

// Run parks the references that have lapsed at this node, and removes the parked ones that were released here.
// It returns when the node closes.
func (svc *Service) Run() {
	svc.Background.Every(max(svc.LeasePeriod/6, 250*time.Millisecond), func() {
		if !absence.IsAllowed(svc.Cluster) {
			return
		}
		var partitions sync.WaitGroup
		for _, p := range svc.Coord.Partitions() {
			if lapsed, released := p.Pins.Lapsed(), svc.releases.takeUnchecked(p.ID); len(lapsed)+len(released) > 0 {
				partitions.Go(func() { svc.followUp(p, lapsed, released) })
			}
		}
		partitions.Wait()
	})
}

// followUp is one round for a partition. What fails is left for the next.
func (svc *Service) followUp(p *txn.Partition, lapsed []pins.Lapsed, released []release) {
	ctx, cancel := context.WithTimeout(svc.Background.Context(), roundTimeout)
	defer cancel()
	err := svc.unparkReleased(ctx, p, released) // first, since a file may have been opened again
	if err != nil {
		svc.releases.queue(p.ID, released...)
	} else {
		err = svc.park(ctx, p, lapsed)
	}
	if err != nil {
		svc.Background.LogFailure("keeping the open files of silent clients", err)
	}
}

func (svc *Service) park(ctx context.Context, p *txn.Partition, lapsed []pins.Lapsed) error {
	for batch := range slices.Chunk(lapsed, namespace.MaxParks) {
		released := svc.releasedElsewhere(ctx, batch)
		var add []namespace.Parked
		for _, l := range batch {
			if !released[reference{l.Inode, l.Session}] {
				add = append(add, namespace.Parked{Inode: l.Inode, Session: l.Session, User: l.User})
			}
		}
		if len(add) > 0 {
			simhook.Reach(simhook.ReferenceParked)
			if _, err := svc.Coord.Apply(ctx, p.ID, &namespace.Command{Park: &namespace.Park{Add: add}}); err != nil {
				return err
			}
		}
		p.Pins.Forget(batch)
	}
	return nil
}

func (svc *Service) unparkReleased(ctx context.Context, p *txn.Partition, released []release) error {
	inos := make([]object.InodeID, len(released))
	for i, r := range released {
		inos[i] = r.Inode
	}
	parked, err := svc.parkedOf(ctx, p.ID, inos)
	if err != nil {
		return err
	}
	var remove []namespace.Parked
	for _, r := range released {
		isReleased := func(p namespace.Parked) bool { return p.Session == r.Session && p.Since <= r.parkedBy }
		if i := slices.IndexFunc(parked[r.Inode], isReleased); i >= 0 {
			remove = append(remove, parked[r.Inode][i])
		}
	}
	return svc.unpark(ctx, p.ID, remove)
}

// parkedOf returns the current parked references of inodes of one partition.
func (svc *Service) parkedOf(ctx context.Context, id object.PartitionID, inos []object.InodeID) (parked map[object.InodeID][]namespace.Parked, err error) {
	if len(inos) == 0 {
		return nil, nil
	}
	err = svc.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
		parked, err = v.ParkedOf(inos)
		return err
	})
	return parked, err
}

func (svc *Service) unpark(ctx context.Context, id object.PartitionID, list []namespace.Parked) error {
	for batch := range slices.Chunk(list, namespace.MaxParks) {
		if _, err := svc.Coord.Apply(ctx, id, &namespace.Command{Park: &namespace.Park{Remove: batch}}); err != nil {
			return err
		}
	}
	return nil
}

// releaseQuery asks whether a reference was released within some time.
type releaseQuery struct {
	Reference reference     `cbor:"1,keyasint"`
	Within    time.Duration `cbor:"2,keyasint"`
}

// releasedElsewhere returns the references that their sessions have released at another node since they last
// renewed them here, as after a failover. A node that does not respond has none.
func (svc *Service) releasedElsewhere(ctx context.Context, lapsed []pins.Lapsed) map[reference]bool {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	queries, now := make([]releaseQuery, len(lapsed)), svc.Cluster.Awake.Now()
	for i, l := range lapsed {
		queries[i] = releaseQuery{reference{l.Inode, l.Session}, now - l.Renewed}
	}
	var mu sync.Mutex // guards released
	released := map[reference]bool{}
	var calls sync.WaitGroup
	for _, node := range svc.Cluster.Others() {
		calls.Go(func() {
			found, _ := member.Call[[]reference](ctx, svc.Cluster, node, member.MethodReleased, queries)
			mu.Lock()
			defer mu.Unlock()
			for _, r := range found {
				released[r] = true
			}
		})
	}
	calls.Wait()
	return released
}

// serveReleased serves MethodReleased.
func (svc *Service) serveReleased(_ context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var queries []releaseQuery
	if err := cbor.Unmarshal(request, &queries); err != nil {
		return nil, object.Errorf(object.KindInvalid, "cannot decode a query for released files: %w", err)
	}
	var found []reference
	for _, q := range queries {
		if at, ok := svc.releases.at.Get(q.Reference); ok && svc.Cluster.Uptime()-at <= q.Within {
			found = append(found, q.Reference)
		}
	}
	return cbor.Marshal(found)
}

// Evict removes a session's parked references, and reports whether it had any. A partition that fails does not
// stop the others.
func (svc *Service) Evict(ctx context.Context, session object.ClientID) (had bool, failed error) {
	var mu sync.Mutex // guards the results
	var partitions sync.WaitGroup
	for id := range svc.Coord.PartitionIDs(object.Control) {
		partitions.Go(func() {
			var list []namespace.Parked
			err := svc.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
				list, err = v.AllParked()
				return err
			})
			list = slices.DeleteFunc(list, func(p namespace.Parked) bool { return p.Session != session })
			if err == nil {
				err = svc.unpark(ctx, id, list)
			}
			mu.Lock()
			defer mu.Unlock()
			had, failed = had || len(list) > 0, cmp.Or(failed, err)
		})
	}
	partitions.Wait()
	return had, failed
}
