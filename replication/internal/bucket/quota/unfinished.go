package quota

import (
	"context"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file makes way in the allowance for uploads and nameless files. See "Unfinished data" in DESIGN.md.

// namelessPage is how many nameless files are examined at a time, and dismissBatch how many one entry
// dismisses.
const namelessPage, dismissBatch = 4096, 128

// withNameless returns the tally as it would be with other nameless files.
func (t *tally) withNameless(u namespace.Usage) *tally {
	other := *t
	other.used.Nameless = u
	return &other
}

// withoutUpload returns the tally as it will be once an upload has ended.
func (t *tally) withoutUpload(u namespace.Usage) *tally {
	other := *t
	other.used.Uploads = t.used.Uploads.Over(u)
	return &other
}

// namelessTakeQuota reports whether nameless files reach beyond the allowance.
func (t *tally) namelessTakeQuota(q control.Quota) bool {
	return t.headroom(q).Free.Finished() != t.withNameless(namespace.Usage{}).headroom(q).Free.Finished()
}

// clearUnfinished discounts the files that are in a demand's way although they are not open. It returns
// the tally without them, and whether the demand is worth another attempt.
func (enf *Enforcer) clearUnfinished(ctx context.Context, d *demand, t *tally) (_ *tally, cleared bool, _ error) {
	needsAllowance := d.need.Unfinished() != namespace.Usage{}
	if t.namelessTakeQuota(d.quota) || needsAllowance && t.used.Nameless != (namespace.Usage{}) {
		open, err := enf.dismissClosed(ctx, t)
		if err != nil {
			return nil, false, err
		}
		if t = t.withNameless(open.Min(t.used.Nameless)); d.need.Fits(t.headroom(d.quota).Free) {
			return t, true, nil
		}
	}
	if !needsAllowance || d.replaces == nil {
		return t, false, nil
	}
	if t.used.Uploads.Plus(t.used.Nameless).Fits(limitsOf(d.quota)) {
		if open, err := enf.isOpen(ctx, *d.replaces); err != nil || !open {
			d.need = d.need.Finished()
			return t, true, err
		}
	}
	if whole := d.need.Finished().Plus(d.need.Unfinished()); whole.Fits(t.reachable(d.quota)) { // both files fit the quota
		d.need = whole
	}
	return t, false, nil
}

func (enf *Enforcer) isOpen(ctx context.Context, at object.Spot) (bool, error) {
	file, _, err := enf.Paths.Entries(txn.PassClaims(ctx), at.Dir, at.Name)
	if err != nil || file == nil {
		return false, types.IgnoreStale(err)
	}
	open, err := enf.OpenFiles.OpenAmong(ctx, []object.InodeID{file.Inode})
	return open[file.Inode], err
}

// dismissClosed dismisses the bucket's nameless files that are not open, and returns the rest. A partition
// that does not respond counts as the tally has it.
func (enf *Enforcer) dismissClosed(ctx context.Context, t *tally) (rest namespace.Usage, _ error) {
	dismissing := enf.account(t.ledger.Bucket).dismissing
	if err := dismissing.acquire(ctx); err != nil {
		return rest, err
	}
	defer dismissing.release()
	var mu sync.Mutex // guards rest
	enf.eachPartition(func(id object.PartitionID) {
		counted := t.parts[id].used.Nameless
		if counted == (namespace.Usage{}) {
			return
		}
		if open, err := enf.dismissIn(ctx, t.ledger.Bucket, id); err == nil {
			counted = open
		}
		mu.Lock()
		defer mu.Unlock()
		rest = rest.Plus(counted)
	})
	return rest, ctx.Err()
}

// dismissIn is dismissClosed for one partition.
func (enf *Enforcer) dismissIn(ctx context.Context, bucket object.InodeID, id object.PartitionID) (rest namespace.Usage, _ error) {
	for last := object.InodeID(0); ; {
		var page []namespace.NamelessFile
		err := enf.briefly(ctx, id, func(ctx context.Context) error {
			return enf.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
				page, err = v.NamelessFiles(bucket, last, namelessPage)
				return err
			})
		})
		if err != nil || len(page) == 0 {
			return rest, err
		}
		open, err := enf.dismissAmong(ctx, id, page)
		if rest, last = rest.Plus(open), page[len(page)-1].Inode; err != nil || len(page) < namelessPage {
			return rest, err
		}
	}
}

func (enf *Enforcer) dismissAmong(ctx context.Context, id object.PartitionID, files []namespace.NamelessFile) (rest namespace.Usage, _ error) {
	inos := make([]object.InodeID, len(files))
	for i, f := range files {
		inos[i] = f.Inode
	}
	open, err := enf.OpenFiles.OpenAmong(ctx, inos)
	if err != nil {
		return rest, err
	}
	var closed []namespace.NamelessFile
	for _, f := range files {
		if open[f.Inode] {
			rest = rest.Plus(namespace.Usage{Bytes: f.Bytes, Inodes: 1})
		} else {
			closed = append(closed, f)
		}
	}
	for batch := range slices.Chunk(closed, dismissBatch) {
		err := enf.briefly(ctx, id, func(ctx context.Context) error {
			_, err := enf.Coord.Apply(ctx, id, &namespace.Command{Dismiss: &namespace.Dismiss{Files: batch}})
			return err
		})
		if err != nil {
			return rest, err
		}
	}
	return rest, nil
}

// refusal returns the error for a demand that does not fit. free ignores grants.
func (d *demand) refusal(t *tally, free namespace.Usage) error {
	if left := t.left(d.quota); !d.need.Finished().Fits(left) {
		return errQuota(d.quota, d.need.Finished(), left)
	}
	if d.need.Fits(free) {
		return errQuota(d.quota, d.need, t.reachable(d.quota))
	}
	simhook.Reach(simhook.QuotaRefused)
	if owed := t.owed.UnfinishedBytes; owed > 0 {
		return object.Errorf(object.KindQuota,
			"the bucket's files have grown by %d bytes beyond the quotas of other buckets that have links to them, which counts as "+
				"its unfinished data: free space in those buckets, or raise a quota (bucketdb bucket quota)", owed)
	}
	if !t.used.Usage.Fits(limitsOf(d.quota)) {
		return object.Errorf(object.KindQuota,
			"the bucket is over its quota, which leaves less for unfinished data: delete data, or raise the quota (bucketdb bucket quota)")
	}
	uploads, nameless := t.used.Uploads, t.used.Nameless
	return object.Errorf(object.KindQuota,
		"the bucket's unfinished uploads (%d, with %d bytes) and removed files that are still open (%d, with %d bytes) "+
			"may together take only as much as its quota allows: complete or abort uploads, close the files, or raise the quota (bucketdb bucket quota)",
		uploads.Inodes, uploads.Bytes, nameless.Inodes, nameless.Bytes)
}
