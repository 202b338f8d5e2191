package remote

import (
	"context"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// removeJobs is how many deletions of single objects are in flight.
const removeJobs = 8

// Remove deletes an object or an empty directory. KindNotFound: there is neither.
func Remove(ctx context.Context, client *api.Client, at Location) error {
	const advice = "Remove it and its contents with -r."
	if at.IsDir() {
		_, filled, err := ProbeDir(ctx, client, at)
		if err != nil {
			return err
		}
		if filled {
			return errIsDirectory(at, advice)
		}
	}
	return OrDirectory(ctx, client, at, client.Delete(ctx, at.Bucket, at.Key, api.Conditions{}), advice)
}

// RemoveTree deletes the directory and the object of a name. KindNotFound: there is neither.
func RemoveTree(ctx context.Context, client *api.Client, at Location) error {
	found, err := (&remover{client: client, bucket: at.Bucket}).removeBelow(ctx, at.Under("").Key)
	if err == nil && !at.IsDir() {
		if err = client.Delete(ctx, at.Bucket, at.Key, api.Conditions{}); err == nil {
			return nil
		} else if object.IsKind(err, object.KindNotFound) {
			err = nil
		}
	}
	if err == nil && !found {
		return NoMatch(at)
	}
	return err
}

// RemoveBucket deletes a bucket with its objects and their versions. What it has deleted is in no
// listing, so after an interruption it only does the rest.
func RemoveBucket(ctx context.Context, client *api.Client, name string) error {
	// A writer may delete the objects but not the bucket. Any such refusal must come first.
	if err := client.DeleteBucket(ctx, name); !object.IsKind(err, object.KindNotEmpty) {
		return err
	}
	r := &remover{client: client, bucket: name}
	if _, err := r.removeBelow(ctx, ""); err != nil {
		return err
	}
	for removed := true; ; {
		err := client.DeleteBucket(ctx, name)
		if !removed || !object.IsKind(err, object.KindNotEmpty) {
			return err
		}
		if removed, err = r.removeVersions(ctx); err != nil {
			return err
		}
	}
}

// remover deletes the pages of a bucket's listings.
type remover struct {
	client *api.Client
	bucket string
	// singly means that the caller may not delete in bulk.
	singly bool
}

// removeInBulk returns the items that need a request of their own.
func (r *remover) removeInBulk(ctx context.Context, items []api.Listed) (left []api.Listed, _ error) {
	for some := range slices.Chunk(items, api.MaxListed) {
		if !r.singly {
			rest, err := r.client.DeleteListed(ctx, r.bucket, some)
			r.singly = object.IsKind(err, object.KindPermission)
			if err == nil {
				some = rest
			} else if !r.singly {
				return nil, err
			}
		}
		left = append(left, some...)
	}
	return left, nil
}

// removeKey deletes a key. One that has vanished by itself is fine.
func (r *remover) removeKey(ctx context.Context, key string) error {
	if err := r.client.Delete(ctx, r.bucket, key, api.Conditions{}); !object.IsKind(err, object.KindNotFound) {
		return err
	}
	return nil
}

// removeBelow deletes every key with a prefix. Directories follow when what is in them is gone, the
// deepest first.
func (r *remover) removeBelow(ctx context.Context, prefix string) (found bool, _ error) {
	var dirs []string
	for o := (api.ListOptions{Prefix: prefix}); ; {
		page, err := r.client.List(ctx, r.bucket, o)
		if err != nil {
			return found, err
		}
		var files []api.Listed
		for _, obj := range page.Objects {
			if found = true; strings.HasSuffix(string(obj.Key), "/") {
				dirs = append(dirs, string(obj.Key))
			} else {
				files = append(files, api.Listed{Key: obj.Key, Inode: obj.Inode})
			}
		}
		if err := r.removeFiles(ctx, files); err != nil {
			return found, err
		}
		o.Cursor = page.Cursor
		if o.Cursor == "" {
			break
		}
	}
	slices.SortFunc(dirs, func(x, y string) int { return strings.Count(y, "/") - strings.Count(x, "/") })
	for _, d := range dirs {
		if err := r.removeKey(ctx, d); err != nil {
			return found, err
		}
	}
	return found, nil
}

func (r *remover) removeFiles(ctx context.Context, files []api.Listed) error {
	left, err := r.removeInBulk(ctx, files)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(removeJobs)
	for _, file := range left {
		g.Go(func() error { return r.removeKey(ctx, string(file.Key)) })
	}
	return g.Wait()
}

// removeVersions makes one pass over the versions and delete markers, and reports whether it has
// deleted any. One that becomes current meanwhile may be left for the next.
func (r *remover) removeVersions(ctx context.Context) (removed bool, _ error) {
	for o := (api.ListOptions{}); ; {
		page, err := r.client.Versions(ctx, r.bucket, o)
		if err != nil {
			return removed, err
		}
		var items []api.Listed
		for _, v := range slices.Backward(page.Versions) { // oldest first, so that none becomes current again
			items = append(items, api.Listed{Key: v.Object.Key, Inode: v.Object.Inode, Version: v.ID})
		}
		left, err := r.removeInBulk(ctx, items)
		if err != nil {
			return removed, err
		}
		removed = removed || len(left) < len(items)
		for _, v := range left {
			err := r.client.DeleteVersion(ctx, r.bucket, string(v.Key), v.Version)
			if err != nil && !object.IsKind(err, object.KindNotFound) {
				return removed, err
			}
			removed = removed || err == nil
		}
		o.Cursor = page.Cursor
		if o.Cursor == "" {
			return removed, nil
		}
	}
}
