package history

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// withoutConcurrentMarkers leaves out the markers of files that were deleted after the listing read them as
// current. Times alone cannot tell, because a link, a renamed directory or a mirror can bring an old file to
// a deleted key. So it reads such a key again. live is the current version of key, where the page starts.
func (svc *Service) withoutConcurrentMarkers(
	ctx context.Context, bucket string, all []versionEntry, key string, live *object.Inode,
) ([]versionEntry, error) {
	kept, checked, stays := all[:0], false, false
	for _, e := range all {
		if e.key != key {
			key, live, checked = e.key, e.live, false
		}
		younger := e.noncurrent.IsMarkerAfter(live)
		if younger && !checked {
			now, err := svc.Current.Stat(ctx, bucket, key)
			if types.IgnoreNotFound(err) != nil {
				return nil, err
			}
			checked, stays = true, err == nil && now.Inode.ID == live.ID
		}
		if !younger || stays {
			kept = append(kept, e)
		}
	}
	return kept, nil
}
