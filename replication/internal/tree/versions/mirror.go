package versions

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A directory's mirror is the hidden directory with the noncurrent versions of its files. It is
// created in the directory's partition, where one entry can move a name from one to the other.

// partitionAbove returns the partition of p's directory, or of its ancestor so many levels up.
func partitionAbove(p *paths.Location, levels int) object.PartitionID {
	dir := p.Dir
	for up := p.Ancestors; levels > 0 && up != nil; levels, up = levels-1, up.Up {
		dir = up.Parent
	}
	return dir.Partition()
}

// makeMirrors creates the missing directories of at, the location of a version of p, except for the
// last few. It updates at.
func (vs *Store) makeMirrors(ctx context.Context, at, p *paths.Location, except int) error {
	for len(at.Missing) > except {
		rest := at.Missing[1:]
		at.Missing = at.Missing[:1]
		if err := vs.Dentries.MakeMissing(ctx, coord.Mutation{InVersions: true}, at, partitionAbove(p, len(rest))); err != nil {
			return err
		}
		at.Missing = rest
		vs.Paths.Route(at)
	}
	return nil
}

// inMirror calls op once the directory of at exists. If that fails, it prunes the new directories.
func (vs *Store) inMirror(ctx context.Context, at, p *paths.Location, op func() (*namespace.Result, error)) error {
	found := at.Found()
	err := vs.makeMirrors(ctx, at, p, 0)
	if err == nil {
		_, err = op()
	}
	if err != nil && !found {
		vs.Dentries.PruneImplicit(at)
	}
	return err
}

// PartitionFor returns the partition for a new directory: that of its mirror, if an earlier
// directory of the same key has left one, or else a random one.
func (vs *Store) PartitionFor(ctx context.Context, parent object.InodeID, name string) object.PartitionID {
	if s := vs.Cluster.State(); s != nil && len(s.Versioned) > 0 {
		// Any partition will do, so errors are left to the mkdir.
		if p, _ := vs.locatorFor(ctx, nil).Locate(parent, name); p != nil {
			if at, err := vs.Locate(ctx, p.Bucket, p.Key+"/", ""); err == nil && at.Found() {
				return at.Parent.Partition()
			}
		}
	}
	return vs.Coord.RandomPartition()
}
