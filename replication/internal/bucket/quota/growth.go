package quota

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Growth is an upper bound on how much a change adds to a bucket.
type Growth struct {
	In object.InodeID // the file, or the directory in which the change happens
	namespace.Usage
	// Partition is where Spend's entry adds the usage, if that is not the partition of In.
	Partition object.PartitionID
	// Accepted marks data that its client may have acknowledged already, and so spends that one's
	// grant or reservation.
	Accepted bool
	// Exempt marks a change that maintains noncurrent versions, so that a bucket at its quota still
	// allows deletes, or one that is part of a larger change which fits.
	Exempt bool
	// Freed, if not nil, returns the usage of what the change replaces. It is called only if the
	// growth does not fit otherwise.
	Freed func(ctx context.Context) (namespace.Usage, error)
	// Replaces, if not nil, is the name of the file that Freed counts, which stays stored while it is open.
	Replaces *object.Spot
	// Completes is the unfinished data of the upload that the change ends. Only Charge discounts it,
	// because a share would outlast a completion that fails.
	Completes namespace.Usage

	// left marks the publishing of a draft whose file has left the bucket in which the draft counts.
	left bool
}

func (g Growth) partition() object.PartitionID { return cmp.Or(g.Partition, g.In.Partition()) }

// FreedByReplacing returns a Growth.Freed for a change that replaces the file at dir and name.
func (enf *Enforcer) FreedByReplacing(dir object.InodeID, name string) func(context.Context) (namespace.Usage, error) {
	return func(ctx context.Context) (u namespace.Usage, err error) {
		file, _, err := enf.Paths.Entries(txn.PassClaims(ctx), dir, name)
		if err != nil || file == nil {
			return u, types.IgnoreStale(err)
		}
		old, err := enf.Coord.GetAttr(ctx, file.Inode)
		if err != nil || old.Nlink > 1 {
			return u, types.IgnoreStale(err)
		}
		return namespace.Usage{Bytes: old.Blocks, Inodes: 1}, nil
	}
}

// FreedByOverwriting returns a Growth.Freed that counts the allocated bytes a write overwrites.
func (enf *Enforcer) FreedByOverwriting(
	ino object.InodeID, off, length int64, tail bool,
) func(context.Context) (namespace.Usage, error) {
	return func(ctx context.Context) (u namespace.Usage, err error) {
		if tail {
			return u, nil
		}
		r, err := enf.Content.OpenInode(ctx, ino)
		if err != nil {
			return u, types.IgnoreStale(err)
		}
		defer r.Close()
		u.Bytes, err = allocatedIn(ctx, r, off, off+length)
		return u, err
	}
}

// allocatedIn returns the bytes that a file has from off to end, without its holes.
func allocatedIn(ctx context.Context, r *content.Reader, off, end int64) (sum int64, err error) {
	end = min(end, r.Inode().Size)
	if r.Inode().Content.IsZero() || r.Inode().Blocks >= r.Inode().Size { // no holes
		return max(0, end-off), nil
	}
	err = content.EachExtent(ctx, r, off, end, func(e object.Extent) error {
		sum += max(0, min(e.End(), end)-max(e.Offset, off))
		return nil
	})
	return sum, err
}

// replacedByDraft returns the bytes that a file loses to a Publish.
func (enf *Enforcer) replacedByDraft(ctx context.Context, c *namespace.Publish) (sum int64, _ error) {
	file, err := enf.Content.OpenInode(ctx, c.Inode)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	draft, err := enf.Content.OpenInode(ctx, c.Draft)
	if err != nil {
		return 0, err
	}
	defer draft.Close()
	cut := *cmp.Or(c.Cut, &file.Inode().Size)
	if sum, err = allocatedIn(ctx, file, max(0, cut), object.MaxFileSize); err != nil {
		return 0, err
	}
	err = content.EachExtent(ctx, draft, 0, min(cut, draft.Inode().Size), func(e object.Extent) error {
		under, err := allocatedIn(ctx, file, e.Offset, min(e.End(), cut))
		sum += under
		return err
	})
	return sum, err
}

// Allocated returns the bytes that a body occupies. A copy keeps the holes of its source.
func Allocated(b *namespace.Body) int64 {
	switch {
	case b.SharedBytes() > 0:
		return b.SharedBytes()
	case b.Staged:
		return b.Size
	}
	sum := int64(len(b.Inline))
	for i := range b.Extents {
		sum += b.Extents[i].Length
	}
	return sum
}

// GrowthOfSplice returns the growth that a splice causes.
func (enf *Enforcer) GrowthOfSplice(c *namespace.Splice) Growth {
	g := Growth{In: c.Inode, Usage: namespace.Usage{Bytes: int64(len(c.Data))},
		Freed: enf.FreedByOverwriting(c.Inode, c.Offset, c.Length, c.Append)}
	if freed := g.Freed; freed != nil {
		g.Freed = func(ctx context.Context) (u namespace.Usage, err error) {
			// Nothing is freed if the overwritten bytes survive as a noncurrent version.
			if i, err := enf.Coord.GetAttr(ctx, c.Inode); err != nil || enf.Cluster.IsVersioned(i) || i.Previous != 0 {
				return u, types.IgnoreStale(err)
			}
			return freed(ctx)
		}
	}
	for i := range c.Extents {
		g.Bytes += c.Extents[i].Length
	}
	return g
}
