package check

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxViewIdle bounds how long a check keeps a view open unread, because Badger retains every
// version that a view can see.
const maxViewIdle = 2 * time.Minute

// walk calls fn with each partition's view, in order. As far as limits.MaxViewIdle allows, the views are
// opened together, so a cross-partition change is seen in both partitions or in neither, unless it
// is in progress.
func (c *checker) walk(ctx context.Context, parts []object.PartitionID, fn func(p object.PartitionID, v targetView) error) error {
	var views []targetView
	defer func() { closeViews(views) }()
	var opened time.Time
	for i, p := range parts {
		if len(views) == 0 || time.Since(opened) > c.limits.MaxViewIdle {
			closeViews(views)
			var err error
			if views, err = c.store.views(ctx, parts[i:]); err != nil {
				return err
			}
			opened = time.Now()
		}
		v := views[0]
		views = views[1:]
		err := fn(p, v)
		v.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

func closeViews(views []targetView) {
	for _, v := range views {
		v.Close()
	}
}

// survey walks everything once. It counts records, reports the problems evident from one record or
// from a chunk and its file, and marks the IDs that do not balance as suspect.
func (c *checker) survey(ctx context.Context) error {
	owners, err := c.store.owners()
	if err == nil {
		err = c.surveyRemaining(ctx, &c.findings)
	}
	for _, owner := range owners {
		if err == nil && !c.Done[owner] { // a partition that this store does not have
			err = c.surveyPartition(ctx, owner, nil, true)
		}
	}
	if err != nil {
		return err
	}
	c.markSuspects(c.limits.All)
	c.enter(stageRecheck)
	return nil
}

// recheck adds up the sums once more, which clears those that were suspect because of a change
// between two partitions' walks. It ends the stage unless another round is worth its cost.
func (c *checker) recheck(ctx context.Context) error {
	before := c.countSuspects()
	if before == 0 || c.limits.All {
		c.enter(stageDetail)
		return nil
	}
	if c.Round == nil {
		c.Round = newFindings(c.limits)
		c.Rechecks++
	}
	round := c.Round
	if err := c.surveyRemaining(ctx, round); err != nil {
		return err
	}
	round.markSuspects(false)
	c.Inodes.narrow(round.Inodes)
	c.Chunks.narrow(round.Chunks)
	c.Report.Open, c.Report.Garbage = max(c.Report.Open, round.Report.Open), max(c.Report.Garbage, round.Report.Garbage)
	c.Round = nil
	cleared, rowsEach := before-c.countSuspects(), max(c.Report.Inodes, c.Report.Chunks)/c.limits.Sums
	if cleared >= max(1, before/8) || cleared*rowsEach >= c.limits.Rows {
		c.enter(stageRecheck)
	} else {
		c.enter(stageDetail)
	}
	return nil
}

// surveyPartition surveys a partition, and perhaps its chunk files. v is nil if the partition does
// not exist.
func (c *checker) surveyPartition(ctx context.Context, p object.PartitionID, v targetView, files bool) error {
	if !files {
		return v.Walk(ctx, c.surveyor(p, func(copies.Chunk) {}, usageDiff{}))
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	j := &fileJoin{c: c, ctx: ctx, fail: cancel, lists: map[string]*listing{}}
	j.probes.SetLimit(probeConcurrency)
	var stop func()
	j.pull, stop = iter.Pull2(c.filesOf(ctx, p))
	defer stop()
	j.step()
	if v != nil {
		used := usageDiff{}
		err := v.Walk(ctx, c.surveyor(p, j.checkRecorded, used))
		if probeErr := j.probes.Wait(); j.err == nil {
			j.err = probeErr
		}
		if j.err != nil {
			return j.err // this is what ended the walk
		}
		if err != nil {
			return err
		}
		c.reportUsage(p, used)
	}
	j.skipTo(lastChunkOf(p))
	return cmp.Or(j.err, ctx.Err()) // a canceled request makes a node look unreachable
}

func (c *checker) filesOf(ctx context.Context, owner object.PartitionID) iter.Seq2[object.ChunkID, error] {
	return func(yield func(object.ChunkID, error) bool) {
		errStop := errors.New("iteration stopped")
		err := c.store.files(ctx, owner, func(id object.ChunkID) error {
			if !yield(id, nil) {
				return errStop
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStop) {
			yield(object.ChunkID{}, err)
		}
	}
}

// usageDiff is, for each bucket, the usage of a partition's inodes minus its recorded usage.
type usageDiff map[object.InodeID]namespace.Usage

// maxUsageBuckets bounds a usageDiff. The usage of a partition that reaches it is not checked.
const maxUsageBuckets = 1 << 16

func (t usageDiff) add(bucket object.InodeID, u namespace.Usage, recorded bool) {
	if recorded {
		u = namespace.Usage{}.Minus(u)
	}
	if old, ok := t[bucket]; ok || len(t) < maxUsageBuckets {
		t[bucket] = old.Plus(u)
	}
}

func (c *checker) reportUsage(part object.PartitionID, t usageDiff) {
	for bucket, diff := range t {
		if diff != (namespace.Usage{}) && len(t) < maxUsageBuckets {
			c.addProblem(ProblemUsage,
				"partition %d: the recorded usage of the bucket with root %s is off by %d bytes and %d files, and its unfinished data by %d and %d",
				part, bucket, -diff.Bytes, -diff.Inodes, -diff.UnfinishedBytes, -diff.UnfinishedInodes)
		}
	}
}

func (c *checker) surveyor(part object.PartitionID, recorded func(copies.Chunk), used usageDiff) namespace.Visitor {
	return namespace.Visitor{
		Inode:  func(i object.Inode, hasIntent bool) { c.surveyInode(part, i, hasIntent) },
		Dentry: func(dir object.InodeID, e object.Dentry, hasIntent bool) { c.surveyDentry(part, dir, e, hasIntent) },
		Extent: func(e object.Extent) {
			c.Report.Extents++
			if e.Data == nil {
				c.count(chunkAt{part, e.Chunk}, -1)
			}
		},
		Chunk: func(ch namespace.ChunkRef, refs int) {
			c.Report.Chunks++
			c.count(chunkAt{part, ch.ID}, refs)
			recorded(chunks.FromRef(ch))
		},
		Foreign: func(id object.ChunkID, refs, held int) {
			c.count(chunkAt{part, id}, refs)
			c.count(chunkAt{id.Owner, id}, -held)
			// These cases balance even if the owner has no record or is this partition itself.
			if held == 0 || id.Owner == part {
				c.Chunks.Suspect.setBit(c.Hash.chunk(id) >> c.Chunks.Shift)
			}
		},
		Releasing: func(object.ChunkID) { c.Releasing++ },
		Tx:        func(namespace.TxRef) { c.Report.Open++ },
		Garbage:   func() { c.Report.Garbage++ },
		Locks: func(id object.InodeID, fault string) {
			if fault != "" {
				c.addProblem(ProblemLocks, "inode %s: %s", id, fault)
			}
		},
		Usage:         used.add,
		SnapshotFault: func(fault string) { c.addProblem(ProblemSnapshots, "partition %d: %s", part, fault) },
	}
}

func (c *checker) count(at chunkAt, times int) {
	c.Chunks.add(c.Hash.chunk(at.ID), c.Hash.references(at), times)
}

func (c *checker) surveyInode(part object.PartitionID, i object.Inode, hasIntent bool) {
	c.Report.Inodes++
	if i.ID.Partition() != part {
		c.addProblem(ProblemNames, "inode %s is filed in partition %d", i.ID, part)
	}
	if hasIntent {
		c.Report.Open++
	}
	pos, names := c.Hash.inode(i.ID), int(i.Nlink)
	switch {
	case i.Type == object.TypeDirectory:
		names = namesOfDirectory(i.ID)
		c.Inodes.add(pos, c.Hash.name(nameKey{id: i.ID, subdirs: true}), int(i.Nlink)-2)
	case names == 0:
		c.Inodes.Unnamed.setBit(pos >> c.Inodes.Shift)
	}
	c.Inodes.add(pos, c.Hash.name(nameKey{id: i.ID, typ: i.Type}), names)
}

// namesOfDirectory returns how many names a directory must have.
func namesOfDirectory(id object.InodeID) int {
	if id == object.RootInode {
		return 0
	}
	return 1
}

func (c *checker) surveyDentry(part object.PartitionID, dir object.InodeID, e object.Dentry, hasIntent bool) {
	c.Report.Dentries++
	if dir.Partition() != part {
		c.addProblem(ProblemNames, "entry %q of directory %s is filed in partition %d", e.Name, dir, part)
	}
	if hasIntent {
		c.Report.Open++
	}
	c.Inodes.add(c.Hash.inode(e.Inode), c.Hash.name(nameKey{id: e.Inode, typ: e.Type}), -1)
	if e.Type == object.TypeDirectory {
		c.Inodes.add(c.Hash.inode(dir), c.Hash.name(nameKey{id: dir, subdirs: true}), -1)
	}
}
