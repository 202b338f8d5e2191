package delegations

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file claims split directories, and divides the calls that were queued in them. See "Split
// directories" in DESIGN.md.

// partition returns where the call is decided.
func (c Call) partition() object.PartitionID { return cmp.Or(c.Part, c.Dir).Partition() }

// marks reports whether a call only marks the name that the one before it makes.
func (c Call) marks(before Call) bool {
	makes := before.Op == OpCreate || before.Op == OpRename
	return makes && c.Op == OpClaim && c.Dir == before.Dir && c.Part == before.Part &&
		len(c.Subdirs) == 0 && slices.Equal(c.Names, []string{cmp.Or(before.NewName, before.Name)})
}

// checkPart fails unless an inode is a part of a directory, and the cluster delegates parts.
func (svc *Service) checkPart(ctx context.Context, dir, part object.InodeID) error {
	if err := svc.Coord.Require(ctx, formats.SplitDelegations); err != nil {
		return err
	}
	if split := svc.Coord.KnownSplit(dir); part == dir || split != nil && slices.Contains(split.Fragments, part) {
		return nil
	}
	n, err := svc.Coord.GetAttr(ctx, part)
	if err == nil && n.Directory() != dir || object.IsKind(err, object.KindStale) {
		return object.Errorf(object.KindStale, "inode %s is no fragment of directory %s", part, dir)
	}
	return err
}

// oneTransaction returns the first calls, as many as one transaction can have. That cannot put two
// intents on a name or a file, and claims a split directory only before it begins.
func oneTransaction(calls []Call) []Call {
	names, inodes := map[object.Spot]bool{}, map[object.InodeID]bool{}
	for i, c := range calls {
		name, newName := object.Spot{Dir: c.Dir, Name: c.Name}, object.Spot{Dir: c.Dir, Name: cmp.Or(c.NewName, c.Name)}
		switch {
		case c.Part == 0, c.Op == OpClaim && (i == 0 || c.marks(calls[i-1])):
		case c.Op == OpClaim, names[name], names[newName], inodes[c.Inode]:
			return calls[:i]
		default:
			names[name], names[newName], inodes[c.Inode] = true, true, true
		}
	}
	return calls
}

// claimParts claims the parts of a split directory and marks the names of a call in them. It leaves
// the claim of the call's own part to the call's entry, and returns the others.
func (svc *Service) claimParts(ctx context.Context, mut txn.Mutation, c Call) ([]namespace.ClaimRef, error) {
	dir, err := svc.Coord.GetAttr(ctx, c.Dir)
	if err != nil {
		return nil, err
	}
	parts, _, err := svc.readParts(ctx, dir)
	if len(parts) == 0 {
		return nil, cmp.Or[error](err, pipeline.ErrSplit)
	}
	var mu sync.Mutex // guards the next two
	indexes, files := map[object.InodeID]uint64{}, map[object.PartitionID][]object.InodeID{}
	claim := func(claims map[object.InodeID]*namespace.ClaimNames) error {
		var g errgroup.Group
		for id, claim := range claims {
			claim.Dir, claim.Part, claim.Inodes = id, true, true
			g.Go(func() error {
				cmd := &namespace.Command{Batch: &namespace.Batch{Steps: []namespace.Step{{Claim: claim}}}}
				r, err := svc.Coord.Commit(txn.ForHolder(ctx), txn.Mutation{Within: mut.Within}, id.Partition(), cmd)
				if err != nil {
					return err
				}
				mu.Lock()
				defer mu.Unlock()
				indexes[id] = r.Index
				for _, file := range r.Apart {
					files[file.Partition()] = append(files[file.Partition()], file)
				}
				return nil
			})
		}
		return g.Wait()
	}
	// The names come first, because only their fragments know the files to mark in other partitions.
	if err := claim(svc.marksByFragment(c)); err != nil {
		return nil, err
	}
	rest := map[object.InodeID]*namespace.ClaimNames{}
	for _, n := range parts {
		if marked := files[n.ID.Partition()]; len(marked) > 0 || indexes[n.ID] == 0 && n.ID != c.Part {
			rest[n.ID] = &namespace.ClaimNames{Files: marked}
			delete(files, n.ID.Partition())
		}
	}
	if err := claim(rest); err != nil {
		return nil, err
	}
	var claims []namespace.ClaimRef
	for _, n := range parts {
		if n.ID != c.Part {
			claims = append(claims, namespace.ClaimRef{Dir: n.ID, Index: indexes[n.ID]})
		}
	}
	return claims, nil
}

func (svc *Service) marksByFragment(c Call) map[object.InodeID]*namespace.ClaimNames {
	claims := map[object.InodeID]*namespace.ClaimNames{}
	for i, name := range slices.Concat(c.Names, c.Subdirs) {
		id := svc.Coord.FragmentOf(c.Dir, name)
		if i >= len(c.Names) {
			name += "/"
		}
		if claims[id] == nil {
			claims[id] = &namespace.ClaimNames{}
		}
		claims[id].Names = append(claims[id].Names, name)
	}
	return claims
}
