package snapshots

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// plan sums what a restore would add to its target. It is safe for concurrent use.
type plan struct {
	mu        sync.Mutex
	growth    namespace.Usage
	added     namespace.Usage           // the growth before removals, less what prepay has spent
	inPlace   namespace.Usage           // the part of added that only replaces as much
	lean      bool                      // added lacks inPlace
	encrypted int64                     // bytes that are stored again
	unlinked  map[object.InodeID]uint32 // the names that files with several have lost
}

func newPlan() *plan { return &plan{unlinked: map[object.InodeID]uint32{}} }

// add counts a new inode. inPlace is as restorer.isInPlace returns.
func (p *plan) add(n *object.Inode, reencrypted, inPlace bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	size := namespace.Usage{Bytes: n.Blocks, Inodes: 1}
	if p.growth, p.added = p.growth.Plus(size), p.added.Plus(size); inPlace {
		p.inPlace = p.inPlace.Plus(size)
	}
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

// makeLean leaves the writes that only replace as much to be charged one by one, as ordinary overwrites.
// It reports whether that lowers the peak.
func (p *plan) makeLean() bool {
	if p.lean {
		return false
	}
	p.added, p.lean = p.added.Minus(p.inPlace), true
	return p.inPlace != namespace.Usage{}
}

// charge sets aside the growth and the peak of r.paid. The caller must call done when the restore has ended.
func (r *restorer) charge(ctx context.Context) (done func(), err error) {
	g := quota.Growth{In: r.target.Root, Usage: r.paid.growth}
	if done, err = r.Quota.ChargePeak(ctx, g, r.paid.added); object.IsKind(err, object.KindQuota) && r.paid.makeLean() {
		return r.Quota.ChargePeak(ctx, g, r.paid.added)
	}
	return done, err
}

// isInPlace reports whether writing n frees at least as much, by replacing have, which may be nil.
func (r *restorer) isInPlace(n, have *object.Inode) bool {
	return have != nil && have.Nlink == 1 && have.Blocks >= n.Blocks && r.Cluster.Versioning(r.target.Root) == nil
}

// mutationFor returns the mutation that restores an inode in place of have, which may be nil. Permissions
// and the target can change after the plan, so what exceeds it is charged like any other write.
func (r *restorer) mutationFor(n, have *object.Inode) txn.Mutation {
	if r.paid == nil || r.paid.lean && r.isInPlace(n, have) {
		return txn.Mutation{}
	}
	return txn.Mutation{Prepaid: r.paid.prepay(n)}
}

// remove counts the loss of one name of n, which may be nil, in a bucket with versioning v.
func (p *plan) remove(n *object.Inode, bucket object.InodeID, v *control.Versioning) {
	if n == nil || n.Bucket != bucket || member.SavesVersion(v, n) {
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

// checkFit fails if the target would end beyond its quota or pass twice that on the way, or if the disks
// lack the space. As for any write, a bucket that is beyond its quota may change as long as it does
// not grow. It may make the plan lean.
func (r *restorer) checkFit(ctx context.Context, p *plan) error {
	final := p.growth
	if r.target.Root != 0 {
		used, err := r.usage(ctx)
		if err != nil {
			return err
		}
		final = final.Plus(used)
		// A bucket beyond its quota may lack the allowance, but accepts ordinary overwrites that do not grow.
		if q := r.target.Quota; q.Bytes > 0 && used.Bytes > q.Bytes || q.Inodes > 0 && used.Inodes > q.Inodes {
			p.makeLean()
		}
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
	overshoots := func(what string, would, quota int64) error {
		return object.Errorf(object.KindQuota, "nothing was changed, because a restore writes before it deletes, so bucket %s would pass through %d %s, "+
			"more than twice its quota of %d: complete an interrupted restore, or delete files first", r.target.Name, would, what, quota)
	}
	peak := final.Minus(p.growth).Plus(p.added)
	switch q := r.target.Quota; {
	case q.Bytes > 0 && p.growth.Bytes > 0 && final.Bytes > q.Bytes:
		return exceeds("bytes", final.Bytes, q.Bytes)
	case q.Inodes > 0 && p.growth.Inodes > 0 && final.Inodes > q.Inodes:
		return exceeds("files and directories", final.Inodes, q.Inodes)
	case q.Bytes > 0 && p.added.Bytes > 0 && peak.Bytes-q.Bytes > q.Bytes:
		return overshoots("bytes", peak.Bytes, q.Bytes)
	case q.Inodes > 0 && p.added.Inodes > 0 && peak.Inodes-q.Inodes > q.Inodes:
		return overshoots("files and directories", peak.Inodes, q.Inodes)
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
