// Package usage serves who stores what and who is busy, as reports and as metrics.
package usage

import (
	"context"
	"maps"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what the package uses of the node.
type Node interface {
	Buckets(ctx context.Context) ([]replication.Bucket, error)
	Busiest(ctx context.Context, minutes int64) replication.Busiest
	LeadsControlGroup() bool
	StoredByBucket(ctx context.Context) (map[object.InodeID]replication.StoredInBucket, error)
	TrafficTotals(most int) (users, buckets replication.TrafficTotals)
	VersionCounts(ctx context.Context, roots []object.InodeID) map[object.InodeID]int64
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node  Node
	IO    *rest.IO
	Guard *guard.Guard
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", "/usage", rest.Counted, rest.AnyUser, s.report)
	handle("GET", "/cluster/busiest", rest.Counted, rest.Read, s.busiest)
}

// report is GET /usage.
func (s *Service) report(c *gin.Context) error {
	ctx := c.Request.Context()
	buckets, err := s.Node.Buckets(ctx)
	if err == nil {
		buckets, err = s.Guard.Readable(c, buckets)
	}
	if err != nil {
		return object.WithOp(err, "usage", "", "")
	}
	// As for GET /buckets/BUCKET, a session that is confined to a prefix does not see the totals.
	buckets = slices.DeleteFunc(buckets, func(b replication.Bucket) bool {
		return rest.Caller(c).CheckWholeBucket(c.Request, b.Name, "s3:ListBucket") != nil
	})
	stored, err := s.Node.StoredByBucket(ctx)
	if err != nil {
		return err
	}
	list := describe(ctx, s.Node, buckets, stored)
	return s.IO.WriteJSON(c, http.StatusOK, api.UsageReport{Time: time.Now().UTC(), Buckets: list, Owners: byOwner(list)})
}

func figuresOf(b replication.Bucket, s replication.StoredInBucket) api.UsageFigures {
	return api.UsageFigures{Bytes: s.Bytes, Files: s.Inodes, SnapshotBytes: s.Retained, UploadBytes: s.Uploads.Bytes,
		NamelessBytes: s.Nameless.Bytes, Quota: api.Quota{Bytes: b.Quota.Bytes, Files: b.Quota.Inodes, SnapshotBytes: b.Quota.SnapshotBytes}}
}

// describe returns the figures of buckets, with the counts of their versions.
func describe(ctx context.Context, node Node, buckets []replication.Bucket, stored map[object.InodeID]replication.StoredInBucket) []api.UsageOfBucket {
	roots := make([]object.InodeID, len(buckets))
	for i, b := range buckets {
		roots[i] = b.Root
	}
	versions, list := node.VersionCounts(ctx, roots), make([]api.UsageOfBucket, len(buckets))
	for i, b := range buckets {
		list[i] = api.UsageOfBucket{Bucket: api.Name(b.Name), Owner: b.Owner, UsageFigures: figuresOf(b, stored[b.Root])}
		if count, counted := versions[b.Root]; counted {
			list[i].Versions = &count
		}
	}
	return list
}

func byOwner(buckets []api.UsageOfBucket) []api.UsageOfOwner {
	sums := map[string]api.UsageOfOwner{}
	for _, b := range buckets {
		sum, found := sums[b.Owner]
		if found {
			b.UsageFigures = add(sum.UsageFigures, b.UsageFigures)
		}
		sums[b.Owner] = api.UsageOfOwner{Owner: b.Owner, Buckets: sum.Buckets + 1, UsageFigures: b.UsageFigures}
	}
	list := []api.UsageOfOwner{}
	for _, owner := range slices.Sorted(maps.Keys(sums)) {
		list = append(list, sums[owner])
	}
	return list
}

func add(a, b api.UsageFigures) api.UsageFigures {
	quotas := func(a, b int64) int64 {
		if a == 0 || b == 0 {
			return 0
		}
		return a + min(b, math.MaxInt64-a)
	}
	sum := api.UsageFigures{Bytes: a.Bytes + b.Bytes, Files: a.Files + b.Files, SnapshotBytes: a.SnapshotBytes + b.SnapshotBytes,
		UploadBytes: a.UploadBytes + b.UploadBytes, NamelessBytes: a.NamelessBytes + b.NamelessBytes,
		Quota: api.Quota{Bytes: quotas(a.Quota.Bytes, b.Quota.Bytes), Files: quotas(a.Quota.Files, b.Quota.Files),
			SnapshotBytes: quotas(a.Quota.SnapshotBytes, b.Quota.SnapshotBytes)}}
	if a.Versions != nil && b.Versions != nil {
		sum.Versions = new(*a.Versions + *b.Versions)
	}
	return sum
}

// busiestTenants is the response to GET /cluster/busiest.
type busiestTenants struct {
	Times    []time.Time     `json:"times"`
	Users    []tenantHistory `json:"users"`
	Buckets  []tenantHistory `json:"buckets"`
	Problems []string        `json:"problems,omitempty"`
}

type tenantHistory struct {
	Name         string    `json:"name"`
	Requests     int64     `json:"requests"`
	Refused      int64     `json:"refused"`
	Failed       int64     `json:"failed"`
	Sent         int64     `json:"sent"`
	Received     int64     `json:"received"`
	RequestRates []float64 `json:"request_rates"`
	ByteRates    []float64 `json:"byte_rates"`
}

// busiest is GET /cluster/busiest?minutes=.
func (s *Service) busiest(c *gin.Context) error {
	minutes, err := httpx.IntParam(rest.Query(c), "minutes", 60, 1, 60)
	if err != nil {
		return err
	}
	b := s.Node.Busiest(c.Request.Context(), minutes)
	return s.IO.WriteJSON(c, http.StatusOK, busiestTenants{b.Times, historiesOf(b.Users), historiesOf(b.Buckets), b.Problems})
}

func historiesOf(list []replication.TenantHistory) []tenantHistory {
	out := make([]tenantHistory, len(list))
	for i, t := range list {
		out[i] = tenantHistory{t.Name, t.Sum.Requests, t.Sum.Refused, t.Sum.Failed, t.Sum.Sent, t.Sum.Received, t.RequestRates, t.ByteRates}
	}
	return out
}
