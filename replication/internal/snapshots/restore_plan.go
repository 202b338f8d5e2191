package snapshots

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// plan sums what a restore would add to its target. It is safe for concurrent use.
type plan struct {
	mu        sync.Mutex
	growth    namespace.Usage
	added     namespace.Usage           // the growth before removals, less what prepay has spent
	encrypted int64                     // bytes that are stored again
	unlinked  map[object.InodeID]uint32 // the names that files with several have lost
}

func newPlan() *plan { return &plan{unlinked: map[object.InodeID]uint32{}} }

// add counts a new inode.
func (p *plan) add(n *object.Inode, reencrypted bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	size := namespace.Usage{Bytes: n.Blocks, Inodes: 1}
	p.growth, p.added = p.growth.Plus(size), p.added.Plus(size)
	if reencrypted {
		p.encrypted += n.Blocks
	}
}

// prepay reports whether what is left of the plan covers a new inode, and if so spends that much.
func (p *plan) prepay(n *object.Inode) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	left := p.added.Minus(namespace.Usage{Bytes: n.Blocks, Inodes: 1})
	if left.Bytes < 0 || left.Inodes < 0 {
		return false
	}
	p.added = left
	return true
}

// mutationFor returns the mutation that restores an inode. Permissions and the target can change
// after the plan, so what exceeds it is charged like any other write.
func (r *restorer) mutationFor(n *object.Inode) coord.Mutation {
	return coord.Mutation{Prepaid: r.paid != nil && r.paid.prepay(n)}
}

// remove counts the loss of one name of n, which may be nil, in a bucket with versioning v.
func (p *plan) remove(n *object.Inode, bucket object.InodeID, v *control.Versioning) {
	if n == nil || n.Bucket != bucket || cluster.SavesVersion(v, n) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if lost := p.unlinked[n.ID] + 1; !n.IsDir() && lost < n.Nlink {
		if lost > 1 || len(p.unlinked) < maxLinked {
			p.unlinked[n.ID] = lost
		}
		return
	}
	delete(p.unlinked, n.ID)
	p.growth = p.growth.Minus(namespace.Usage{Bytes: n.Blocks, Inodes: 1})
}

// checkFit fails if the target would end beyond its quota, or the disks lack the space. As for any
// write, a bucket that is beyond its quota may change as long as it does not grow.
func (r *restorer) checkFit(ctx context.Context, p *plan) error {
	final := p.growth
	if r.target.Root != 0 {
		used, err := r.usage(ctx)
		if err != nil {
			return err
		}
		final = final.Plus(used)
	}
	if r.o.DryRun && r.o.OnUsage != nil {
		r.o.OnUsage(final)
	}
	exceeds := func(what string, would, quota int64) error {
		advice := "raise the quota (bucketdb bucket quota), or restore less"
		if r.Cluster.Versioning(r.target.Root) != nil {
			advice += "; noncurrent versions count too"
		}
		return object.Errorf(object.KindQuota, "nothing was changed, because bucket %s would end with %d %s, and its quota is %d: %s",
			r.target.Name, would, what, quota, advice)
	}
	switch q := r.target.Quota; {
	case q.Bytes > 0 && p.growth.Bytes > 0 && final.Bytes > q.Bytes:
		return exceeds("bytes", final.Bytes, q.Bytes)
	case q.Inodes > 0 && p.growth.Inodes > 0 && final.Inodes > q.Inodes:
		return exceeds("files and directories", final.Inodes, q.Inodes)
	case p.encrypted == 0:
		return nil
	}
	if err := r.Quota.CheckDisks(ctx, r.target.Scheme, p.encrypted); err != nil {
		return object.Errorf(object.KindOf(err), "nothing was changed, because the files have to be stored again to encrypt them: %w", err)
	}
	return nil
}

// usage returns the target's usage. It waits for a slow partition as long as a write would.
func (r *restorer) usage(ctx context.Context) (namespace.Usage, error) {
	for attempt, start := 0, time.Now(); ; attempt++ {
		u, err := r.Quota.BucketUsage(ctx, r.target)
		if !types.IsTransient(err) || time.Since(start) > r.Coord.Timeout() || background.Backoff(ctx, attempt) != nil {
			return u, err
		}
	}
}
