package quota

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestStorable(t *testing.T) {
	t.Parallel()
	three, coded := copies.Scheme{Data: 1, Parity: 2}, copies.Scheme{Data: 4, Parity: 2}
	for _, c := range []struct {
		room   []uint64
		scheme copies.Scheme
		want   uint64
	}{
		{[]uint64{12}, three, 12},
		{[]uint64{12, 6}, three, 6}, // both are needed
		{[]uint64{12, 12, 12}, three, 12},
		{[]uint64{0, 12, 12}, three, 12}, // a quorum has room
		{[]uint64{0, 0, 12}, three, 0},
		{[]uint64{0, 0, 0}, three, 0},
		{[]uint64{12, 12, 12, 12, 12, 12}, three, 24},
		{[]uint64{6, 6, 6, 6, 900}, three, 12}, // one copy of everything, and room left
		{[]uint64{1, 2, 900}, copies.Scheme{Data: 1}, 903},
		{[]uint64{12, 12, 12, 12, 12, 12}, coded, 48},
		{[]uint64{0, 0, 12, 12, 12, 12}, coded, 0},
	} {
		if got := storable(c.room, c.scheme); got != c.want {
			t.Errorf("%v take %d as %v, want %d", c.room, got, c.scheme, c.want)
		}
	}
}

func TestReservationsAreBounded(t *testing.T) {
	t.Parallel()
	var rs reservations
	for bucket := range object.InodeID(maxReservations/maxOfABucket + 1) {
		granted := 0
		for range maxOfABucket + 1 {
			if _, _, err := rs.ask(reservationKey{types.RandomID(), bucket}, 1, 0, true); err == nil {
				granted++
			}
		}
		if want := min(maxOfABucket, maxReservations-int(bucket)*maxOfABucket); granted != want {
			t.Fatalf("bucket %d has %d, want %d", bucket, granted, want)
		}
	}
}
