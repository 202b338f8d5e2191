package delegations

import (
	"context"
	"io"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxUnclaimed bounds the claims that one entry ends.
const maxUnclaimed = 256

// Creation is a holder's create of a regular file or a directory.
type Creation struct {
	Dir   object.InodeID
	Name  string
	Node  types.NewNode
	Body  io.Reader // of a file
	Write types.WriteOptions
	// ID is a file's inode ID, if the holder has chosen it from those reserved for it.
	ID object.InodeID
	// Part, if set, is the fragment of Dir that has the file's name. ID and Reserve then refer to its partition.
	Part object.InodeID
	// Reserve asks for inode IDs in the partition of a file.
	Reserve bool
}

// Create creates a file or directory for the holder of ctx. It fails with KindExists if the name is
// taken. reserved reports that a file's entry, whose index is the inode's Change, has reserved its inode
// IDs from the second on.
func (svc *Service) Create(ctx context.Context, mut txn.Mutation, c Creation) (n *object.Inode, reserved bool, err error) {
	ctx, unbound := svc.Coord.PinHolder(ctx)
	if err := svc.requireHolder(ctx); err != nil {
		return nil, false, err
	}
	if c.Dir == object.RootInode {
		return nil, false, object.Errorf(object.KindInvalid, "the directory of all buckets is never delegated")
	}
	if err := svc.Coord.ConfirmSettingsIn(ctx, c.Dir.Partition()); err != nil {
		return nil, false, err
	}
	mut = mut.In(c.Dir)
	switch c.Node.Type {
	case object.TypeDirectory:
		n, _, err = svc.Files.Create(ctx, mut, c.Dir, c.Name, c.Node, true)
		return n, false, err
	case object.TypeRegular:
		// A replayed result does not say what its attempt reserved.
		reserve := c.Reserve && !mut.Token.Retry && svc.mayReserve(ctx, c.Dir)
		if c.Part != 0 {
			if err := svc.checkPart(ctx, c.Dir, c.Part); err != nil {
				return nil, false, err
			}
			c.Dir = c.Part
		}
		put := &namespace.DelegatedPut{ID: c.ID, Unbound: unbound, Reserve: reserve && svc.Coord.KnownSplit(c.Dir) == nil}
		n, err = svc.Files.CreateDelegated(ctx, mut, c.Dir, c.Name, c.Node, c.Body, c.Write, put)
		return n, put.Reserve && err == nil, err
	}
	return nil, false, object.Errorf(object.KindInvalid, "only regular files and directories are created under a delegation")
}

// requireHolder fails unless ctx has a holder.
func (svc *Service) requireHolder(ctx context.Context) error {
	if svc.Coord.Holder(ctx).IsZero() {
		return object.Errorf(object.KindInvalid, "the request names no holder of delegations")
	}
	return nil
}

// mayReserve reports whether a holder gets inode IDs for a directory: in a bucket with a quota, only one that
// takes grants. If the directory is split, the node knows afterwards.
func (svc *Service) mayReserve(ctx context.Context, dir object.InodeID) bool {
	d, err := svc.Coord.GetAttr(ctx, dir)
	if err != nil {
		return false
	}
	svc.Coord.LearnSplit(dir, d.Split)
	return !svc.Cluster.State().IsReadOnly(d.Home()) && svc.Files.Quota.AllowsQueue(ctx, d.Home())
}

// checkPart fails unless an inode is a part of a directory.
func (svc *Service) checkPart(ctx context.Context, dir, part object.InodeID) error {
	if split := svc.Coord.KnownSplit(dir); part == dir || split != nil && slices.Contains(split.Fragments, part) {
		return nil
	}
	n, err := svc.Coord.GetAttr(ctx, part)
	if err == nil && n.Directory() != dir || object.IsKind(err, object.KindStale) {
		return object.Errorf(object.KindStale, "inode %s is no fragment of directory %s", part, dir)
	}
	return err
}

// Unclaim ends claims of the holder of ctx, and leaves its delegations.
func (svc *Service) Unclaim(ctx context.Context, claims []namespace.ClaimRef) error {
	if err := svc.requireHolder(ctx); err != nil {
		return err
	}
	holder, byPartition := svc.Coord.Holder(ctx), map[object.PartitionID][]namespace.ClaimRef{}
	for _, ref := range claims {
		if ref.Index == 0 {
			return object.Errorf(object.KindInvalid, "the claim on directory %s lacks its index", ref.Dir)
		}
		byPartition[ref.Dir.Partition()] = append(byPartition[ref.Dir.Partition()], ref)
	}
	for id, refs := range byPartition {
		for some := range slices.Chunk(refs, maxUnclaimed) {
			if _, err := svc.Coord.Apply(ctx, id, &namespace.Command{Holder: holder, Unclaim: &namespace.Unclaim{Claims: some}}); err != nil {
				return err
			}
		}
	}
	return nil
}
