package quota

import (
	"context"
	"math"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A bucket's first quota of bytes finds mounts with data that no grant covers. See DESIGN.md, "A new quota".

const (
	// graceBytes bounds that data, for all clients together, and graceLife the time in which they claim it.
	graceBytes = 1 << 30
	graceLife  = 10 * time.Minute
)

// GraceFor returns the grace that goes with a change of a bucket's quota to so many bytes. There is none
// if the usage is unknown, since that must not keep an administrator from limiting the bucket.
func (enf *Enforcer) GraceFor(ctx context.Context, bucket object.InodeID, bytes int64) control.Grace {
	if bytes == 0 || !enf.Cluster.Uses(formats.Rules25) {
		return control.Grace{}
	}
	if was, _ := enf.Cluster.State().Quota(bucket); was.Bytes > 0 {
		return was.Grace
	}
	t, err := enf.tally(ctx, bucket, time.Now())
	if err != nil || t.used == (BucketHoldings{}) {
		return control.Grace{}
	}
	// Other writers may fill the quota before a mount learns of it.
	full := min(max(t.used.Usage.Bytes, bytes), math.MaxInt64-graceBytes)
	return control.Grace{Ceiling: full + graceBytes, Until: enf.Cluster.Now().Add(graceLife).UnixNano()}
}

// withGrace returns the quota against which a request is granted, and the request as that allows it.
func (enf *Enforcer) withGrace(q control.Quota, o ReserveOptions) (control.Quota, ReserveOptions) {
	if o.Accepted && q.Bytes < q.Grace.Ceiling && enf.Cluster.Now().UnixNano() < q.Grace.Until {
		q.Bytes, o.Most = q.Grace.Ceiling, o.Least
	}
	return q, o
}
