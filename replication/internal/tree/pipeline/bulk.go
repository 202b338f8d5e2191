package pipeline

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file deletes many files or versions with few entries. See DESIGN.md, "Deleting in bulk".

const (
	// maxBulk bounds the deletions of one entry. Each may take two of its ordinals for garbage, and two of
	// those for transactions, which are bytes.
	maxBulk = 120
	// maxBulkBytes bounds the records that they rewrite, which must fit in one transaction of the store.
	maxBulkBytes = 256 << 10
	// bulkPartitions is how many partitions one request works on at a time.
	bulkPartitions = 8
	// bulkAttempts is how often an entry is planned from the same reads.
	bulkAttempts = 3
)

// deletion is a types.Listed that can share an entry. It has either a step or a purge.
type deletion struct {
	index    int // in the request
	location *paths.Location
	bytes    int
	step     *Step
	purge    *purgePlan
	// unversioned means that the step stands for a Purge, as it can only in a bucket without versions.
	unversioned bool
	// marker is as in types.BulkOutcome. hasMarker means that it was set by a step that was not replayed.
	marker    string
	hasMarker bool
}

func (d *deletion) inode() object.InodeID {
	if d.purge != nil {
		return d.purge.target.Inode
	}
	return d.step.Named.Inode
}

// bulkGroup is what the deletions of one entry have in common.
type bulkGroup struct {
	decider object.PartitionID
	purges  bool
}

// DeleteListed deletes those of some files and noncurrent versions that can share their entries, and
// reports which. The caller deletes the others one by one, and so learns why one is refused. No
// version becomes current, and a version stays if one that precedes it in the list under the same
// key does.
//
// It needs no token, because it deletes nothing but the inodes that it is given. After an error,
// more may have been deleted than it reports.
func (p *Pipeline) DeleteListed(ctx context.Context, mut txn.Mutation, bucket string, list []types.Listed) (deleted []bool, _ error) {
	outcomes, err := p.deleteInBulk(ctx, mut, bucket, list, false)
	deleted = make([]bool, len(list))
	for i, o := range outcomes {
		deleted[i], err = o.Deleted, cmp.Or(err, o.Err)
	}
	return deleted, err
}

// DeleteKeys is DeleteListed for whatever some keys and version IDs name now. It takes only the items
// on which it has the effect of S3's DeleteObject: an Unlink that Marks, or a Purge. The caller deletes
// the others afterwards, but not one with an error, because that might store a second marker or delete
// a newer object.
func (p *Pipeline) DeleteKeys(ctx context.Context, mut txn.Mutation, bucket string, keys []types.KeyVersion) []types.BulkOutcome {
	order := make([]int, len(keys))
	for i := range order {
		order[i] = i
	}
	// The oldest version of a key has the highest ID. It goes first, so that none would become current.
	slices.SortStableFunc(order, func(a, b int) int {
		return cmp.Or(cmp.Compare(keys[a].Key, keys[b].Key), cmp.Compare(keys[b].Version, keys[a].Version))
	})
	list := make([]types.Listed, len(keys))
	for k, i := range order {
		list[k] = types.Listed{Key: keys[i].Key, Version: keys[i].Version}
	}
	sorted, _ := p.deleteInBulk(ctx, mut, bucket, list, true) // then all are left, and each reports its own failure
	outcomes := make([]types.BulkOutcome, len(keys))
	for k, i := range order {
		outcomes[i] = sorted[k]
	}
	return outcomes
}

// deleteInBulk returns an outcome for each item, also with an error, which means that it has proposed
// nothing. With byKey the items have no inodes, and are as for DeleteKeys.
func (p *Pipeline) deleteInBulk(ctx context.Context, mut txn.Mutation, bucket string, list []types.Listed, byKey bool) ([]types.BulkOutcome, error) {
	outcomes := make([]types.BulkOutcome, len(list))
	if err := p.Coord.ConfirmSettings(ctx); err != nil {
		return outcomes, err
	}
	groups, err := p.newBulkReader(bucket, mut.BypassGovernance, byKey).read(ctx, list)
	if err != nil {
		return outcomes, err
	}
	mut.Token = types.Token{}
	var g errgroup.Group
	g.SetLimit(bulkPartitions)
	for _, group := range slices.SortedFunc(maps.Values(groups), func(a, b []deletion) int { return a[0].index - b[0].index }) {
		g.Go(func() error {
			p.commitGroup(ctx, mut, bucket, group, outcomes)
			return nil
		})
	}
	return outcomes, g.Wait()
}

// commitGroup commits deletions in their order, until an entry fails. It sets their outcomes.
func (p *Pipeline) commitGroup(ctx context.Context, mut txn.Mutation, bucket string, group []deletion, outcomes []types.BulkOutcome) {
	for len(group) > 0 {
		entry := group[:fitInEntry(group)]
		count, err := p.commitBulk(ctx, mut, bucket, entry)
		if err != nil {
			if types.IsIndeterminate(err) || ctx.Err() != nil { // a refusal may be due to any of them, and leaves all
				for _, d := range entry {
					outcomes[d.index].Err = err
				}
			}
			return
		}
		for _, d := range entry[:count] {
			outcomes[d.index] = types.BulkOutcome{Deleted: true, Marker: d.marker}
		}
		group = group[count:]
	}
}

// fitInEntry returns how many deletions one entry can have, from the first on.
func fitInEntry(list []deletion) int {
	bytes := 0
	for i, d := range list {
		if bytes += d.bytes; i == maxBulk || i > 0 && bytes > maxBulkBytes {
			return i
		}
	}
	return len(list)
}

// commitBulk applies at least the first of some deletions, and returns how many.
func (p *Pipeline) commitBulk(ctx context.Context, mut txn.Mutation, bucket string, list []deletion) (count int, _ error) {
	defer fair.Step(ctx, fair.Commit).End()
	via, seen := txn.Resolution{}, map[object.InodeID]bool{}
	for _, d := range list {
		if l := d.location; !seen[l.Parent] {
			via, seen[l.Parent] = via.And(l.Via), true
		}
	}
	commit, attempts := p.unlinkAll, 0
	if list[0].purge != nil {
		commit = p.purgeAll
	}
	r, err := p.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
		r, err := commit(ctx, mut, list, via)
		if attempts++; attempts == bulkAttempts && errors.Is(err, txn.ErrAgain) {
			err = object.Errorf(object.KindConflict, "the keys have changed since they were read")
		}
		if err == nil || errors.Is(err, txn.ErrAgain) {
			return r, err
		}
		return p.Coord.Withdraw(ctx, mut, err)
	})
	switch {
	case err != nil:
		return 0, err
	case list[0].purge != nil:
		return len(list), nil
	}
	for i := range list[:r.Length] {
		if d := &list[i]; d.step.Marks && !d.hasMarker {
			d.marker = p.Versions.LatestMarker(ctx, bucket, d.location.Key)
		}
	}
	return int(r.Length), nil
}

// unlinkAll is one attempt to delete files. It is planned like a mount's batch, and the log takes several
// steps only from a holder. So it names one that has no delegations, and recalls everybody's.
func (p *Pipeline) unlinkAll(ctx context.Context, mut txn.Mutation, list []deletion, via txn.Resolution) (*namespace.Result, error) {
	steps := make([]Step, len(list))
	for i, d := range list {
		l := *d.location
		if d.unversioned && p.settingsAt(ctx, &l).versioning != nil {
			return nil, object.Errorf(object.KindConflict, "the bucket has become versioned")
		}
		l.Via = via
		steps[i] = d.step.atLocation(&l)
	}
	a := attempt{Pipeline: p, Request: Request{Steps: steps}, bulk: true}
	r, err := a.commit(txn.ForHolder(txn.WithHolder(ctx, namespace.HolderID(types.RandomID()))), mut, steps)
	for i, marker := range a.markers {
		list[i].marker, list[i].hasMarker = marker, true
	}
	return r, err
}

// purgeAll is one attempt to delete noncurrent versions, all or none.
func (p *Pipeline) purgeAll(ctx context.Context, mut txn.Mutation, list []deletion, via txn.Resolution) (*namespace.Result, error) {
	if err := p.Coord.CheckRemoval(ctx); err != nil {
		return nil, err
	}
	tx := &purgeTx{Pipeline: p}
	for _, d := range list {
		tx.purgePlan = d.purge
		tx.drop(d.purge.target, true)
		mut.Notices = append(mut.Notices, d.purge.events()...)
	}
	return p.Coord.Transact(ctx, mut, txn.Transaction{
		Operations: tx.ops, Decider: list[0].purge.decider(), Via: via, Concurrent: true,
		Decide: func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{DropRefs: &namespace.DropRefs{}} },
	})
}

// recordBytes estimates what a deletion adds to its entry and to the store's transaction. file may be nil.
func recordBytes(key string, file *object.Inode) int {
	bytes := 512 + 4*len(key) + 32*strings.Count(key, "/") // it carries the names of its ancestors
	if file != nil {
		bytes += len(file.Target) + len(file.ContentType) + len(file.ETagValue) + object.AttributeBytes(file.Xattrs, file.Meta)
	}
	return bytes
}
