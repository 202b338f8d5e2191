package pipeline

import (
	"cmp"
	"context"
	"sync"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file chooses the partition of a mount's new directory. See "New directories" in DESIGN.md.

const (
	// maxBeside is the number of subdirectories from which a directory's further ones are spread.
	maxBeside = 16
	// maxSurplus is by how many directories a partition may be ahead of the mean, and still get a new one.
	maxSurplus = 24
	// maxMean is the mean at which the counts are reset. No partition is further behind it.
	maxMean = 256
)

func (p *Pipeline) placeDir(ctx context.Context, mut txn.Mutation, at object.Spot) object.PartitionID {
	part, found := p.Versions.PartitionOfVersions(ctx, at.Dir, at.Name)
	switch {
	case found && part != at.Dir.Partition():
	case found || p.mayStayBeside(ctx, mut, at.Dir):
		part = dentries.Beside
	default:
		part = p.Coord.RandomPartition()
		for !p.spread.hasSpace(part, p.Coord.DataPartitions()) { // one is always at the mean or below it
			part = p.Coord.RandomPartition()
		}
	}
	p.spread.add(cmp.Or(part, at.Dir.Partition()), p.Coord.DataPartitions())
	return part
}

func (p *Pipeline) mayStayBeside(ctx context.Context, mut txn.Mutation, parent object.InodeID) bool {
	// A mount that queues calls creates directories beside their parents by itself, and asks in order to spread.
	if mut.Call != nil || !p.spread.hasSpace(parent.Partition(), p.Coord.DataPartitions()) {
		return false
	}
	d, err := p.Coord.GetAttr(ctx, parent)
	return err == nil && d.Parent != object.RootInode && d.Split == nil && d.Nlink < 2+maxBeside
}

// spread counts the directories that this node has placed lately. It is safe for concurrent use.
type spread struct {
	mu     sync.Mutex // guards the fields below
	placed map[object.PartitionID]int
	total  int
}

func (s *spread) add(part object.PartitionID, partitions int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.placed == nil || s.total >= partitions*maxMean {
		s.placed, s.total = map[object.PartitionID]int{}, 0
	}
	s.placed[part]++
	s.total++
}

func (s *spread) hasSpace(part object.PartitionID, partitions int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.placed[part] < s.total/max(partitions, 1)+maxSurplus
}
