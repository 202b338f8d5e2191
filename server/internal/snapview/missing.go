package snapview

import (
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CheckEmptyListing is called for a listing that has found nothing. It fails with KindStale if the
// prefix is in a snapshot that does not exist, because a sync would take the empty page for an empty
// snapshot, and delete its target. In a bucket with a real .snapshots directory, the prefix is ordinary.
//
// The result shows whether a snapshot exists, so mayList must first allow the caller to list it.
func (r *Request) CheckEmptyListing(ctx context.Context, node *replication.Node, bucket, keyPrefix string, mayList func(*View) error) error {
	if !Covers(keyPrefix) {
		return nil
	}
	name, _, inside := strings.Cut(keyPrefix[len(prefix):], "/")
	if !inside {
		return nil
	}
	v, err := r.View(ctx, node, bucket, keyPrefix)
	switch {
	case err != nil:
		return err
	case v != nil:
		if err := mayList(v); err != nil {
			return err
		}
		_, err := v.tree(ctx, name)
		return staleIfMissing(err)
	}
	page, err := node.List(ctx, bucket, replication.ListOptions{Prefix: prefix, Limit: 1})
	if err != nil || len(page.Objects) > 0 || page.Next != "" {
		return err
	}
	return object.Errorf(object.KindStale, "bucket %s shows no snapshot named %s", bucket, name)
}

// staleIfMissing changes the kind of the error for a missing snapshot, since clients take a listing
// that is not found for an empty one.
func staleIfMissing(err error) error {
	if object.IsKind(err, object.KindNotFound) {
		return object.Errorf(object.KindStale, "%w", err)
	}
	return err
}
