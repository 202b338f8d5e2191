package remote

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// List yields all keys under a prefix. With a delimiter, common prefixes come as objects whose
// ETag is "".
func List(ctx context.Context, c *api.Client, at Location, delimiter string) iter.Seq2[api.Object, error] {
	return func(yield func(api.Object, error) bool) {
		for o := (api.ListOptions{Prefix: at.Key, Delimiter: delimiter}); ; {
			page, err := c.List(ctx, at.Bucket, o)
			if err != nil {
				yield(api.Object{}, err)
				return
			}
			for _, obj := range Merge(page) {
				if !yield(obj, nil) {
					return
				}
			}
			if o.Cursor = page.Cursor; o.Cursor == "" {
				return
			}
		}
	}
}

// Merge returns a page's objects and prefixes in key order.
func Merge(page api.ObjectList) []api.Object {
	all := page.Objects
	for _, prefix := range page.Prefixes {
		all = append(all, api.Object{Key: prefix})
	}
	slices.SortStableFunc(all, func(a, b api.Object) int { return cmp.Compare(a.Key, b.Key) })
	return all
}

// NoMatch is the error for an argument that names nothing in the store.
func NoMatch(at Location) error {
	return cli.Advise(object.Errorf(object.KindNotFound, "%s: no such object or directory", at), "'bucketdb ls %s' lists the bucket's contents.", at.Bucket)
}

// ProbeDir reports whether at is a directory, and whether anything is in it.
func ProbeDir(ctx context.Context, client *api.Client, at Location) (exists, filled bool, err error) {
	dir := at.Under("")
	for o := (api.ListOptions{Prefix: dir.Key, Limit: 2}); ; {
		page, err := client.List(ctx, dir.Bucket, o)
		if err != nil {
			return false, false, err
		}
		for _, obj := range page.Objects {
			if exists = true; string(obj.Key) != dir.Key {
				return true, true, nil
			}
		}
		if o.Cursor = page.Cursor; o.Cursor == "" {
			return exists || dir.Key == "", false, nil
		}
	}
}

// OrDirectory replaces a "not found" about at by the real cause if at is a directory. Any other
// error, and nil, is returned as it is.
func OrDirectory(ctx context.Context, client *api.Client, at Location, err error, advice string) error {
	if !object.IsKind(err, object.KindNotFound) {
		return err
	}
	switch isDir, _, probeErr := ProbeDir(ctx, client, at); {
	case probeErr != nil && !object.IsKind(probeErr, object.KindPermission):
		return probeErr
	case isDir:
		return errIsDirectory(at, advice)
	}
	return err
}

func errIsDirectory(at Location, advice string) error {
	return cli.Advise(object.Errorf(object.KindIsDirectory, "%s is a directory", at), "%s", advice)
}

// RequireDirectory returns the directory that an argument names, with a key that is empty or ends
// in "/".
func RequireDirectory(ctx context.Context, client *api.Client, at Location) (Location, error) {
	exists, _, err := ProbeDir(ctx, client, at)
	if err != nil || exists {
		return at.Under(""), err
	}
	if _, err := client.Head(ctx, at.Bucket, at.Key, api.Conditions{}); err == nil {
		return at, object.Errorf(object.KindNotDirectory, "%s is not a directory", at)
	}
	return at, NoMatch(at)
}

// Size returns the size of a bucket, or of the object and the directory with a name.
func Size(ctx context.Context, client *api.Client, at Location) (bytes int64, err error) {
	if at.Key == "" {
		return bucketBytes(ctx, client, at.Bucket, api.DefaultRetryFor)
	}
	found := false
	if !strings.HasSuffix(at.Key, "/") {
		obj, err := client.Head(ctx, at.Bucket, at.Key, api.Conditions{})
		if err != nil && !object.IsKind(err, object.KindNotFound) {
			return 0, err
		}
		bytes, found = obj.Size, err == nil
	}
	for obj, err := range List(ctx, client, at.Under(""), "") {
		if err != nil {
			return 0, err
		}
		bytes, found = bytes+obj.Size, true
	}
	if !found {
		return 0, NoMatch(at)
	}
	return bytes, nil
}

const usagePoll = 500 * time.Millisecond

// bucketBytes returns the size of a bucket. A node omits it while a partition is slow or elects a
// leader. The client does not retry that response, so bucketBytes does, for up to RetryFor.
func bucketBytes(ctx context.Context, client *api.Client, bucket string, retryFor time.Duration) (int64, error) {
	for start := time.Now(); ; {
		b, err := client.Bucket(ctx, bucket)
		switch {
		case err != nil:
			return 0, err
		case b.Usage != nil:
			return b.Usage.Bytes, nil
		case time.Since(start) >= retryFor:
			return 0, object.Errorf(object.KindUnavailable, "the size of bucket %s is unknown: part of the cluster is not responding", bucket)
		}
		if err := wait.Sleep(ctx, usagePoll); err != nil {
			return 0, err
		}
	}
}
