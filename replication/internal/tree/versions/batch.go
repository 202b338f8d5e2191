package versions

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// PrepareBatch returns a mount's batch with the versions that its steps make, ready to be committed.
// It may leave steps at the end out, as if they had been refused. After coord.ErrAgain from it or the
// commit, call it again. See "Versions in batches" in ../DESIGN.md.
func (vs *Store) PrepareBatch(ctx context.Context, id object.PartitionID, b namespace.Batch) (namespace.Batch, error) {
	pl, err := vs.prepare(ctx, id, b)
	if err != nil {
		return b, err
	}
	return pl.batch, nil
}

// CommitCall commits a mount's unlink, or its rename within a directory, as a batch of one step with
// its version and events. It reports false, having done nothing, if the bucket was never versioned
// or one entry cannot do that.
func (vs *Store) CommitCall(ctx context.Context, mut coord.Mutation, step namespace.Step) (_ *namespace.Result, done bool, _ error) {
	at, displaces := step.DisplacedAt()
	if !displaces || !vs.Cluster.Uses(formats.Tenants) {
		return nil, false, nil
	}
	pl, err := vs.prepare(ctx, at.Dir.Partition(), namespace.Batch{Steps: []namespace.Step{step}})
	if errors.Is(err, errElsewhere) || err == nil && pl.batch.Steps[0].Displaced == nil {
		return nil, false, nil
	} else if err != nil {
		return nil, true, err
	}
	vs.Notices.AddToSteps(ctx, pl.batch.Steps)
	r, err := vs.Coord.Commit(ctx, mut, at.Dir.Partition(), &namespace.Command{Batch: &pl.batch})
	return r, true, err
}

// MakeLatest makes a mount's create of anything but a directory the latest version of its key.
func (vs *Store) MakeLatest(ctx context.Context, put *namespace.Put) error {
	_, err := vs.prepare(ctx, put.Dir.Partition(), namespace.Batch{Steps: []namespace.Step{{Put: put}}})
	return err
}

// prepare plans a batch, and does what the plan needs in other partitions.
func (vs *Store) prepare(ctx context.Context, id object.PartitionID, b namespace.Batch) (*plan, error) {
	pl, err := vs.plan(ctx, id, b)
	if err != nil || len(pl.unmade)+len(pl.links) == 0 {
		return pl, err
	}
	// A recall of the mount's delegations would wait for this very batch.
	ctx = coord.ForHolder(ctx)
	if len(pl.unmade) > 0 {
		for _, m := range pl.unmade {
			at, err := vs.Locate(ctx, m.of.Bucket, m.of.Key, "")
			if err == nil {
				err = vs.makeMirrors(ctx, &at, m.of, m.except)
			}
			if err != nil {
				return nil, err
			}
		}
		if pl, err = vs.plan(ctx, id, b); err != nil {
			return nil, err
		}
		if len(pl.unmade) > 0 {
			return nil, errVersionsChanged()
		}
	}
	for _, other := range slices.Sorted(maps.Keys(pl.links)) {
		if err := vs.linkAll(ctx, other, pl.links[other]); err != nil {
			return nil, err
		}
	}
	return pl, nil
}

func errVersionsChanged() error {
	return coord.Again(object.Errorf(object.KindConflict, "the versions of a file changed concurrently"))
}

// linkAll links files as noncurrent versions in a partition, in one transaction.
func (vs *Store) linkAll(ctx context.Context, mirrors object.PartitionID, links []namespace.PutDentry) error {
	tx := coord.Transaction{Decider: mirrors, FinishLazily: true, Concurrent: true,
		Decide: func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Links: &links} }}
	for _, l := range links {
		tx.Operations = append(tx.Operations, coord.Operation{Partition: l.Inode.Partition(),
			Do: namespace.Half{Raise: &namespace.Raise{Inode: l.Inode, Version: true, Quiet: true, Bucket: l.In}}})
	}
	_, err := vs.Coord.Transact(ctx, coord.Mutation{InVersions: true}, tx)
	switch {
	case errors.Is(err, coord.ErrAgain):
	case object.IsKind(err, object.KindStale), object.IsKind(err, object.KindExists):
		return errVersionsChanged()
	}
	return err
}

// locatorFor returns the locator of a batch's names in versioned buckets. Where no step destroys
// anything, it passes over other buckets without reading their directories.
func (vs *Store) locatorFor(ctx context.Context, steps []namespace.Step) *paths.BatchLocator {
	destroys := slices.ContainsFunc(steps, func(s namespace.Step) bool { _, ok := s.DisplacedAt(); return ok })
	return vs.Paths.NewBatchLocator(func(dir object.InodeID, name string) (*paths.Location, error) {
		if !destroys {
			bucket, err := vs.Paths.ChargedBucket(ctx, dir)
			if err != nil || bucket != object.RootInode && vs.Cluster.Versioning(bucket) == nil {
				return nil, err
			}
		}
		return vs.Paths.LocateVersioned(ctx, dir, name)
	})
}
