package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// HeaderGrant has the secret of a client's quota grants: 32 random hexadecimal digits, or NoGrant
// in a request that is not to spend them. It has no prefix, so nodes without grants ignore it.
const HeaderGrant, NoGrant = "Quota-Grant", "none"

// HeaderAccepted is "true" for ReserveRequest.Accepted. It has no prefix either.
const HeaderAccepted = "Quota-Accepted"

type grantKey struct{}

// WithGrant makes the calls with ctx those of a client that reserves all it writes or queues under a
// quota. Records then have RoomIn wherever a quota applies, and Room only if the disks are low. The
// secret identifies its reservations in the place of its session; "" spends none of them.
func WithGrant(ctx context.Context, secret string) context.Context {
	return context.WithValue(ctx, grantKey{}, cmp.Or(secret, NoGrant))
}

func setGrant(ctx context.Context, h http.Header) {
	if secret, ok := ctx.Value(grantKey{}).(string); ok {
		h.Set(HeaderGrant, secret)
	}
}

// Reserve reserves space for this client's writes in the bucket of a directory, for 10 s. It asks
// for a total of least bytes, and for up to most if space is plentiful. If least is not available,
// the reservation does not grow. Writes consume it.
func (c *Client) Reserve(ctx context.Context, dir object.InodeID, least, most int64) (r Reservation, err error) {
	return c.ReserveFiles(ctx, dir, ReserveRequest{Least: least, Most: most})
}

// ReserveFiles is Reserve for bytes and files. Ask for files only where a directory's record has RoomIn.
func (c *Client) ReserveFiles(ctx context.Context, dir object.InodeID, want ReserveRequest) (r Reservation, err error) {
	k, err := (&call{op: "reserve", method: "POST", path: "/fs/dirs/" + dir.String() + "/room", mutation: true}).withJSON(want)
	if err != nil {
		return r, err
	}
	if want.Accepted {
		k.set(HeaderAccepted, "true")
	}
	if err = c.doJSON(ctx, k, &r); !r.Anywhere {
		k.affinity = reservationAffinity
		c.leaders.noteAffinity(k)
	}
	return r, err
}
