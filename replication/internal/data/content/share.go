package content

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Adopt prepares a received body for a partition that does not own its chunks, as when another
// client created the directory meanwhile. It stages the body there and takes references at the
// owner.
func (store *Store) Adopt(ctx context.Context, rc *Received, part object.PartitionID) error {
	if part == rc.Owner || len(rc.chunks) == 0 && !rc.Body.Staged {
		return nil
	}
	if rc.Body.Staged {
		return store.reshare(ctx, rc, part, func(same []object.Extent) []object.Extent { return same })
	}
	st := &namespace.Stage{Owner: store.Cluster.Incarnation,
		Body: namespace.Body{Content: rc.Body.Content, Extents: rc.Body.Extents}}
	_, err := store.Coord.Transact(ctx, txn.Mutation{}, txn.Transaction{
		Operations: RefOperations(rc.Body.Extents, []object.PartitionID{rc.Owner}, true),
		Decider:    part,
		Decide:     func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Stage: st} },
	})
	if err != nil {
		if types.IsIndeterminate(err) {
			rc.indeterminate = true
			store.Coord.DeferUnstage(part, rc.Body.Content)
		}
		return err
	}
	rc.Body.Extents, rc.Body.Staged, rc.Owner = nil, true, part
	return nil
}

// reshare gives a body with chunks another content in a partition, which has the extents that place makes of
// its own. It stages the first content, shares it, and then drops it.
func (store *Store) reshare(ctx context.Context, rc *Received, part object.PartitionID, place func([]object.Extent) []object.Extent) (err error) {
	if len(rc.Body.Extents) > 0 {
		rest := &namespace.Stage{Owner: store.Cluster.Incarnation, Body: namespace.Body{Content: rc.Body.Content, Extents: rc.Body.Extents, Staged: rc.Body.Staged}}
		rc.Body.Staged = true
		if _, err := store.Coord.Apply(ctx, rc.Owner, &namespace.Command{Stage: rest}); err != nil {
			rc.indeterminate = rc.indeterminate || types.IsIndeterminate(err)
			return err
		}
		rc.Body.Extents = nil
	}
	body := namespace.Body{Size: rc.Body.Size, Content: types.NewContentID()}
	for next := int64(0); next >= 0 && err == nil; {
		var exts []object.Extent
		err = store.Coord.InView(ctx, rc.Owner, func(v *namespace.View) (err error) {
			exts, next, err = v.Extents(rc.Body.Content, math.MaxUint64-1, next, body.Size, namespace.MaxExtents/2)
			return err
		})
		for page := range slices.Chunk(place(exts), namespace.MaxExtents/2) {
			if err == nil {
				err = store.StageShared(ctx, part, &body, 0, page)
			}
		}
	}
	if err == nil && body.SharedBytes() != cmp.Or(rc.Body.SharedBytes(), body.Size) { // one that was shared before may have holes
		err = object.Errorf(object.KindUnavailable, "the staged content was discarded: send it again")
	}
	if err != nil {
		store.Unstage(part, body)
		return err
	}
	store.Unstage(rc.Owner, rc.Body)
	rc.Body, rc.Owner = body, part
	return nil
}

// FinishStaged drops a staged content unless the entry with outcome r, err committed it.
func (store *Store) FinishStaged(part object.PartitionID, body namespace.Body, r *namespace.Result, err error) {
	switch {
	case err != nil && types.IsIndeterminate(err):
		store.Coord.DeferUnstage(part, body.Content)
	case err != nil || r.Recalled:
		store.Unstage(part, body)
	}
}

// Share stages the concatenation of sources in a partition, without copying chunks.
func (store *Store) Share(ctx context.Context, sources []*Reader, part object.PartitionID) (namespace.Body, error) {
	body := namespace.Body{Content: types.NewContentID()}
	for _, r := range sources {
		if err := store.shareSource(ctx, r, part, &body); err != nil {
			store.Unstage(part, body)
			return body, err
		}
	}
	return body, nil
}

func (store *Store) shareSource(ctx context.Context, r *Reader, part object.PartitionID, body *namespace.Body) error {
	base := body.Size
	if base == 0 && r.inode.Content.IsZero() && r.inode.Size == int64(len(r.Inline)) && len(r.Inline) > 0 {
		body.Inline, body.Size = r.Inline, r.inode.Size // a single inline source
		return nil
	}
	if len(body.Inline) > 0 {
		return object.Errorf(object.KindInternal, "an inline part is followed by another part")
	}
	if err := store.sharePages(ctx, r, part, body, base, 0, r.inode.Size); err != nil {
		return err
	}
	body.Size += r.inode.Size
	return nil
}

// sharePages stages [off, end) of a reader's content, shifted by base.
func (store *Store) sharePages(
	ctx context.Context, r *Reader, part object.PartitionID, body *namespace.Body, base, off, end int64,
) error {
	for off < end {
		exts, covered, err := ExtentPage(ctx, r, off, end)
		if err == nil {
			err = store.StageShared(ctx, part, body, base, exts)
		}
		if err != nil {
			return err
		}
		off = covered
	}
	return nil
}

// StageShared stages extents of committed chunks, shifted by base.
func (store *Store) StageShared(
	ctx context.Context, part object.PartitionID, body *namespace.Body, base int64, exts []object.Extent,
) error {
	if len(exts) == 0 {
		return nil
	}
	for i := range exts {
		exts[i].Offset += base
		body.Shares(&exts[i])
	}
	st := &namespace.Stage{Owner: store.Cluster.Incarnation,
		Body: namespace.Body{Content: body.Content, Extents: exts, Staged: body.Staged, Existing: true}}
	var err error
	if owners := ForeignOwners(exts, part); len(owners) > 0 {
		_, err = store.Coord.Transact(ctx, txn.Mutation{},
			txn.Transaction{Operations: RefOperations(exts, owners, false), Decider: part, FinishLazily: true,
				Decide: func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Stage: st} }})
	} else {
		_, err = store.Coord.Apply(ctx, part, &namespace.Command{Stage: st})
	}
	if err == nil {
		body.Staged = true
	} else if types.IsIndeterminate(err) {
		store.Coord.DeferUnstage(part, body.Content)
	}
	return err
}

// Unstage drops a staged content, or leaves it to the sweeper. It waits as cleanUp does.
func (store *Store) Unstage(part object.PartitionID, body namespace.Body) {
	if !body.Staged {
		return
	}
	started := store.cleanUp(func(ctx context.Context) {
		if _, err := store.Coord.Propose(ctx, part,
			&namespace.Command{Unstage: &namespace.Unstage{Content: body.Content}}); err != nil {
			store.Log.Warn("leaving a staged content to the sweeper", "content", body.Content, "err", err)
		}
	})
	if !started {
		store.Coord.DeferUnstage(part, body.Content)
	}
}

// ForeignOwners returns the distinct partitions, other than part, that own the extents' chunks.
func ForeignOwners(exts []object.Extent, part object.PartitionID) (owners []object.PartitionID) {
	seen := map[object.PartitionID]bool{part: true}
	for _, e := range exts {
		if e.Data == nil && !seen[e.Chunk.Owner] {
			seen[e.Chunk.Owner] = true
			owners = append(owners, e.Chunk.Owner)
		}
	}
	return owners
}

// RefOperations returns the operations that take one reference to each chunk at its owner.
func RefOperations(exts []object.Extent, owners []object.PartitionID, fresh bool) (ops []txn.Operation) {
	for _, o := range owners {
		refs := &namespace.Refs{New: fresh}
		seen := map[object.ChunkID]bool{}
		for _, e := range exts {
			if e.Data == nil && e.Chunk.Owner == o && !seen[e.Chunk] {
				seen[e.Chunk] = true
				refs.Chunks = append(refs.Chunks, namespace.RefOf(&e))
			}
		}
		ops = append(ops, txn.Operation{Partition: o, Do: namespace.Half{Refs: refs}})
	}
	return ops
}
