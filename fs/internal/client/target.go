package client

import (
	"context"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/history"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Target is what a client serves, and as whom.
type Target struct {
	Backend cluster.Backend
	Bucket  string // "" for all of them
	Root    *object.Inode
	// BucketRoot is the root directory of Bucket, or 0.
	BucketRoot object.InodeID
	// Snapshot is the root if that lies in a snapshot. Root is then the bucket's, and serves only
	// StatFS.
	Snapshot *history.Node
	User     api.Login
	Usage    *api.Usage // nil if unknown
}

// Find resolves a directory of a bucket, with a timeout for that. An empty prefix is the bucket itself.
func Find(ctx context.Context, b cluster.Backend, bucket, prefix string, timeout time.Duration) (t Target, err error) {
	limit, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	t = Target{Backend: b, Bucket: bucket}
	if t.Root, t.Snapshot, err = t.findRoot(limit, prefix); err != nil {
		return t, err
	}
	if err := checkProtocol(limit, b); err != nil {
		return t, err
	}
	if t.User, err = whoAmI(ctx, b); err != nil {
		return t, err
	}
	if u, err := b.StatFS(ctx, t.Root.ID); err == nil { // a fallback for the first df
		t.Usage = &u
	}
	return t, nil
}

// findRoot also sets BucketRoot.
func (t *Target) findRoot(ctx context.Context, prefix string) (dir *object.Inode, _ *history.Node, err error) {
	b, bucket := t.Backend, t.Bucket
	if bucket == "" {
		dir, err = b.GetAttr(ctx, object.RootInode) // fail early if the cluster is unreachable
		return dir, nil, err
	}
	dir, names := &object.Inode{ID: object.RootInode}, append([]string{bucket}, SplitPath(prefix)...)
	for i, name := range names {
		n, err := b.Lookup(ctx, dir.ID, name)
		source, hasSnapshots := b.(history.Source)
		switch {
		case i == 0 && cluster.IsMissing(err):
			err = object.Errorf(object.KindBucketNotFound, "there is no bucket %q; make it with: bucketdb mb %s", name, name)
		case i == 1 && name == api.SnapshotsDir && hasSnapshots && object.IsKind(err, object.KindNotFound): // a real entry wins
			snapshot, err := history.FindPath(ctx, source, bucket, dir.ID, names[2:])
			return dir, snapshot, err
		case object.IsKind(err, object.KindNotFound):
			err = object.Errorf(object.KindNotFound, "there is no directory %q in bucket %q; mount the bucket and make it", prefix, bucket)
		case err == nil && !n.IsDir():
			err = object.Errorf(object.KindNotDirectory, "%q is not a directory", name)
		}
		if err != nil {
			return nil, nil, err
		}
		if dir = n; i == 0 {
			t.BucketRoot = n.ID
		}
	}
	return dir, nil, nil
}

// Verify checks that the Backend leads to the Root that an earlier client has found, wherever that has
// moved, and sets User.
func (t *Target) Verify(ctx context.Context) error {
	root, err := t.Backend.GetAttr(ctx, t.Root.ID)
	if cluster.IsGone(err) || object.IsKind(err, object.KindInvalid) || err == nil && root.Btime != t.Root.Btime {
		return object.Errorf(object.KindNotFound, "the cluster does not have the mounted directory; check that the endpoints are of the same cluster")
	} else if err != nil {
		return err
	}
	if err := checkProtocol(ctx, t.Backend); err != nil {
		return err
	}
	t.Root = root
	t.User, err = whoAmI(ctx, t.Backend)
	return err
}

// SplitPath returns the names of a path.
func SplitPath(p string) []string {
	return strings.FieldsFunc(p, func(r rune) bool { return r == '/' })
}

// whoAmI returns the user's role on all buckets, if the Backend can report it.
func whoAmI(ctx context.Context, b cluster.Backend) (api.Login, error) {
	who, ok := b.(interface {
		WhoAmI(ctx context.Context) (api.Login, error)
	})
	if !ok {
		return api.Login{}, nil
	}
	return who.WhoAmI(ctx)
}

// checkProtocol fails if the cluster has not finished its upgrade to 0.5.0, from which on it takes claims. The
// request claims nothing. A user who may only read is refused in any case, and gets no delegations from such a cluster.
func checkProtocol(ctx context.Context, b cluster.Backend) error {
	claimer, ok := b.(pipeline.Delegated)
	if !ok {
		return nil
	}
	_, err := claimer.Claim(api.WithHolder(ctx, &api.Holder{ID: strings.Repeat("f", 32)}), api.ClaimRequest{})
	if object.IsKind(err, object.KindNotSupported) || object.IsKind(err, object.KindVersion) {
		return object.Errorf(object.KindVersion, "the cluster has not finished its upgrade to 0.5.0 or later, which this mount needs: "+
			"upgrade the nodes and run 'bucketdb cluster upgrade finish', or mount with the cluster's release")
	}
	return nil
}

// tokenLifeOf returns for how long the cluster is sure to know a token. The REST client has learned that from
// checkProtocol, and without that assumes the least.
func tokenLifeOf(b cluster.Backend) time.Duration {
	if rest, ok := b.(interface{ TokenLife() time.Duration }); ok {
		return rest.TokenLife()
	}
	return api.RetryLimit / 2
}
