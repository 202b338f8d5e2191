package quota

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxUsageViews is how many partitions are read at a time.
const maxUsageViews = 16

// ReporterDeps is everything that a Reporter uses.
type ReporterDeps struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Paths      *paths.Resolver
}

// Reporter reports what many buckets store, with one view of each partition.
// It is safe for concurrent use.
type Reporter struct {
	ReporterDeps
	reading chan struct{} // semaphore, held while a page of versions is read

	mu       sync.Mutex // guards the counts in versions
	versions cache.LRU[object.InodeID, *versionCount]
}

// NewReporter returns a reporter that has counted nothing yet.
func NewReporter(d ReporterDeps) *Reporter {
	return &Reporter{ReporterDeps: d, reading: make(chan struct{}, 1), versions: cache.NewLRU[object.InodeID, *versionCount](maxCounted)}
}

// Stored is what one bucket stores.
type Stored struct {
	namespace.Holdings
	Retained int64 // bytes that only its snapshots have
}

// All returns what each bucket stores, by root directory. It fails if a partition does not respond.
func (rep *Reporter) All(ctx context.Context) (map[object.InodeID]Stored, error) {
	var mu sync.Mutex
	sums := map[object.InodeID]Stored{}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxUsageViews)
	for id := range rep.Coord.PartitionIDs(txn.FirstData) {
		g.Go(func() error {
			var holdings map[object.InodeID]namespace.Holdings
			var retained map[object.InodeID]int64
			err := rep.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
				holdings, retained, err = v.AllHoldings()
				return err
			})
			mu.Lock()
			defer mu.Unlock()
			for root, h := range holdings {
				sums[root] = Stored{sums[root].Add(h), sums[root].Retained}
			}
			for root, bytes := range retained {
				sums[root] = Stored{sums[root].Holdings, sums[root].Retained + bytes}
			}
			return err
		})
	}
	return sums, object.WithOp(g.Wait(), "usage", "", "")
}
