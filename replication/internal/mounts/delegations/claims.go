package delegations

import (
	"context"
	"io"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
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
	// Claim asks for a claim on Dir or, when a directory is created, on that one. Reserve asks for
	// inode IDs in Dir's partition.
	Claim, Reserve bool
	// SavesVersions says that the holder saves a version before it overwrites a file that it had queued.
	SavesVersions bool
}

// Create creates a file or directory for the holder of ctx. It fails with KindExists if the name is
// taken. claimed reports that a file's entry, whose index is the inode's Change, has claimed the
// directory as asked; its inode IDs from the second on are then reserved, if that was asked for.
func (svc *Service) Create(ctx context.Context, mut txn.Mutation, c Creation) (n *object.Inode, claimed bool, err error) {
	ctx, unbound := svc.Coord.PinHolder(ctx)
	holder, err := svc.requireHolder(ctx)
	if err != nil {
		return nil, false, err
	}
	if c.Dir == object.RootInode {
		return nil, false, object.Errorf(object.KindInvalid, "the directory of all buckets is never delegated")
	}
	if err := svc.Coord.ConfirmSettingsIn(ctx, c.Dir.Partition()); err != nil {
		return nil, false, err
	}
	mut = mut.In(c.Dir)
	// A replayed result does not say what its attempt claimed.
	claimed = (c.Claim || c.Reserve) && !mut.Token.Retry && svc.mayQueue(ctx, c.Dir)
	switch c.Node.Type {
	case object.TypeDirectory:
		if claimed && c.Claim && svc.mayClaimNew(ctx, &c) {
			mut.ClaimFor = holder
		}
		n, _, err = svc.Files.Create(ctx, mut, c.Dir, c.Name, c.Node, true)
		return n, false, err
	case object.TypeRegular:
		if c.Part != 0 {
			if err := svc.checkPart(ctx, c.Dir, c.Part); err != nil {
				return nil, false, err
			}
			c.Dir, claimed = c.Part, claimed && !c.Claim // only a batch claims all parts
		}
		claimed = claimed && svc.Coord.KnownSplit(c.Dir) == nil
		put := &namespace.DelegatedPut{ID: c.ID, Unbound: unbound, Claim: claimed && c.Claim, Reserve: claimed && c.Reserve}
		n, err = svc.Files.CreateDelegated(ctx, mut, c.Dir, c.Name, c.Node, c.Body, c.Write, put)
		return n, (put.Claim || put.Reserve) && err == nil, err
	}
	return nil, false, object.Errorf(object.KindInvalid, "only regular files and directories are created under a delegation")
}

// requireHolder returns the holder of ctx, and fails if there is none.
func (svc *Service) requireHolder(ctx context.Context) (holder namespace.HolderID, _ error) {
	// This node may be the last to learn of the floor.
	if err := svc.Coord.Require(ctx, formats.Delegations); err != nil {
		return holder, err
	}
	if holder = svc.Coord.Holder(ctx); holder.IsZero() {
		return holder, object.Errorf(object.KindInvalid, "the request names no holder of delegations")
	}
	return holder, nil
}

// mayQueue reports whether a holder may queue further calls in a directory.
func (svc *Service) mayQueue(ctx context.Context, dir object.InodeID) bool {
	readOnly, ok := svc.mayBatch(ctx, dir)
	return ok && readOnly == 0
}

// mayBatch reports whether calls in a directory may share an entry: in a bucket with a quota, only
// those of a holder that takes grants. Before protocol 14, a batch makes no versions and no events.
// If the directory is split, the node knows afterwards.
//
// readOnly is the directory's bucket if that is read-only, or about to be. The demotion waits for
// what its holders have queued, which would take too long one call at a time.
func (svc *Service) mayBatch(ctx context.Context, dir object.InodeID) (readOnly object.InodeID, ok bool) {
	d, err := svc.Coord.GetAttr(ctx, dir)
	if err != nil {
		return 0, false
	}
	svc.Coord.LearnSplit(dir, d.Split)
	bucket := d.Home()
	if svc.Cluster.State().IsReadOnly(bucket) {
		readOnly = bucket
	}
	return readOnly, svc.Files.Quota.AllowsQueue(ctx, bucket) && (svc.Cluster.Uses(formats.Tenants) || !svc.keepsHistory(bucket))
}

func (svc *Service) keepsHistory(bucket object.InodeID) bool {
	return svc.Cluster.Versioning(bucket) != nil || svc.Cluster.Webhook(bucket) != nil
}

// mayClaimNew reports whether the directory that c creates may be born claimed. An older mount would
// queue files there, and overwrite them later without saving a version.
func (svc *Service) mayClaimNew(ctx context.Context, c *Creation) bool {
	if c.SavesVersions {
		return true
	}
	d, err := svc.Coord.GetAttr(ctx, c.Dir)
	return err == nil && !svc.keepsHistory(d.Home())
}

// Unclaim ends claims of the holder of ctx, and leaves its delegations.
func (svc *Service) Unclaim(ctx context.Context, claims []namespace.ClaimRef) error {
	holder := svc.Coord.Holder(ctx)
	if holder.IsZero() {
		return object.Errorf(object.KindInvalid, "the request names no holder, or the cluster has no delegations")
	}
	byPartition := map[object.PartitionID][]namespace.ClaimRef{}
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
