package admin

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Settings are the cluster-wide settings, such as the replication factor, when a node counts as
// gone, and how much data moves at once.
type Settings = control.Settings

// Settings reads the cluster's settings linearizably.
func (svc *Service) Settings(ctx context.Context) (Settings, error) {
	s, err := svc.Coord.Control(ctx)
	if err != nil {
		return Settings{}, object.WithOp(err, "settings", "", "")
	}
	return s.Settings, nil
}

// maxConfigureRetries bounds the retries after concurrent changes to the settings.
const maxConfigureRetries = 8

// Configure applies change to the cluster's settings and returns the result. It calls change again
// after a conflict, so concurrent changes to different settings all succeed. KindInvalid means that
// the resulting settings are invalid.
func (svc *Service) Configure(ctx context.Context, mut txn.Mutation, change func(*Settings)) (Settings, error) {
	for try := 0; ; try++ {
		old, err := svc.Settings(ctx)
		if err != nil {
			return Settings{}, err
		}
		if try == 1 { // the client's token has stored the first conflict
			mut = mut.Auxiliary()
		}
		updated := old
		change(&updated)
		if updated.Scheme != old.Scheme {
			if err := svc.CheckScheme(ctx, updated.Scheme); err != nil {
				return Settings{}, object.WithOp(err, "settings", "", "")
			}
		}
		err = svc.Coord.Administer(ctx, mut, "settings", &control.Command{Configure: &updated, Was: &old})
		if err == nil {
			return updated, nil
		}
		if !object.IsKind(err, object.KindConflict) || try >= maxConfigureRetries {
			return Settings{}, err
		}
		if err := background.Backoff(ctx, try); err != nil {
			return Settings{}, object.WithOp(err, "settings", "", "")
		}
	}
}
