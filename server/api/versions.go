package api

import (
	"context"
	"net/url"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Version is one version of an object.
type Version struct {
	Object Object `json:"object"`
	ID     string `json:"id"`
	Latest bool   `json:"latest,omitempty"` // the current version of its key, which may be a delete marker
	Marker bool   `json:"marker,omitempty"` // a delete marker, which has no content
}

// VersionList is a page of a bucket's versions, sorted by key, and newest first within a key.
type VersionList struct {
	Versions []Version `json:"versions"`
	Prefixes []Name    `json:"prefixes,omitempty"`
	Cursor   string    `json:"cursor,omitempty"` // requests the next page; "" on the last
}

// SetVersioning enables or suspends a bucket's versioning. Suspending it keeps the existing
// versions.
func (c *Client) SetVersioning(ctx context.Context, bucket string, on bool) (Bucket, error) {
	return c.changeBucket(ctx, "set versioning", bucket, BucketChange{Versioning: &on})
}

// SetMountRetention sets whether a file without a retention gets the bucket's default one when it becomes
// a noncurrent version. Until then it stays writable, and cannot be deleted by its version ID.
func (c *Client) SetMountRetention(ctx context.Context, bucket string, on bool) (Bucket, error) {
	return c.changeBucket(ctx, "set mount retention", bucket, BucketChange{MountRetention: &on})
}

// Versions returns a page of versions. o.After does not apply.
func (c *Client) Versions(ctx context.Context, bucket string, o ListOptions) (page VersionList, err error) {
	o.After = ""
	k := &call{op: "list versions", bucket: bucket, method: "GET", path: "/buckets/" + EscapeKey(bucket) + "/versions", query: o.query()}
	return page, c.doJSON(ctx, k, &page)
}

func ofVersion(id string) url.Values {
	if id == "" {
		return nil
	}
	return url.Values{"version": {id}}
}

// DeleteVersion deletes a version permanently. If it was the current one, the previous version
// becomes current.
func (c *Client) DeleteVersion(ctx context.Context, bucket, key, id string) error {
	return c.DeleteVersionIf(ctx, bucket, key, id, Conditions{})
}

// DeleteVersionIf is DeleteVersion on conditions, which NullVersion needs: a write may give that ID to
// another object. To the conditions, a delete marker is an object that does not exist.
func (c *Client) DeleteVersionIf(ctx context.Context, bucket, key, id string, cond Conditions) error {
	k := objectCall("delete version", "DELETE", bucket, key, url.Values{"version": {id}})
	cond.stamp(k)
	return c.doJSON(ctx, k, nil)
}

// Restore makes a copy of a version the current version of its key. The copy shares its chunks.
func (c *Client) Restore(ctx context.Context, bucket, key, id string) (obj Object, err error) {
	k, err := objectCall("restore", "POST", bucket, key, url.Values{"copy": {""}, "version": {id}}).withJSON(Target{Key: Name(key)})
	if err != nil {
		return obj, err
	}
	k.slow = true
	return obj, c.doJSON(ctx, k, &obj)
}

// VersionBefore returns the version that precedes a key's current one, for use with Restore. It
// fails with KindNotFound if there is none.
func (c *Client) VersionBefore(ctx context.Context, bucket, key string) (v Version, err error) {
	for o := (ListOptions{Prefix: key}); ; {
		page, err := c.Versions(ctx, bucket, o)
		if err != nil {
			return v, err
		}
		for _, v := range page.Versions {
			if string(v.Object.Key) == key && !v.Latest && !v.Marker {
				return v, nil
			}
		}
		if o.Cursor = page.Cursor; o.Cursor == "" || len(page.Versions) > 0 && string(page.Versions[len(page.Versions)-1].Object.Key) != key {
			return v, &object.Error{Kind: object.KindNotFound, Op: "versions", Bucket: bucket, Key: key, Err: object.Errorf(object.KindNotFound, "there is no earlier version")}
		}
	}
}

// Snap is the body of POST /fs/dirs/DIR/snap.
type Snap struct {
	Name  Name `json:"name"`
	Inode ID   `json:"inode"`
}

// Snap saves a file's content as a noncurrent version, if its bucket is versioned. Call it before
// changing the file in place. It does nothing if the name no longer refers to the file.
func (c *Client) Snap(ctx context.Context, ino, dir object.InodeID, name string) error {
	return c.snap(ctx, ino, dir, name, nil)
}

// SnapLocked is Snap for a file with a retention or a legal hold. The saved version has the file's version
// ID and its lock, and the file becomes a new version without a lock. It does nothing to an unlocked
// file, and fails for one with several links. It needs a finished upgrade to 0.6.0.
func (c *Client) SnapLocked(ctx context.Context, ino, dir object.InodeID, name string) error {
	return c.snap(ctx, ino, dir, name, url.Values{"locked": {""}})
}

func (c *Client) snap(ctx context.Context, ino, dir object.InodeID, name string, query url.Values) error {
	k, err := (&call{op: "snap", key: name, query: query, method: "POST", path: "/fs/dirs/" + dir.String() + "/snap", inodes: []object.InodeID{ino}}).withJSON(Snap{Name(name), ID(ino)})
	if err != nil {
		return err
	}
	k.slow = true
	return c.doJSON(ctx, k, nil)
}

// EarlierFiles returns a page of the names in a directory that have noncurrent versions, including
// removed names. Each entry has the inode ID of its newest one. Cursors are as in ReadDir. It fails
// with KindNotFound if the bucket was never versioned.
func (c *Client) EarlierFiles(ctx context.Context, dir object.InodeID, cursor string, limit int) ([]object.DirEntry, string, error) {
	return c.readDir(ctx, dir, "versions", cursor, limit, url.Values{})
}

// EarlierVersions returns a page of the noncurrent versions of a name in a directory, newest first.
// Each entry is named by its version ID, and has its record.
func (c *Client) EarlierVersions(ctx context.Context, dir object.InodeID, name, cursor string, limit int) ([]object.DirEntry, string, error) {
	return c.readDir(ctx, dir, "versions", cursor, limit, url.Values{"name": {name}})
}

// EarlierVersion returns one of EarlierVersions by its ID, or fails with KindNotFound.
func (c *Client) EarlierVersion(ctx context.Context, dir object.InodeID, name, id string) (*object.Inode, error) {
	list, _, err := c.readDir(ctx, dir, "versions", "", 0, url.Values{"name": {name}, "version": {id}})
	if err == nil && (len(list) != 1 || list[0].Attr == nil) {
		err = object.Errorf(object.KindInternal, "the server's response has no version; is a proxy changing it?")
	}
	if err != nil {
		return nil, err
	}
	return list[0].Attr, nil
}

// ObjectLock is the default retention of a bucket with object lock. It is zero if there is none.
type ObjectLock struct {
	Mode  string `json:"mode,omitempty"` // governance or compliance
	Days  int32  `json:"days,omitempty"` // or Years
	Years int32  `json:"years,omitempty"`
}

// SetObjectLock enables object lock in a versioned bucket, for good, and sets its default retention.
func (c *Client) SetObjectLock(ctx context.Context, bucket string, l ObjectLock) (Bucket, error) {
	return c.changeBucket(ctx, "set object lock", bucket, BucketChange{ObjectLock: &l})
}
