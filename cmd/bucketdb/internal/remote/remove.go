package remote

import (
	"context"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// removeJobs is how many deletions are in flight.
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
	found, err := removeBelow(ctx, client, at.Under(""))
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

// removeBelow deletes every key that starts with at.Key. Directories follow when
// what is in them is gone, the deepest first; one that vanished by itself is fine.
func removeBelow(ctx context.Context, client *api.Client, at Location) (found bool, err error) {
	gone := func(ctx context.Context, key string) error {
		err := client.Delete(ctx, at.Bucket, key, api.Conditions{})
		if object.IsKind(err, object.KindNotFound) {
			return nil
		}
		return err
	}
	var dirs []string
	var listed error
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(removeJobs)
	for obj, err := range List(gctx, client, at, "") {
		if err != nil {
			listed = err
			break
		}
		found = true
		key := string(obj.Key)
		if strings.HasSuffix(key, "/") {
			dirs = append(dirs, key)
			continue
		}
		g.Go(func() error { return gone(gctx, key) })
	}
	if err := g.Wait(); err != nil {
		return found, err
	}
	if listed != nil {
		return found, listed
	}
	slices.SortFunc(dirs, func(x, y string) int { return strings.Count(y, "/") - strings.Count(x, "/") })
	for _, d := range dirs {
		if err := gone(ctx, d); err != nil {
			return found, err
		}
	}
	return found, nil
}

// RemoveBucket deletes a bucket with its objects and their versions.
func RemoveBucket(ctx context.Context, client *api.Client, name string) error {
	if _, err := removeBelow(ctx, client, Location{Bucket: name}); err != nil {
		return err
	}
	if err := client.DeleteBucket(ctx, name); !object.IsKind(err, object.KindNotEmpty) {
		return err
	}
	if err := removeVersions(ctx, client, name); err != nil {
		return err
	}
	return client.DeleteBucket(ctx, name)
}

// removeVersions deletes all versions and delete markers of a bucket.
func removeVersions(ctx context.Context, client *api.Client, bucket string) error {
	for {
		page, err := client.Versions(ctx, bucket, api.ListOptions{})
		for err == nil && len(page.Versions) == 0 && page.Cursor != "" {
			page, err = client.Versions(ctx, bucket, api.ListOptions{Cursor: page.Cursor})
		}
		if err != nil {
			return err
		}
		removed := false
		for _, v := range slices.Backward(page.Versions) { // oldest first, so that none becomes current again
			err := client.DeleteVersion(ctx, bucket, string(v.Object.Key), v.ID)
			if err != nil && !object.IsKind(err, object.KindNotFound) {
				return err
			}
			removed = removed || err == nil
		}
		if !removed {
			return nil
		}
	}
}
