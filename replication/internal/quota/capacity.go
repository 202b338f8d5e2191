package quota

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// How much the disks of all nodes take, and what is reserved at each (reserve.go). See DESIGN.md.

const (
	// censusWait is for how long a node is waited for. One that missed it is asked on, and not waited for until it has answered.
	censusWait = 3 * time.Second
	// censusDisks is for how long it waits for its disks then.
	censusDisks = 500 * time.Millisecond
	// censusOld is the age of news from which on even who wants only an estimate waits for the next.
	censusOld = 10 * time.Second
	// scarce is how much room is little enough to tell who writes.
	scarce = 4 << 30
)

// roomNews is what a node tells of its room.
type roomNews struct {
	Disks    types.Usage `cbor:"1,keyasint"` // FreeBytes are those that writes get; zero: they do not say
	Reserved []reserved  `cbor:"2,keyasint,omitempty"`
}

// census is what the other nodes told last. Safe for concurrent use.
type census struct {
	mu    sync.Mutex
	nodes map[control.NodeID]*counted
}

// counted is one node in the census.
type counted struct {
	roomNews
	heard  time.Time     // when the question was begun that it answered last
	asked  time.Time     // and the last one
	asking chan struct{} // of the one under way; closed at its end
	silent bool          // it did not answer the last one that has ended
}

// ownRoom is this node's news. What is reserved comes first: bytes on their way from there to a disk count once at least.
func (enf *Enforcer) ownRoom(ctx context.Context) (news roomNews, err error) {
	news.Reserved = enf.reservations.list()
	news.Disks, err = enf.Disks.Writable(ctx)
	return news, err
}

// serveSpace is ownRoom for another node, which hears of reservations also where a disk does not answer.
func (enf *Enforcer) serveSpace(ctx context.Context, _ transport.Peer, _ []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, censusDisks)
	defer cancel()
	news, _ := enf.ownRoom(ctx)
	return cbor.Marshal(news)
}

// othersRoom is the news of the other nodes: of after a time, from those that answer; the zero time: of late.
func (enf *Enforcer) othersRoom(ctx context.Context, since time.Time) map[control.NodeID]roomNews {
	s := enf.Cluster.State()
	if s == nil || enf.Cluster.Standalone {
		return nil
	}
	renew := since
	if since.IsZero() { // then a slow node holds up nobody
		renew, since = time.Now().Add(-usageFresh), time.Now().Add(-censusOld)
	}
	for waits := enf.askRoom(s, renew, since); len(waits) > 0; waits = enf.askRoom(s, renew, since) { // twice at most: a question under way may be too old
		for _, answered := range waits {
			select {
			case <-answered:
			case <-ctx.Done():
				return enf.census.news()
			}
		}
	}
	return enf.census.news()
}

// askRoom asks the nodes that were not asked since renew, and returns what to wait for to have news of after since.
func (enf *Enforcer) askRoom(s *control.State, renew, since time.Time) (waits []chan struct{}) {
	c := &enf.census
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nodes == nil {
		c.nodes = map[control.NodeID]*counted{}
	}
	for i := range s.Nodes {
		id := s.Nodes[i].ID
		if string(id) == enf.Cluster.NodeID || s.Nodes[i].Life == control.NodeRemoved {
			delete(c.nodes, id)
			continue
		}
		x := c.nodes[id]
		if x == nil {
			x = &counted{}
			c.nodes[id] = x
		}
		if x.asking == nil && x.asked.Before(renew) {
			x.asked, x.asking = time.Now(), make(chan struct{})
			go enf.count(id, x)
		}
		if x.asking != nil && x.heard.Before(since) && !x.silent {
			waits = append(waits, x.asking)
		}
	}
	return waits
}

// count is the question to a node that askRoom has begun.
func (enf *Enforcer) count(id control.NodeID, x *counted) {
	ctx, cancel := context.WithTimeout(enf.Background.Context(), censusWait)
	defer cancel()
	news, err := cluster.Call[roomNews](ctx, enf.Cluster, string(id), cluster.MethodSpace, nil)
	enf.census.mu.Lock()
	defer enf.census.mu.Unlock()
	if x.silent = err != nil; !x.silent {
		x.Disks, x.Reserved, x.heard = cmp.Or(news.Disks, x.Disks), news.Reserved, x.asked
	}
	close(x.asking)
	x.asking = nil
}

// news is what each has said last. Its disks stay as they were; what was reserved there lapses.
func (c *census) news() map[control.NodeID]roomNews {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make(map[control.NodeID]roomNews, len(c.nodes))
	for id, x := range c.nodes {
		if time.Since(x.heard) > reservationLease {
			x.Reserved = nil
		}
		all[id] = x.roomNews
	}
	return all
}

// capacity is what the disks of the cluster take of data that is kept in a scheme, and how much of it is reserved; by news as of othersRoom.
func (enf *Enforcer) capacity(ctx context.Context, scheme object.Scheme, since time.Time) (u types.Usage, kept int64, err error) {
	others := enf.othersRoom(ctx, since)
	own, err := enf.ownRoom(ctx)
	kept = sumReserved(own.Reserved, others, func(r reserved) bool { return r.OnDisks })
	all := map[control.NodeID]roomNews{control.NodeID(enf.Cluster.NodeID): own}
	maps.Copy(all, others)
	var taking, leaving []types.Usage
	s := enf.Cluster.State()
	for id, news := range all {
		switch {
		case news.Disks.TotalBytes == 0:
		case s != nil && !takesChunks(s.Node(id)):
			leaving = append(leaving, news.Disks)
		default:
			taking = append(taking, news.Disks)
		}
	}
	if len(taking) < scheme.Width() { // then nobody can take over from them
		taking = append(taking, leaving...)
	}
	if len(taking) == 0 {
		return u, 0, err
	}
	of := func(scheme object.Scheme, part func(types.Usage) uint64) uint64 {
		room := make([]uint64, len(taking))
		for i, u := range taking {
			room[i] = part(u)
		}
		return storable(room, copies.SchemeOf(scheme))
	}
	return types.Usage{
		TotalBytes:  of(scheme, func(u types.Usage) uint64 { return u.TotalBytes }),
		FreeBytes:   of(scheme, func(u types.Usage) uint64 { return u.FreeBytes }),
		TotalInodes: of(object.DefaultScheme, func(u types.Usage) uint64 { return u.TotalInodes }),
		FreeInodes:  of(object.DefaultScheme, func(u types.Usage) uint64 { return u.FreeInodes }),
	}, kept, nil
}

func takesChunks(c *control.Node) bool { return c != nil && !c.Draining && !c.Gone && c.Weight > 0 }

// storable is how much data of a scheme nodes take that have some room each, one node at least. Each copy or shard needs a node of
// its own: so it is the highest level S to which Width of them can be filled side by side, Σ min(room, S) ≥ Width·S (McNaughton's bound
// for preemptive scheduling, 1959). Or more, where a quorum has more: writes go on without those that are full.
func storable(room []uint64, scheme copies.Scheme) uint64 {
	slices.SortFunc(room, func(a, b uint64) int { return cmp.Compare(b, a) })
	width := min(scheme.Width(), len(room))
	var rest uint64
	for _, r := range room {
		rest += r
	}
	level := rest / uint64(width)
	for i := 0; room[i] > level; i++ { // it has a piece of everything, and room left
		rest -= room[i]
		level = rest / uint64(width-i-1)
	}
	return max(level, room[min(scheme.Quorum(width), width)-1]) * uint64(scheme.Data)
}

// schemeAt is how what is written to an inode, or made in it, is kept, where that matters for the capacity.
func (enf *Enforcer) schemeAt(ctx context.Context, id object.InodeID) (object.Scheme, error) {
	if s := enf.Cluster.State(); id == 0 || s == nil || len(s.Nodes) == 1 {
		return object.DefaultScheme, nil
	}
	ino, err := enf.Coord.GetAttr(ctx, id)
	if err != nil {
		return object.DefaultScheme, types.IgnoreStale(err)
	}
	return ino.Scheme, nil
}

// UsageAt is the capacity of the cluster as an inode has it (0: none), in bytes of files: what the disks of all nodes take of
// data that is kept as there, and no more than its bucket's quota. A node that does not answer counts as it last did.
func (enf *Enforcer) UsageAt(ctx context.Context, ino object.InodeID) (types.Usage, error) {
	now := time.Now()
	scheme, err := enf.schemeAt(ctx, ino)
	if err != nil {
		return types.Usage{}, err
	}
	u, _, err := enf.capacity(ctx, scheme, now)
	if err != nil || ino == 0 {
		return u, err
	}
	q, there, err := enf.QuotaAt(ctx, ino)
	if err != nil || !there {
		return u, err
	}
	left, _, err := enf.left(ctx, q, now)
	bound := func(total, free *uint64, quota, left int64) {
		if quota > 0 {
			u.Quota = u.Quota || uint64(left) < *free
			*total, *free = min(*total, uint64(quota)), min(*free, uint64(left))
		}
	}
	bound(&u.TotalBytes, &u.FreeBytes, q.Bytes, left.Bytes)
	bound(&u.TotalInodes, &u.FreeInodes, q.Inodes, left.Inodes)
	return u, err
}

// Room is about how many bytes more fit the bucket of a file; false: there is plenty. Where there is not, who keeps bytes back
// before he sends them asks for a reservation.
func (enf *Enforcer) Room(ctx context.Context, ino *object.Inode) (left int64, few bool) {
	left = scarce
	if u, _, err := enf.capacity(ctx, ino.Scheme, time.Time{}); err == nil {
		left = int64(min(u.FreeBytes, scarce))
	}
	if quota, few := enf.QuotaRoom(ctx, ino.Home()); few && quota < left {
		return quota, true
	}
	return left, left < scarce
}

// QuotaRoom is Room by the quota alone of a bucket, named by its root directory.
func (enf *Enforcer) QuotaRoom(ctx context.Context, bucket object.InodeID) (left int64, few bool) {
	if s := enf.Cluster.State(); s != nil && len(s.Quotas) > 0 {
		if q, there := s.Quota(bucket); there && q.Bytes > 0 {
			u, _, err := enf.left(ctx, q, time.Time{})
			return u.Bytes, err == nil && u.Bytes < scarce
		}
	}
	return 0, false
}

// HandleCalls makes this node answer the calls of other nodes.
func (enf *Enforcer) HandleCalls() {
	enf.Cluster.Net.HandleCall(cluster.MethodSpace, enf.serveSpace)
}
