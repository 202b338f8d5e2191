package rename

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// addWhiteout sets rn.whiteout, and returns the mutation that spends its quota. The caller must call
// done when the rename has ended. See ../DESIGN.md, "Whiteouts".
func (svc *Service) addWhiteout(ctx context.Context, mut coord.Mutation, rn *Request) (_ coord.Mutation, done func(), err error) {
	if err = svc.Coord.Require(ctx, formats.Whiteouts); object.IsKind(err, object.KindVersion) {
		err = object.Errorf(object.KindNotSupported, "a rename with a whiteout is not supported until every node is upgraded")
	}
	if err != nil {
		return mut, nil, err
	}
	node := dentries.NewInode(object.TypeCharDevice, types.NewNode{UID: rn.flags.UID, GID: rn.flags.GID})
	if err := svc.makeLatestVersion(ctx, &node, rn.Dir, rn.Name); err != nil {
		return mut, nil, err
	}
	if p := svc.Notices.LocateChange(ctx, rn.Dir, rn.Name); p != nil {
		node.At = svc.Notices.WatchedName(p)
	}
	rn.whiteout = &node
	mut, done, err = svc.Quota.Spend(ctx, mut, quota.Growth{In: rn.Dir, Usage: namespace.Usage{Inodes: 1}})
	if err != nil && rn.flags.NoReplace {
		err = svc.Quota.PreferExists(ctx, err, rn.NewDir, rn.NewName)
	}
	return mut, done, err
}

// makeLatestVersion gives a new inode a birth time after all versions of a name, if its bucket has any.
func (svc *Service) makeLatestVersion(ctx context.Context, node *object.Inode, dir object.InodeID, name string) error {
	p, err := svc.Paths.LocateVersioned(ctx, dir, name)
	if err != nil || p == nil {
		return err
	}
	v := svc.Cluster.Versioning(p.Bucket)
	if v == nil {
		return nil
	}
	latest, err := svc.Versions.LatestTime(ctx, p, v, nil)
	node.Btime, node.Null = max(node.Btime, latest+1), !v.Enabled()
	return err
}
