package content

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Consolidate prepares a file for a retry of cmd, which r refused for replacing too many extents.
// It compacts the file first, and restages it if that cannot help.
func (store *Store) Consolidate(
	ctx context.Context, part object.PartitionID, cmd *namespace.Command, r *namespace.Result, attempt int,
) error {
	if attempt == 0 && !r.Pieces {
		if err := store.CompactFile(ctx, cmd.Target()); err != nil && !object.IsKind(err, object.KindPrecondition) {
			return err
		}
		return nil
	}
	change := cmd.Change()
	if change == nil {
		return r.Err()
	}
	store.FinishRestaged(part, cmd, r, r.Err()) // clean up after the previous attempt
	over, err := store.restage(ctx, cmd)
	change.Over = over
	return err
}

// restage stages, as a new content, the extents that cmd leaves in place.
func (store *Store) restage(ctx context.Context, cmd *namespace.Command) (*namespace.Restaged, error) {
	r, err := store.OpenInode(ctx, cmd.Target())
	if err != nil {
		return nil, err
	}
	defer r.Close()
	from, to := cmd.Range(r.inode.Size)
	body := namespace.Body{Content: types.NewContentID()}
	for _, rest := range []namespace.Piece{{From: 0, To: min(from, r.inode.Size)}, {From: to, To: r.inode.Size}} {
		if err := store.sharePages(ctx, r, r.part.ID, &body, 0, rest.From, rest.To); err != nil {
			store.Unstage(r.part.ID, body)
			return nil, err
		}
	}
	return &namespace.Restaged{Content: body.Content, Empty: !body.Staged, Was: r.inode.Content, Version: r.inode.Version}, nil
}

// FinishRestaged drops the content that was restaged for cmd, unless cmd committed it.
func (store *Store) FinishRestaged(part object.PartitionID, cmd *namespace.Command, r *namespace.Result, err error) {
	change := cmd.Change()
	if change == nil || change.Over == nil {
		return
	}
	over := *change.Over
	change.Over = nil
	switch {
	case over.Empty || err == nil && !r.Recalled:
	case err != nil && types.IsIndeterminate(err):
		store.Coord.DeferUnstage(part, over.Content)
	default:
		store.Unstage(part, namespace.Body{Content: over.Content, Staged: true})
	}
}
