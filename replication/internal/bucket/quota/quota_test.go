package quota

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestUsableCapacityFollowsScheme(t *testing.T) {
	t.Parallel()
	three, coded := copies.Scheme{Data: 1, Parity: 2}, copies.Scheme{Data: 4, Parity: 2}
	for _, c := range []struct {
		free   []uint64
		scheme copies.Scheme
		want   uint64
	}{
		{[]uint64{12}, three, 12},
		{[]uint64{12, 6}, three, 6}, // both are needed
		{[]uint64{12, 12, 12}, three, 12},
		{[]uint64{0, 12, 12}, three, 12}, // a quorum has space
		{[]uint64{0, 0, 12}, three, 0},
		{[]uint64{0, 0, 0}, three, 0},
		{[]uint64{12, 12, 12, 12, 12, 12}, three, 24},
		{[]uint64{6, 6, 6, 6, 900}, three, 12}, // the large node stores one copy of everything
		{[]uint64{1, 2, 900}, copies.Scheme{Data: 1}, 903},
		{[]uint64{12, 12, 12, 12, 12, 12}, coded, 48},
		{[]uint64{0, 0, 12, 12, 12, 12}, coded, 0},
	} {
		if got := usableCapacity(c.free, c.scheme); got != c.want {
			t.Errorf("%v store %d as %v, want %d", c.free, got, c.scheme, c.want)
		}
	}
}

func TestReservationsAreBounded(t *testing.T) {
	t.Parallel()
	var rs reservations
	for bucket := range object.InodeID(maxReservations/maxBucketReservations + 1) {
		granted := 0
		for range maxBucketReservations + 1 {
			if _, _, _, err := rs.request(reservationKey{types.RandomID(), bucket}, 1, 0, 0); err == nil {
				granted++
			}
		}
		if want := min(maxBucketReservations, maxReservations-int(bucket)*maxBucketReservations); granted != want {
			t.Fatalf("bucket %d has %d, want %d", bucket, granted, want)
		}
	}
}

func TestPendingRequestsOfATenantShareOneBound(t *testing.T) {
	t.Parallel()
	const share = 100
	var rs reservations
	request := func(user string, want, wantMore int64) *reservation {
		t.Helper()
		r, _, more, err := rs.request(reservationKey{types.RandomID(), 1}, want, tenantOf(user), share)
		if err != nil || more != wantMore {
			t.Fatalf("%q requests %d of %d bytes, want %d: %v", user, more, want, wantMore, err)
		}
		return r
	}
	rs.grant(request("ana", 30, 30), 30, 30)
	pending := request("ana", 50, 50)
	request("ana", 50, 20)
	request("ana", 50, 0)
	request("bob", 500, share)
	request("", 500, 500)
	rs.grant(pending, 50, 0)
	request("ana", 500, 50)
}
