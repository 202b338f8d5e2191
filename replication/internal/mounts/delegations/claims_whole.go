package delegations

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file serves a holder's request for whole claims. See "Whole claims" in DESIGN.md.

// WantedClaim is a delegated directory, with its parts if it is split, and some of its files.
type WantedClaim struct {
	Dir          object.InodeID
	Parts, Files []object.InodeID
}

// GrantedClaim is the outcome of a WantedClaim.
type GrantedClaim struct {
	// Dir is the directory as it was read beforehand, or nil.
	Dir *object.Inode
	// Held says that it is claimed, with all its parts and all files but the Refused ones.
	Held    bool
	Refused []object.InodeID
	// Claims are those that were made, also if it is not Held. Most files with an anchor have none.
	Claims []namespace.ClaimRef
	// NoSpace says that a full disk has refused some of it.
	NoSpace bool
}

// claimEntry is one entry of a request, and its outcome.
type claimEntry struct {
	op     namespace.TakeClaims
	wanted []int // for each group, its index in the request
	inodes int
	result *namespace.Result
	err    error
}

// claimEntries are the entries of a request, by partition and in order.
type claimEntries map[object.PartitionID][]*claimEntry

// Claim makes whole claims for the holder of ctx, and returns an item for each wanted one. It is safe to
// repeat. It fails only if it has no claim to report.
func (svc *Service) Claim(ctx context.Context, mut txn.Mutation, wanted []WantedClaim) ([]GrantedClaim, error) {
	if err := svc.requireHolder(ctx); err != nil {
		return nil, err
	}
	granted, err := svc.readWanted(ctx, wanted)
	if err != nil {
		return nil, err
	}
	entries := claimEntries{}
	for i, w := range wanted {
		if granted[i].Held {
			w.Files = slices.DeleteFunc(slices.Clone(w.Files), func(id object.InodeID) bool {
				if !svc.isInDataPartition(id) {
					granted[i].Refused = append(granted[i].Refused, id)
				}
				return !svc.isInDataPartition(id)
			})
			entries.add(i, w, granted[i].Dir.Home())
		}
	}
	var wg sync.WaitGroup
	for id, inOrder := range entries {
		wg.Go(func() {
			for _, e := range inOrder {
				e.result, e.err = svc.Coord.Commit(txn.ForHolder(ctx), txn.Mutation{Within: mut.Within}, id, &namespace.Command{TakeClaims: &e.op})
			}
		})
	}
	wg.Wait()
	var failed error
	for _, inOrder := range entries {
		for _, e := range inOrder {
			if e.report(granted); types.IsTransient(e.err) || types.IsIndeterminate(e.err) {
				failed = cmp.Or(failed, e.err)
			}
		}
	}
	if failed != nil && !slices.ContainsFunc(granted, func(g GrantedClaim) bool { return len(g.Claims) > 0 || g.NoSpace }) {
		return nil, failed
	}
	return granted, nil
}

func (svc *Service) isInDataPartition(ino object.InodeID) bool {
	return ino.Partition() != object.Control && ino.Partition() <= svc.Coord.LastAnnounced()
}

// readWanted reads the directories, and sets Held in those that may be claimed.
func (svc *Service) readWanted(ctx context.Context, wanted []WantedClaim) ([]GrantedClaim, error) {
	granted, byPartition := make([]GrantedClaim, len(wanted)), map[object.PartitionID][]int{}
	for i, w := range wanted {
		if id := w.Dir.Partition(); svc.isInDataPartition(w.Dir) {
			byPartition[id] = append(byPartition[id], i)
		}
	}
	var g errgroup.Group
	for id, indexes := range byPartition {
		g.Go(func() error {
			dirs := make([]object.DirEntry, len(indexes))
			for j, i := range indexes {
				dirs[j].Inode = wanted[i].Dir
			}
			if err := svc.Coord.ConfirmSettingsIn(ctx, id); err != nil {
				return err
			}
			if err := svc.Coord.InView(ctx, id, func(v *namespace.View) error { return v.FillAttrs(dirs) }); err != nil {
				return err
			}
			for j, i := range indexes {
				if dir := dirs[j].Attr; dir != nil && dir.IsDir() && dir.Fragment == nil {
					granted[i] = GrantedClaim{Dir: dir, Held: svc.mayClaim(ctx, dir, wanted[i].Parts)}
				}
			}
			return nil
		})
	}
	return granted, g.Wait()
}

// mayClaim reports whether a holder that knows these parts of a directory may queue changes in it.
func (svc *Service) mayClaim(ctx context.Context, dir *object.Inode, known []object.InodeID) bool {
	if svc.Cluster.State().IsReadOnly(dir.Home()) || !svc.Files.Quota.AllowsQueue(ctx, dir.Home()) || svc.Coord.CheckRemoval(ctx) != nil {
		return false
	}
	if dir.Split == nil {
		return len(known) == 0
	}
	parts, _, err := svc.readParts(ctx, dir)
	return err == nil && len(parts) > 0 && len(parts) == len(known) &&
		!slices.ContainsFunc(parts, func(n *object.Inode) bool { return !slices.Contains(known, n.ID) })
}

// add divides the wanted claim at an index among the entries.
func (entries claimEntries) add(index int, w WantedClaim, bucket object.InodeID) {
	groups := map[object.PartitionID]*namespace.ClaimGroup{}
	groupOf := func(ino object.InodeID) *namespace.ClaimGroup {
		if groups[ino.Partition()] == nil {
			groups[ino.Partition()] = &namespace.ClaimGroup{Dir: w.Dir, Bucket: bucket, Split: len(w.Parts) > 0}
		}
		return groups[ino.Partition()]
	}
	anchors := w.Parts
	if len(anchors) == 0 {
		anchors = []object.InodeID{w.Dir}
	}
	for _, id := range anchors {
		groupOf(id).Anchors = append(groupOf(id).Anchors, id)
	}
	for _, id := range w.Files {
		groupOf(id).Files = append(groupOf(id).Files, id)
	}
	for id, g := range groups {
		// Each entry of a large group claims its anchors again, since they may have been recalled in between.
		for files, first := g.Files, true; first || len(files) > 0; first = false {
			some, n := *g, min(len(files), namespace.MaxClaimedInodes/2)
			some.Files, files = files[:n], files[n:]
			entries.append(id, index, some)
		}
	}
}

func (entries claimEntries) append(id object.PartitionID, index int, g namespace.ClaimGroup) {
	size, inOrder := len(g.Anchors)+len(g.Files), entries[id]
	if len(inOrder) == 0 || inOrder[len(inOrder)-1].inodes+size > namespace.MaxClaimedInodes {
		entries[id] = append(inOrder, &claimEntry{})
	}
	e := entries[id][len(entries[id])-1]
	e.op.Groups, e.wanted, e.inodes = append(e.op.Groups, g), append(e.wanted, index), e.inodes+size
}

// report adds the entry's outcome to that of the request.
func (e *claimEntry) report(granted []GrantedClaim) {
	refusals := map[int]namespace.Unclaimed{}
	if e.err == nil {
		for _, refused := range e.result.Unclaimed {
			refusals[refused.Group] = refused
		}
	}
	for i, g := range e.op.Groups {
		out, refused := &granted[e.wanted[i]], refusals[i]
		if e.err != nil || refused.All {
			out.Held, out.Refused = out.Held && len(g.Anchors) == 0, append(out.Refused, g.Files...)
			out.NoSpace = out.NoSpace || object.IsKind(e.err, object.KindNoSpace)
			continue
		}
		out.Refused = append(out.Refused, refused.Files...)
		claimed := slices.Concat(g.Anchors, refused.Apart)
		if len(claimed) == 0 {
			claimed = slices.DeleteFunc(slices.Clone(g.Files), func(id object.InodeID) bool { return slices.Contains(refused.Files, id) })
		}
		out.Claims = slices.DeleteFunc(out.Claims, func(ref namespace.ClaimRef) bool { return slices.Contains(g.Anchors, ref.Dir) })
		for _, id := range claimed {
			out.Claims = append(out.Claims, namespace.ClaimRef{Dir: id, Index: e.result.Index})
		}
	}
}
