package quota

import (
	"cmp"
	"context"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A mount acknowledges write(2) before it sends the bytes, so it first reserves space. A quota is
// reserved by a grant. Disk space is reserved in the memory of one node, which reports that to the
// others. See DESIGN.md, "Reservations".

const (
	// reservationLease is how long a reservation lasts without renewal.
	reservationLease = 10 * time.Second
	// maxReservations bounds a node's reservations, and maxBucketReservations those for one bucket.
	maxReservations, maxBucketReservations = 4096, 256
	// Beyond its need, a session gets at most 1/spareDivisor of the remaining space.
	spareDivisor = 4
)

// ReserveOptions gives the bytes to reserve in total, including those already reserved.
type ReserveOptions struct {
	Least, Most int64
	// LeastFiles and MostFiles are the same for files and directories, which only a quota limits.
	LeastFiles, MostFiles int64
	// Accepted says that the client has acknowledged Least bytes already. See grace.go.
	Accepted bool
	// Tenant names the client's user if that may write only some buckets. See tenant.go.
	Tenant string
}

// Reservation is the result of Reserve.
type Reservation struct {
	Bytes int64 // reserved now; less than Least means refused
	// After a refusal, Quota reports that the bucket's quota is the limit, not the disks. Contested
	// reports that only other reservations, which may be released, are in the way.
	Quota, Contested bool
	Files            int64 // as Bytes
	// Recalling reports that the refusal ends once other clients have returned their spare, or the
	// grants of those that have not renewed since the recall have lapsed.
	Recalling bool
	// Anywhere reports that writes through any node consume it, not only those through this one.
	Anywhere bool
	// Versioned reports that overwrites consume it too.
	Versioned bool
	// Granted reports that it is a grant of a quota, even if the disks are low and it is not Anywhere.
	Granted bool
}

// Reserve sets how much space in dir's bucket is reserved for the client, for 10 s. Its writes consume
// it, and no quota refuses them until it is used up. Other reservations cannot take the space, nor
// can other writes if there is a quota.
//
// A refusal keeps the previous reservation, up to Least. Reserve returns KindInvalid for a missing
// token or invalid sizes, and KindBusy if there are too many reservations.
func (enf *Enforcer) Reserve(ctx context.Context, mut txn.Mutation, dir object.InodeID, o ReserveOptions) (Reservation, error) {
	valid := func(least, most int64) bool { return 0 <= least && least <= most && most <= object.MaxFileSize }
	if mut.Token.Session.IsZero() || !valid(o.Least, o.Most) || !valid(o.LeastFiles, o.MostFiles) {
		return Reservation{}, object.Errorf(object.KindInvalid,
			"a reservation needs a session's token, and 0 <= least <= most <= %d for bytes and for files", int64(object.MaxFileSize))
	}
	if err := enf.Coord.ConfirmSettingsIn(ctx, dir.Partition()); err != nil {
		return Reservation{}, err
	}
	owner, err := enf.bucketOf(ctx, dir)
	if err != nil {
		return Reservation{}, err
	}
	key := reservationKey{mut.Token.Session, cmp.Or(owner, object.RootInode)}
	q, ok, err := enf.QuotaAt(ctx, key.bucket)
	if err != nil {
		return Reservation{}, err
	}
	r := Reservation{Bytes: o.Most, Files: o.MostFiles}
	if ok {
		if r, err = enf.reserveGrant(ctx, mut, q, o); err != nil || r.Bytes < o.Least {
			return r, err
		}
	}
	scheme, err := enf.schemeAt(ctx, key.bucket)
	if err != nil {
		return r, err
	}
	if ok || o.Tenant != "" {
		if _, low := enf.FreeDisks(ctx, scheme); !low {
			return r, nil
		}
	}
	o.Most = r.Bytes
	disks, err := enf.reserveHere(ctx, key, scheme, o)
	r.Bytes, r.Anywhere = disks.Bytes, false
	if disks.Bytes < o.Least {
		r.Quota, r.Contested = false, disks.Contested
	}
	return r, err
}

// reserveHere makes a reservation in this node's memory.
func (enf *Enforcer) reserveHere(ctx context.Context, key reservationKey, scheme object.Scheme, o ReserveOptions) (Reservation, error) {
	want, tenant := o.Least, tenantOf(o.Tenant)
	var share int64
	if o.Most > o.Least || tenant != 0 {
		estimate, err := enf.headroomOf(ctx, scheme, tenant, time.Time{})
		if err != nil {
			return Reservation{}, err
		}
		has := enf.reservations.granted(key)
		want += min(o.Most-o.Least, max(0, estimate.available+has-o.Least)/spareDivisor)
		share = estimate.left
	}
	// Record the request before polling the other nodes, so that of two requests for the last space
	// at least one sees the other.
	r, had, more, err := enf.reservations.request(key, want, tenant, share)
	if err != nil || more == 0 {
		return Reservation{Bytes: had, Contested: had < o.Least && share >= o.Least}, err
	}
	now, err := enf.headroomOf(ctx, scheme, tenant, time.Now())
	if got := min(more, now.available+more); err == nil && had+got >= o.Least {
		enf.reservations.grant(r, more, max(0, got))
		return Reservation{Bytes: had + max(0, got)}, nil
	}
	enf.reservations.grant(r, more, 0)
	return Reservation{Bytes: had, Contested: now.left >= o.Least}, err
}

// headroom is the disk space that a client can reserve, in bytes.
type headroom struct {
	left      int64 // ignoring reservations
	available int64 // after all reservations and requests; may be negative
}

// headroomOf returns the headroom for data of a scheme. tenant may be 0, and since is as for remoteSpace.
func (enf *Enforcer) headroomOf(ctx context.Context, scheme object.Scheme, tenant tenantID, since time.Time) (headroom, error) {
	u, reserved, err := enf.capacity(ctx, scheme, since)
	free := int64(min(u.FreeBytes, math.MaxInt64/4))
	h := headroom{left: free, available: free - reserved.all}
	if tenant != 0 {
		h = h.ofTenant(reserved.byTenant[tenant])
	}
	return h, err
}

// reservedBytes is how much disk space is reserved or requested.
type reservedBytes struct {
	all      int64
	byTenant map[tenantID]int64
}

// sumReserved sums the reservations of disk space. A session that switched nodes leaves a
// reservation behind, so each counts once: with this node's value, or else with the largest.
func sumReserved(own []reservationInfo, others map[control.NodeID]spaceReport) reservedBytes {
	counted := map[reservationKey]reservationInfo{}
	for _, report := range others {
		for _, r := range report.Reserved {
			if key := (reservationKey{r.Session, r.Bucket}); r.OnDisks && r.Bytes > counted[key].Bytes {
				counted[key] = r
			}
		}
	}
	for _, r := range own {
		counted[reservationKey{r.Session, r.Bucket}] = r
	}
	sum := reservedBytes{byTenant: map[tenantID]int64{}}
	for _, r := range counted {
		sum.all += r.Bytes
		sum.byTenant[r.Tenant] += r.Bytes
	}
	return sum
}

// consumeReservation deducts a change that has ended from its session's reservation at this node.
func (enf *Enforcer) consumeReservation(ctx context.Context, mut txn.Mutation, g Growth) {
	if g.Accepted && enf.reservations.hasAny() {
		bucket, _ := enf.Paths.ChargedBucket(ctx, g.In) // otherwise the next renewal lowers it
		enf.reservations.consume(reservationKey{mut.Token.Session, cmp.Or(bucket, object.RootInode)}, g.Bytes)
	}
}

// reservationInfo is a reservation as reported to other nodes.
type reservationInfo struct {
	Session object.ClientID `cbor:"1,keyasint"`
	Bucket  object.InodeID  `cbor:"2,keyasint"`
	Bytes   int64           `cbor:"3,keyasint"`
	// OnDisks is false only in the reports of 0.5.0, for a reservation that takes no disk space.
	OnDisks bool `cbor:"4,keyasint,omitempty"`
	// Tenant is reported since formats.Rules25.
	Tenant tenantID `cbor:"5,keyasint,omitempty"`
}

type reservationKey struct {
	session object.ClientID
	bucket  object.InodeID
}

// reservation is a session's space in a bucket. Other sessions see bytes+requested as taken.
type reservation struct {
	bytes     int64 // available to the session's writes
	requested int64 // requested in addition, and not yet decided
	tenant    tenantID
	until     time.Time
}

// reservations is the table of this node's reservations. It is safe for concurrent use.
type reservations struct {
	mu  sync.Mutex // guards the map and its values
	all map[reservationKey]*reservation
}

// sweep drops expired and empty reservations. The caller holds rs.mu.
func (rs *reservations) sweep() {
	now := time.Now()
	maps.DeleteFunc(rs.all, func(_ reservationKey, r *reservation) bool {
		if now.After(r.until) {
			r.bytes = 0
		}
		return r.bytes+r.requested == 0
	})
}

func (rs *reservations) hasAny() bool {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return len(rs.all) > 0
}

func (rs *reservations) granted(key reservationKey) int64 {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r := rs.all[key]; r != nil && time.Now().Before(r.until) {
		return r.bytes
	}
	return 0
}

func (rs *reservations) list() (all []reservationInfo) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.sweep()
	for key, r := range rs.all {
		all = append(all, reservationInfo{key.session, key.bucket, r.bytes + r.requested, true, r.tenant})
	}
	return all
}

// request renews a reservation and lowers it to want, which leaves had. If want is higher, it requests
// more, and the caller must call grant.
//
// Even a request that will be refused takes space from others until then. So a tenant requests only as
// much as keeps all of its reservations and requests within share.
func (rs *reservations) request(key reservationKey, want int64, tenant tenantID, share int64) (r *reservation, had, more int64, err error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.sweep()
	if r = rs.all[key]; r == nil {
		inBucket := 0
		for k := range rs.all {
			if k.bucket == key.bucket {
				inBucket++
			}
		}
		if len(rs.all) >= maxReservations || inBucket >= maxBucketReservations {
			return nil, 0, 0, object.Errorf(object.KindBusy,
				"this node already has %d reservations, %d in this bucket: try another node, or write without one", len(rs.all), inBucket)
		}
		if rs.all == nil {
			rs.all = map[reservationKey]*reservation{}
		}
		r = &reservation{}
		rs.all[key] = r
	}
	r.bytes, r.tenant, r.until = min(r.bytes, want), tenant, time.Now().Add(reservationLease)
	more = want - r.bytes
	if tenant != 0 {
		more = min(more, max(0, share-rs.takenBy(tenant)))
	}
	r.requested += more
	return r, r.bytes, more, nil
}

// takenBy sums a tenant's reservations and requests. The caller holds rs.mu.
func (rs *reservations) takenBy(tenant tenantID) (sum int64) {
	for _, r := range rs.all {
		if r.tenant == tenant {
			sum += r.bytes + r.requested
		}
	}
	return sum
}

// grant resolves a request by adding got bytes to the reservation.
func (rs *reservations) grant(r *reservation, requested, got int64) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r.requested, r.bytes, r.until = r.requested-requested, r.bytes+got, time.Now().Add(reservationLease)
}

func (rs *reservations) consume(key reservationKey, bytes int64) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r := rs.all[key]; r != nil {
		r.bytes -= min(bytes, r.bytes)
	}
}
