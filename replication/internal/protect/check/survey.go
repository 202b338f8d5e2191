package check

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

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
func (c *checker) walk(ctx context.Context, fn func(p object.PartitionID, v targetView) error) error {
	var views []targetView
	defer func() { closeViews(views) }()
	var opened time.Time
	parts := c.store.partitions()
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
	if err != nil {
		return err
	}
	err = c.walk(ctx, func(p object.PartitionID, v targetView) error {
		ok := slices.Contains(owners, p)
		owners = slices.DeleteFunc(owners, func(o object.PartitionID) bool { return o == p })
		return c.surveyPartition(ctx, p, v, ok)
	})
	if err != nil {
		return err
	}
	for _, owner := range owners { // partitions that this store does not have
		if err := c.surveyPartition(ctx, owner, nil, true); err != nil {
			return err
		}
	}
	c.inodes.markSuspects(c.r.Garbage > 0, c.limits.All)
	c.chunks.markSuspects(true, c.limits.All)
	c.r.Garbage += c.releasing
	return nil
}

// surveyPartition surveys a partition and its chunk files. v is nil if the partition does not
// exist.
func (c *checker) surveyPartition(ctx context.Context, p object.PartitionID, v targetView, files bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	j := &fileJoin{c: c, ctx: ctx, fail: cancel, lists: map[string]*listing{}}
	j.probes.SetLimit(probeConcurrency)
	if files {
		var stop func()
		j.pull, stop = iter.Pull2(c.filesOf(ctx, p))
		defer stop()
		j.step()
	}
	if v != nil {
		used := usageDiff{}
		err := v.Walk(ctx, c.surveyor(p, j, used))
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
	for j.valid {
		j.checkOrphan()
	}
	return j.err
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

func (c *checker) surveyor(part object.PartitionID, j *fileJoin, used usageDiff) namespace.Visitor {
	return namespace.Visitor{
		Inode:  func(i object.Inode, hasIntent bool) { c.surveyInode(part, i, hasIntent) },
		Dentry: func(dir object.InodeID, e object.Dentry, hasIntent bool) { c.surveyDentry(part, dir, e, hasIntent) },
		Extent: func(e object.Extent) {
			c.r.Extents++
			if e.Data == nil {
				c.count(chunkAt{part, e.Chunk}, -1)
			}
		},
		Chunk: func(ch namespace.ChunkRef, refs int) {
			c.r.Chunks++
			c.count(chunkAt{part, ch.ID}, refs)
			j.checkRecorded(chunks.FromRef(ch))
		},
		Foreign: func(id object.ChunkID, refs, held int) {
			c.count(chunkAt{part, id}, refs)
			c.count(chunkAt{id.Owner, id}, -held)
			// These cases balance even if the owner has no record or is this partition itself.
			if held == 0 || id.Owner == part {
				setBit(c.chunks.suspect, c.hash.chunk(id)>>c.chunks.shift)
			}
		},
		Releasing: func(object.ChunkID) { c.releasing++ },
		Tx:        func(namespace.TxRef) { c.r.Open++ },
		Garbage:   func() { c.r.Garbage++ },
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
	c.chunks.add(c.hash.chunk(at.id), c.hash.references(at), times)
}

func (c *checker) surveyInode(part object.PartitionID, i object.Inode, hasIntent bool) {
	c.r.Inodes++
	if i.ID.Partition() != part {
		c.addProblem(ProblemNames, "inode %s is filed in partition %d", i.ID, part)
	}
	if hasIntent {
		c.r.Open++
	}
	pos, names := c.hash.inode(i.ID), int(i.Nlink)
	switch {
	case i.Type == object.TypeDirectory:
		names = namesOfDirectory(i.ID)
		c.inodes.add(pos, c.hash.name(nameKey{id: i.ID, subdirs: true}), int(i.Nlink)-2)
	case names == 0:
		setBit(c.inodes.unnamed, pos>>c.inodes.shift)
	}
	c.inodes.add(pos, c.hash.name(nameKey{id: i.ID, typ: i.Type}), names)
}

// namesOfDirectory returns how many names a directory must have.
func namesOfDirectory(id object.InodeID) int {
	if id == object.RootInode {
		return 0
	}
	return 1
}

func (c *checker) surveyDentry(part object.PartitionID, dir object.InodeID, e object.Dentry, hasIntent bool) {
	c.r.Dentries++
	if dir.Partition() != part {
		c.addProblem(ProblemNames, "entry %q of directory %s is filed in partition %d", e.Name, dir, part)
	}
	if hasIntent {
		c.r.Open++
	}
	c.inodes.add(c.hash.inode(e.Inode), c.hash.name(nameKey{id: e.Inode, typ: e.Type}), -1)
	if e.Type == object.TypeDirectory {
		c.inodes.add(c.hash.inode(dir), c.hash.name(nameKey{id: dir, subdirs: true}), -1)
	}
}
