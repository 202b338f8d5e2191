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
	Latest bool   `json:"latest,omitempty"` // what the key leads to, or the delete marker because of which it leads to nothing
	Marker bool   `json:"marker,omitempty"` // a delete marker, which has no content
}

// VersionList is a page of the versions of a bucket's objects, by key, the latest of each first.
type VersionList struct {
	Versions []Version `json:"versions"`
	Prefixes []Name    `json:"prefixes,omitempty"`
	Cursor   string    `json:"cursor,omitempty"` // asks for the next page; "" on the last
}

// SetVersioning has a bucket keep what is replaced or deleted, or no longer; what it has kept stays.
func (c *Client) SetVersioning(ctx context.Context, bucket string, on bool) (Bucket, error) {
	return c.changeBucket(ctx, "set versioning", bucket, BucketChange{Versioning: &on})
}

// SetMountRetention sets whether a file without a retention gets the bucket's default one when it becomes
// a noncurrent version. Until then it stays writable, and cannot be deleted by its version ID.
func (c *Client) SetMountRetention(ctx context.Context, bucket string, on bool) (Bucket, error) {
	return c.changeBucket(ctx, "set mount retention", bucket, BucketChange{MountRetention: &on})
}

// Versions returns a page of versions. After is not for it.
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

// DeleteVersion removes a version for good. Where it was the latest, the one before it is the object again.
func (c *Client) DeleteVersion(ctx context.Context, bucket, key, id string) error {
	return c.doJSON(ctx, objectCall("delete version", "DELETE", bucket, key, url.Values{"version": {id}}), nil)
}

// Restore makes a copy of a version the latest one, whatever the key leads to now. No data is moved.
func (c *Client) Restore(ctx context.Context, bucket, key, id string) (obj Object, err error) {
	k, err := objectCall("restore", "POST", bucket, key, url.Values{"copy": {""}, "version": {id}}).withJSON(Target{Key: Name(key)})
	if err != nil {
		return obj, err
	}
	k.slow = true
	return obj, c.doJSON(ctx, k, &obj)
}

// VersionBefore is the version that a key led to before the latest one: what Restore brings back. KindNotFound: there is none.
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

// Snap keeps the content of a file as a version, where its bucket keeps them, before it is changed in place. A name that leads elsewhere by
// now keeps nothing.
func (c *Client) Snap(ctx context.Context, ino, dir object.InodeID, name string) error {
	k, err := (&call{op: "snap", key: name, method: "POST", path: "/fs/dirs/" + dir.String() + "/snap", inodes: []object.InodeID{ino}}).withJSON(Snap{Name(name), ID(ino)})
	if err != nil {
		return err
	}
	k.slow = true
	return c.doJSON(ctx, k, nil)
}

// EarlierFiles is a page of the files of a directory that have earlier versions, removed ones too, each with the number of the latest of those. KindNotFound:
// its bucket never kept versions. Cursors are as in ReadDir.
func (c *Client) EarlierFiles(ctx context.Context, dir object.InodeID, cursor string, limit int) ([]object.DirEntry, string, error) {
	return c.readDir(ctx, dir, "versions", cursor, limit, url.Values{})
}

// EarlierVersions is a page of the versions that a name of a directory led to before, the latest first: entries that are named by their ids, with their records.
func (c *Client) EarlierVersions(ctx context.Context, dir object.InodeID, name, cursor string, limit int) ([]object.DirEntry, string, error) {
	return c.readDir(ctx, dir, "versions", cursor, limit, url.Values{"name": {name}})
}

// EarlierVersion is one of EarlierVersions. KindNotFound: there is none of this id.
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
