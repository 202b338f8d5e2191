package quota

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

// chargeBySum admits a growth while a node's release lacks grants. Unless the session's reservation
// covers it, it sums the reservations and the usage. Several nodes together can exceed the quota by
// their changes in flight.
func (enf *Enforcer) chargeBySum(ctx context.Context, mut txn.Mutation, q control.Quota, g Growth) (done func(), err error) {
	d, a := enf.newDemand(q, g), enf.account(q.Bucket)
	if g.Accepted {
		d.need = d.need.Over(namespace.Usage{Bytes: enf.reservations.granted(reservationKey{mut.Token.Session, q.Bucket})})
	}
	for attempt := 0; ; attempt++ {
		need := d.need
		done = func() { a.addInFlight(namespace.Usage{}.Minus(need)); enf.consumeReservation(ctx, mut, g) }
		// Each is read before the next, so that a change that moves on meanwhile counts at least once.
		others := a.addInFlight(need).Minus(need)
		if need == (namespace.Usage{}) {
			return done, nil
		}
		others.Bytes += enf.reservedIn(ctx, q.Bucket, time.Now())
		left, err := enf.remaining(ctx, q, time.Now())
		if err == nil && need.Fits(left.Minus(others)) {
			return done, nil
		}
		switch a.addInFlight(namespace.Usage{}.Minus(need)); {
		case err != nil:
		case d.freed != nil:
			err = d.deductFreed(ctx)
		case need.Fits(left) && time.Since(d.arrived) < quotaWait:
			err = background.Backoff(ctx, attempt)
		default:
			err = errQuota(q, need, left.Minus(others))
		}
		if err != nil {
			return nil, err
		}
	}
}

func (a *account) addInFlight(u namespace.Usage) (total namespace.Usage) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.inFlight = a.inFlight.Plus(u)
	return a.inFlight
}
