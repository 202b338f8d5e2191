package quota

import (
	"cmp"
	"context"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A mount answers write(2) before it sends the bytes. Where room is scarce it reserves theirs first, at the node that it asks, which
// keeps that in its memory and tells the others. See DESIGN.md.

const (
	// reservationLease is for how long a reservation lasts that is not asked for again.
	reservationLease = 10 * time.Second
	// maxReservations bounds those of a node, and maxOfABucket those that the writers of one bucket can take of them.
	maxReservations, maxOfABucket = 4096, 256
	// spareShare: nobody gets more than one part in so many of what is left beyond what he needs.
	spareShare = 8
)

// ReserveOptions say how much room is wanted, in bytes and in all: with what is reserved already.
type ReserveOptions struct {
	Least, Most int64
	QuotaOnly   bool // the disks are not looked at, and nothing is reserved on them: for who may not know how full they are
}

// Reservation is the answer to Reserve.
type Reservation struct {
	Bytes int64 // that are reserved now; fewer than Least: refused
	// Of a refusal: Quota says that the bucket's quota is in the way, not the disks; Contested that there would be room but for
	// other reservations, of which some may be given back.
	Quota, Contested bool
}

// Reserve sets how much room in the bucket of a directory is kept for the session of ctx's token, for 10 s. Its calls of Write at this node
// use that up, and the quota of now refuses none until then. Other writes get none of it where there is a quota, other reservations none in any case. A
// refusal leaves what was reserved before, up to Least. KindInvalid: no token, or bad sizes. KindBusy: this node has too many.
func (enf *Enforcer) Reserve(ctx context.Context, mut coord.Mutation, dir object.InodeID, o ReserveOptions) (Reservation, error) {
	t := mut.LogToken()
	if t == nil || o.Least < 0 || o.Most < o.Least || o.Most > object.MaxFileSize {
		return Reservation{}, object.Errorf(object.KindInvalid, "a reservation needs a session's token, and 0 <= least <= most <= %d bytes", int64(object.MaxFileSize))
	}
	home, err := enf.Paths.ChargedBucket(ctx, dir)
	if err != nil {
		return Reservation{}, err
	}
	key := reservationKey{t.Session, cmp.Or(home, object.RootInode)}
	want := o.Least
	if o.Most > o.Least {
		about, err := enf.unreserved(ctx, key.bucket, o.QuotaOnly, time.Time{})
		if err != nil {
			return Reservation{}, err
		}
		want += min(o.Most-o.Least, max(0, about.open+enf.reservations.of(key)-o.Least)/spareShare)
	}
	// It is noted before anybody is asked: of two that want the last room, at least one hears of the other.
	r, more, err := enf.reservations.ask(key, want, enf.Cluster.Quota(key.bucket).Bytes, !o.QuotaOnly)
	if err != nil || more == 0 {
		return Reservation{Bytes: want}, err
	}
	had := want - more
	now, err := enf.unreserved(ctx, key.bucket, o.QuotaOnly, time.Now())
	if got := min(more, now.open+more); err == nil && had+got >= o.Least {
		enf.reservations.grant(r, more, max(0, got))
		return Reservation{Bytes: had + max(0, got)}, nil
	}
	enf.reservations.grant(r, more, 0)
	return Reservation{Bytes: had, Quota: now.quota, Contested: now.left >= o.Least}, err
}

// vacancy is the room of a bucket, in bytes.
type vacancy struct {
	left  int64 // if nothing were reserved
	open  int64 // beside all that is reserved or asked for; may be below 0
	quota bool  // the quota says so, not the disks
}

// unreserved is the room of a bucket, as it was after a time; the zero time: lately.
func (enf *Enforcer) unreserved(ctx context.Context, bucket object.InodeID, quotaOnly bool, since time.Time) (vacancy, error) {
	v := vacancy{left: math.MaxInt64 / 4, open: math.MaxInt64 / 4}
	q, there, err := enf.QuotaAt(ctx, bucket)
	if err != nil {
		return v, err
	}
	if there && q.Bytes > 0 {
		left, open, err := enf.left(ctx, q, since)
		if err != nil {
			return v, err
		}
		v = vacancy{left: left.Bytes, open: open, quota: true}
	}
	if quotaOnly {
		return v, nil
	}
	scheme, err := enf.schemeAt(ctx, bucket)
	if err != nil {
		return v, err
	}
	u, kept, err := enf.capacity(ctx, scheme, since)
	free := int64(min(u.FreeBytes, math.MaxInt64/4))
	return vacancy{left: min(v.left, free), open: min(v.open, free-kept), quota: v.quota && v.open <= free-kept}, err
}

// reservedIn is how many bytes are reserved in a bucket at all nodes, by news as of othersRoom.
func (enf *Enforcer) reservedIn(ctx context.Context, bucket object.InodeID, since time.Time) int64 {
	return sumReserved(enf.reservations.list(), enf.othersRoom(ctx, since), func(r reserved) bool { return r.Bucket == bucket })
}

// sumReserved sums up the reservations that count. A session that went to another node has left one behind: each counts once, as it
// is at this node, or else as the largest.
func sumReserved(own []reserved, others map[control.NodeID]roomNews, counts func(reserved) bool) (sum int64) {
	bytes := map[reservationKey]int64{}
	for _, news := range others {
		for _, r := range news.Reserved {
			if key := (reservationKey{r.Session, r.Bucket}); counts(r) {
				bytes[key] = max(bytes[key], r.Bytes)
			}
		}
	}
	for _, r := range own {
		if counts(r) {
			bytes[reservationKey{r.Session, r.Bucket}] = r.Bytes
		}
	}
	for _, b := range bytes {
		sum += b
	}
	return sum
}

// ChargeReserved is spend for a write, of which the reservation of ctx's session takes what it can. Unless it uses that, it only looks whether it would fit.
func (enf *Enforcer) ChargeReserved(ctx context.Context, mut coord.Mutation, g Growth, uses bool) (done func(), err error) {
	covered, used := enf.covered(ctx, mut, g)
	g.Bytes -= covered
	judged, err := enf.Charge(ctx, g)
	if err != nil {
		used(true)
		return nil, err
	}
	return func() { judged(); used(!uses) }, nil
}

// covered takes what it can of a growth off the reservation of ctx's session, and returns how many bytes. Call done when the change was
// made or not; back: it was not even tried.
func (enf *Enforcer) covered(ctx context.Context, mut coord.Mutation, g Growth) (bytes int64, done func(back bool)) {
	t := mut.LogToken()
	if t == nil || g.Bytes <= 0 || !enf.reservations.any() {
		return 0, func(bool) {}
	}
	home, _ := enf.Paths.ChargedBucket(ctx, g.In) // who judges it hears of the error
	return enf.reservations.use(reservationKey{t.Session, cmp.Or(home, object.RootInode)}, g.Bytes, enf.Cluster.Quota(home).Bytes)
}

// reserved is a reservation as others hear of it.
type reserved struct {
	Session object.ClientID `cbor:"1,keyasint"`
	Bucket  object.InodeID  `cbor:"2,keyasint"`
	Bytes   int64           `cbor:"3,keyasint"`
	OnDisks bool            `cbor:"4,keyasint,omitempty"`
}

type reservationKey struct {
	session object.ClientID
	bucket  object.InodeID
}

// reservation is a session's room in a bucket, in bytes. To others all three count.
type reservation struct {
	bytes   int64 // that its writes may use
	asked   int64 // beyond that, and not decided yet
	used    int64 // by changes under way
	quota   int64 // under which it was granted: under another one it covers nothing
	onDisks bool
	until   time.Time
}

// reservations are those that were made at this node. Safe for concurrent use.
type reservations struct {
	mu  sync.Mutex // guards them all
	all map[reservationKey]*reservation
}

// sweep drops those that have lapsed, or have nothing. The lock is held.
func (rs *reservations) sweep() {
	now := time.Now()
	maps.DeleteFunc(rs.all, func(_ reservationKey, r *reservation) bool {
		if now.After(r.until) {
			r.bytes = 0
		}
		return r.bytes+r.asked+r.used == 0
	})
}

func (rs *reservations) any() bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return len(rs.all) > 0
}

func (rs *reservations) of(key reservationKey) int64 {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r := rs.all[key]; r != nil {
		return r.bytes
	}
	return 0
}

func (rs *reservations) list() (all []reserved) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.sweep()
	for key, r := range rs.all {
		all = append(all, reserved{key.session, key.bucket, r.bytes + r.asked + r.used, r.onDisks})
	}
	return all
}

// ask renews a reservation, and lowers it to want. Where that is more than it has, grant has to follow.
func (rs *reservations) ask(key reservationKey, want, quota int64, onDisks bool) (r *reservation, more int64, err error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.sweep()
	if r = rs.all[key]; r == nil {
		beside := 0
		for k := range rs.all {
			if k.bucket == key.bucket {
				beside++
			}
		}
		if len(rs.all) >= maxReservations || beside >= maxOfABucket {
			return nil, 0, object.Errorf(object.KindBusy, "this node keeps %d reservations already, %d in this bucket: ask another one, or write without", len(rs.all), beside)
		}
		if rs.all == nil {
			rs.all = map[reservationKey]*reservation{}
		}
		r = &reservation{}
		rs.all[key] = r
	}
	if r.quota != quota {
		r.bytes, r.quota = 0, quota
	}
	r.bytes, r.onDisks, r.until = min(r.bytes, want), onDisks, time.Now().Add(reservationLease)
	more = want - r.bytes
	r.asked += more
	return r, more, nil
}

// grant decides how much a reservation gets of what was asked for.
func (rs *reservations) grant(r *reservation, asked, got int64) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r.asked, r.bytes, r.until = r.asked-asked, r.bytes+got, time.Now().Add(reservationLease)
}

// use is Node.covered.
func (rs *reservations) use(key reservationKey, bytes, quota int64) (int64, func(back bool)) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.all[key]
	if r == nil || r.quota != quota || time.Now().After(r.until) {
		return 0, func(bool) {}
	}
	bytes = min(bytes, r.bytes)
	r.bytes, r.used = r.bytes-bytes, r.used+bytes
	return bytes, func(back bool) {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		if r.used -= bytes; back {
			r.bytes += bytes
		}
	}
}
