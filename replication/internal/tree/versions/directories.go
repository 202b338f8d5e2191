package versions

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A version directory is hidden, and has the noncurrent versions of a directory's files. It is
// created in the directory's partition, where one entry can move a name from one to the other.

// PartitionAbove returns the partition of p's directory, or of its ancestor so many levels up.
func PartitionAbove(p *paths.Location, levels int) object.PartitionID {
	dir := p.Dir
	for up := p.Ancestors; levels > 0 && up != nil; levels, up = levels-1, up.Up {
		dir = up.Parent
	}
	return dir.Partition()
}

// makeDirs creates the missing directories of at, the location of a version of p, except for the
// last few. It updates at.
func (vs *Store) makeDirs(ctx context.Context, at, p *paths.Location, except int, forRemoval bool) error {
	mut := txn.Mutation{InVersions: true, ForRemoval: forRemoval}
	for len(at.Missing) > except {
		rest := at.Missing[1:]
		at.Missing = at.Missing[:1]
		if err := vs.Dentries.MakeMissing(ctx, mut, at, PartitionAbove(p, len(rest))); err != nil {
			return err
		}
		at.Missing = rest
		vs.Paths.Route(at)
	}
	return nil
}

// MakeDirs creates the directories on the path to the versions of p, except for the last few.
// forRemoval is as in namespace.Birth.
func (vs *Store) MakeDirs(ctx context.Context, p *paths.Location, except int, forRemoval bool) error {
	at, err := vs.Locate(ctx, p.Bucket, p.Key, "")
	if err != nil {
		return err
	}
	return vs.makeDirs(ctx, &at, p, except, forRemoval)
}

// inVersionDir calls op once the directory of at exists. If that fails, it prunes the new directories.
func (vs *Store) inVersionDir(ctx context.Context, at, p *paths.Location, op func() (*namespace.Result, error)) error {
	found := at.Found()
	err := vs.makeDirs(ctx, at, p, 0, false)
	if err == nil {
		_, err = op()
	}
	if err != nil && !found {
		vs.Dentries.PruneImplicit(at)
	}
	return err
}

// PartitionOfVersions returns the partition of the versions that an earlier directory of the same key
// has left, if any.
func (vs *Store) PartitionOfVersions(ctx context.Context, parent object.InodeID, name string) (_ object.PartitionID, found bool) {
	if p, _ := vs.LocateByLabel(ctx, parent, name); p != nil { // any partition will do, so errors are left to the mkdir
		if at, err := vs.Locate(ctx, p.Bucket, p.Key+"/", ""); err == nil && at.Found() {
			return at.Parent.Partition(), true
		}
	}
	return 0, false
}

// LocateByLabel is paths.Resolver.LocateVersioned for a change that destroys nothing. It passes over other
// buckets by the cached label of dir, without reading their directories.
func (vs *Store) LocateByLabel(ctx context.Context, dir object.InodeID, name string) (*paths.Location, error) {
	if s := vs.Cluster.State(); s == nil || len(s.Versioned) == 0 {
		return nil, nil
	}
	bucket, err := vs.Paths.ChargedBucket(ctx, dir)
	if err != nil || bucket != object.RootInode && vs.Cluster.Versioning(bucket) == nil {
		return nil, err
	}
	return vs.Paths.LocateVersioned(ctx, dir, name)
}
