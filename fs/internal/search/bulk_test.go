package search

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var (
	errLeft = errors.New("the request has left it")
	// errPerhapsLeft is errLeft from a request that may have been repeated. Its first attempt may have
	// deleted the item.
	errPerhapsLeft = errors.New("the request's last attempt has left it")
)

func (r restStore) removeAll(ctx context.Context, items []api.Listed) ([]error, error) {
	left, err := r.DeleteListed(ctx, bucket, items)
	errs := make([]error, len(items))
	for _, item := range left {
		errs[slices.Index(items, item)] = errLeft
	}
	return errs, err
}

func (c *s3Store) removeAll(ctx context.Context, items []api.Listed) ([]error, error) {
	in := &s3.DeleteObjectsInput{Bucket: new(bucket), Delete: &types.Delete{}}
	for _, item := range items {
		entry := types.ObjectIdentifier{Key: new(string(item.Key))}
		if item.Version != "" {
			entry.VersionId = &item.Version
		}
		in.Delete.Objects = append(in.Delete.Objects, entry)
	}
	out, err := c.sdk.DeleteObjects(ctx, in, c.anyNode)
	errs := make([]error, len(items))
	if err != nil {
		return errs, fromS3(err)
	}
	for _, e := range out.Errors {
		i := slices.IndexFunc(items, func(item api.Listed) bool {
			return string(item.Key) == *e.Key && item.Version == aws.ToString(e.VersionId)
		})
		errs[i] = fromS3(&smithy.GenericAPIError{Code: *e.Code, Message: *e.Message})
	}
	return errs, nil
}

// bulkDelete deletes a few keys in one request. Each is a call of its own, which lasts for all of that.
// A REST client reads their inodes first, and waits so that others may replace them.
func bulkDelete(u *user, key string) {
	keys := []string{key, u.anyKey(), u.orInTree(u.anyKey())}
	slices.Sort(keys)
	var calls []*model.Call
	var items []api.Listed
	for _, key := range slices.Compact(keys) {
		found, ok := fetched{}, true
		if u.rest != nil {
			found, ok = u.fetch(&model.Call{Key: key})
		}
		if ok {
			calls = append(calls, &model.Call{Op: model.Delete, Key: key, Inode: found.inode})
			items = append(items, api.Listed{Key: api.Name(u.full(key)), Inode: api.ID(found.inode)})
		}
	}
	if u.rest != nil && u.oneIn(2) {
		time.Sleep(upTo(u.rng, 200*time.Millisecond))
	}
	var begun, recorded sync.WaitGroup
	var errs []error
	var err error
	ended := make(chan struct{})
	begun.Add(len(calls))
	for i, c := range calls {
		recorded.Go(func() {
			u.do(c, func(context.Context) error {
				begun.Done()
				<-ended
				return cmp.Or(err, errs[i])
			})
		})
	}
	if begun.Wait(); len(calls) > 0 {
		errs, err = u.removeInDoubt(items)
	}
	close(ended)
	recorded.Wait()
}

// removeInDoubt is removeAll, and says which items a repeated request may have deleted before it left them.
func (u *user) removeInDoubt(items []api.Listed) ([]error, error) {
	start := time.Now()
	errs, err := u.removeAll(u.site.ctx, items)
	mayRepeat := len(u.site.timeline.since(start)) > 0 || u.site.has(faultPoints) && u.site.has(hookFeature(simhook.LoseResponse))
	for i := range errs {
		if errs[i] == errLeft && mayRepeat {
			errs[i] = errPerhapsLeft
		}
	}
	return errs, err
}

// deleteOldestVersions deletes some noncurrent versions of a key in one request, through REST or S3.
func (j *job) deleteOldestVersions() bool {
	versions := j.anyVersion()
	keep := 1
	if len(versions) > 0 && versions[0].Marker {
		keep = 2 // listings may only imply the marker, and derive it from the next version
	}
	if len(versions) <= keep {
		return false
	}
	keep += j.rng.IntN(len(versions) - keep)
	j.arena.unreported.Store(true)
	var items []api.Listed
	for _, v := range slices.Backward(versions[keep:]) {
		items = append(items, api.Listed{Key: v.Object.Key, Inode: v.Object.Inode, Version: v.ID})
	}
	key := string(items[0].Key)
	errs, err := pick[objectStore](j.rng, restStore{j.admin}, j.gateway).removeAll(j.ctx, items)
	for i := range errs {
		if errs[i] == errLeft {
			errs[i] = ignoring(j.admin.DeleteVersion(j.ctx, bucket, key, items[i].Version), object.KindNotFound)
		}
		err = cmp.Or(err, errs[i])
	}
	if !j.request("deleting versions in bulk", err) {
		return true
	}
	left, err := j.listVersions(bucket, key)
	left = slices.DeleteFunc(left, func(v api.Version) bool { return string(v.Object.Key) != key })
	if j.vet("listing versions", err) && versionIDs(left) != versionIDs(versions[:keep]) {
		j.failf("deleting versions in bulk has not left exactly the others", "%s had %s, and without the oldest %d it has %s",
			key, versionIDs(versions), len(items), versionIDs(left))
	}
	return true
}
