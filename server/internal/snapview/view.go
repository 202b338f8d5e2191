// Package snapview shows a bucket's snapshots under the keys .snapshots/NAME/KEY, for REST and S3.
//
// The prefix is virtual while the bucket has a snapshot and its root has no entry of that name. A
// request decides this once, so that it is served as it was authorized.
package snapview

import (
	"context"
	"maps"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const prefix = api.SnapshotsDir + "/"

// Covers reports whether a key, or the prefix of a listing, may be virtual.
func Covers(key string) bool { return strings.HasPrefix(key, prefix) }

// Reserves reports whether a write to a key could hide the snapshots.
func Reserves(key string) bool { return Covers(key) || key == api.SnapshotsDir }

// Key returns the virtual key of an object in a snapshot.
func Key(snapshot, original string) string { return prefix + snapshot + "/" + original }

// split returns the snapshot's name and the original key in a virtual key.
func split(key string) (name, original string) {
	name, original, _ = strings.Cut(key[len(prefix):], "/")
	return name, original
}

// Request holds the decisions of one request. The zero value is ready. Neither it nor its views are
// safe for concurrent use.
type Request struct{ views map[string]*View }

// View returns the view that serves a key or a prefix, or nil if that is ordinary.
func (r *Request) View(ctx context.Context, node *replication.Node, bucket, key string) (*View, error) {
	if !Covers(key) {
		return nil, nil
	}
	v, decided := r.views[bucket]
	if decided {
		return v, nil
	}
	virtual, err := isVirtual(ctx, node, bucket)
	if err != nil {
		return nil, err
	}
	if virtual {
		v = &View{Node: node, bucket: bucket, trees: map[string]*replication.SnapshotTree{}}
	}
	if r.views == nil {
		r.views = map[string]*View{}
	}
	r.views[bucket] = v
	return v, nil
}

// CheckWritable fails with KindReadOnly if a key is virtual, or would hide the snapshots.
func (r *Request) CheckWritable(ctx context.Context, node *replication.Node, bucket, key string) error {
	if !Reserves(key) {
		return nil
	}
	v, err := r.View(ctx, node, bucket, prefix)
	if v != nil {
		return object.Errorf(object.KindReadOnly, "%s shows the snapshots of bucket %s, which are read-only", prefix, bucket)
	}
	return err
}

// isVirtual runs before authorization, so it does not report a missing bucket.
func isVirtual(ctx context.Context, node *replication.Node, bucket string) (bool, error) {
	has, err := node.HasSnapshots(ctx, bucket)
	if has && err == nil {
		if _, err = node.Resolve(ctx, bucket, api.SnapshotsDir); object.IsKind(err, object.KindNotFound) {
			return true, nil
		}
	}
	switch object.KindOf(err) {
	case object.KindBucketNotFound, object.KindInvalid, object.KindNameTooLong:
		return false, nil
	}
	return false, err
}

// View is a node whose reads by key include the virtual keys of one bucket.
type View struct {
	*replication.Node
	bucket string
	trees  map[string]*replication.SnapshotTree // by name, which thus keeps its meaning
}

// Serves reports whether a key is one of the view's virtual keys. A nil view has none.
func (v *View) Serves(bucket, key string) bool { return v != nil && bucket == v.bucket && Covers(key) }

// Restate turns a request to read or list virtual keys into one about the original keys. Conditions
// see the tags in the snapshot. An object's ACL does not count, because nobody could revoke it.
func (v *View) Restate(ctx context.Context, r *policy.Request) {
	switch key := r.Key; {
	case v.Serves(r.Bucket, key) && strings.HasPrefix(r.Action, "s3:GetObject"):
		_, r.Key = split(key)
		r.Alias, r.List = key, nil
		r.Tags = func() ([]byte, error) {
			obj, err := v.Stat(ctx, v.bucket, key)
			if err != nil {
				return nil, err
			}
			return obj.Inode.Xattrs[object.XattrTags], nil
		}
	case r.Action == "s3:ListBucket" && v.Serves(r.Bucket, r.Query.Get("prefix")):
		r.Alias = r.Query.Get("prefix")
		_, original := split(r.Alias)
		r.Query = maps.Clone(r.Query)
		r.Query.Set("prefix", original)
	}
}

func (v *View) tree(ctx context.Context, name string) (t *replication.SnapshotTree, err error) {
	if t = v.trees[name]; t == nil {
		if t, err = v.OpenSnapshot(ctx, v.bucket, name); err == nil {
			v.trees[name] = t
		}
	}
	return t, err
}

// find returns the snapshot and the original key of a virtual object. The directories that lead to
// the snapshots are implicit, and so are not objects.
func (v *View) find(ctx context.Context, key, version string) (*replication.SnapshotTree, string, error) {
	name, original := split(key)
	switch {
	case version != "":
		return nil, "", object.Errorf(object.KindNotFound, "a snapshot has no versions: omit the version")
	case original == "":
		return nil, "", object.Errorf(object.KindNotFound, "no such object: keys in snapshots are %sNAME/KEY", prefix)
	}
	t, err := v.tree(ctx, name)
	return t, original, err
}

// Stat describes an object.
func (v *View) Stat(ctx context.Context, bucket, key string) (replication.Object, error) {
	if !v.Serves(bucket, key) {
		return v.Node.Stat(ctx, bucket, key)
	}
	return v.StatVersion(ctx, bucket, key, "")
}

// StatVersion describes a version of an object.
func (v *View) StatVersion(ctx context.Context, bucket, key, id string) (replication.Object, error) {
	if !v.Serves(bucket, key) {
		return v.Node.StatVersion(ctx, bucket, key, id)
	}
	t, original, err := v.find(ctx, key, id)
	if err != nil {
		return replication.Object{}, err
	}
	obj, err := t.Stat(ctx, original)
	obj.Key = key
	return obj, err
}

// OpenVersion opens a version of an object for reading.
func (v *View) OpenVersion(ctx context.Context, bucket, key, id string) (*replication.Reader, error) {
	if !v.Serves(bucket, key) {
		return v.Node.OpenVersion(ctx, bucket, key, id)
	}
	t, original, err := v.find(ctx, key, id)
	if err != nil {
		return nil, err
	}
	return t.Open(ctx, original)
}

// Copy copies an object to an ordinary key.
func (v *View) Copy(ctx context.Context, bucket, key, newBucket, newKey string, o replication.CopyOptions) (replication.Object, error) {
	if !v.Serves(bucket, key) {
		return v.Node.Copy(ctx, bucket, key, newBucket, newKey, o)
	}
	t, original, err := v.find(ctx, key, o.Version)
	if err != nil {
		return replication.Object{}, err
	}
	return v.CopyFromSnapshot(ctx, t, original, newBucket, newKey, o)
}
