package quota

import (
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The cluster tests of package replication reach private state through these functions.

// SetReservationExpiry makes all reservations at this node expire at a time.
func SetReservationExpiry(enf *Enforcer, at time.Time) {
	enf.reservations.mu.Lock()
	defer enf.reservations.mu.Unlock()
	for _, r := range enf.reservations.all {
		r.until = at
	}
}

// ExpireUsage makes the last sum of a bucket's usage stale.
func ExpireUsage(enf *Enforcer, bucket object.InodeID) {
	b := enf.budget(bucket)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sumEnded = time.Time{}
}

// RequestReservation leaves a new session's request undecided until refuse is called.
func RequestReservation(enf *Enforcer, bucket object.InodeID, bytes, quota int64) (refuse func(), err error) {
	r, _, err := enf.reservations.request(reservationKey{types.RandomID(), bucket}, bytes, quota, false)
	return func() { enf.reservations.grant(r, bytes, 0) }, err
}
