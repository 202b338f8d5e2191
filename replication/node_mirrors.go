package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/protect/mirror"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// MaxMirrorMessage bounds a message between the two sides of a mirror.
const MaxMirrorMessage = mirror.MaxMessage

// SetRemote adds another cluster or replaces it, if it answers and accepts the credentials.
func (n *Node) SetRemote(ctx context.Context, name string, r api.NewRemote) error {
	return object.WithOp(n.mirrors.SetRemote(ctx, mutationOf(ctx), name, r), "add remote", "", "")
}

// RemoveRemote removes a remote that no mirror uses.
func (n *Node) RemoveRemote(ctx context.Context, name string) error {
	return object.WithOp(n.mirrors.RemoveRemote(ctx, mutationOf(ctx), name), "remove remote", "", "")
}

// Remotes lists the remotes, without their credentials.
func (n *Node) Remotes(ctx context.Context) ([]api.Remote, error) { return n.mirrors.Remotes(ctx) }

// SetMirror makes a bucket the source of a mirror, or changes the settings of the one that it has.
func (n *Node) SetMirror(ctx context.Context, bucket string, s api.MirrorSettings) (api.Mirror, error) {
	m, err := n.mirrors.Add(ctx, bucket, s)
	return m, object.WithOp(err, "add mirror", bucket, "")
}

// LimitMirror bounds what a source may impose on a bucket while that is its target.
func (n *Node) LimitMirror(ctx context.Context, bucket string, l api.MirrorLimits) (api.Mirror, error) {
	m, err := n.mirrors.Limit(ctx, bucket, l)
	return m, object.WithOp(err, "limit mirror", bucket, "")
}

// RemoveMirror ends a bucket's part in a mirror. A read-only bucket becomes writable in the background.
func (n *Node) RemoveMirror(ctx context.Context, bucket string) error {
	return object.WithOp(n.mirrors.Remove(ctx, bucket), "remove mirror", bucket, "")
}

// PromoteMirror begins to make a target writable, at its last complete point.
func (n *Node) PromoteMirror(ctx context.Context, bucket string) (api.Mirror, error) {
	m, err := n.mirrors.Promote(ctx, bucket)
	return m, object.WithOp(err, "promote mirror", bucket, "")
}

// DemoteMirror begins to make a source a target.
func (n *Node) DemoteMirror(ctx context.Context, bucket string) (api.Mirror, error) {
	m, err := n.mirrors.Demote(ctx, bucket)
	return m, object.WithOp(err, "demote mirror", bucket, "")
}

// PreviewMirrorDemotion says what DemoteMirror would do now, and changes nothing.
func (n *Node) PreviewMirrorDemotion(ctx context.Context, bucket string) (api.MirrorDemotion, error) {
	d, err := n.mirrors.PreviewDemotion(ctx, bucket)
	return d, object.WithOp(err, "demote mirror", bucket, "")
}

// Mirror describes a bucket's mirror, or fails with KindNotFound.
func (n *Node) Mirror(ctx context.Context, bucket string) (api.Mirror, error) {
	return n.mirrors.Status(ctx, bucket)
}

// Mirrors describes the mirrors of all buckets.
func (n *Node) Mirrors(ctx context.Context) ([]api.Mirror, error) { return n.mirrors.List(ctx) }

// VerifyMirror compares a source's last complete point with its target's. It calls report with each
// difference, and now and then without one.
func (n *Node) VerifyMirror(ctx context.Context, bucket string, report func(api.MirrorCheck)) (api.MirrorCheck, error) {
	return n.VerifyMirrorFrom(ctx, bucket, "", report)
}

// VerifyMirrorFrom is VerifyMirror for the keys from one on.
func (n *Node) VerifyMirrorFrom(ctx context.Context, bucket, from string, report func(api.MirrorCheck)) (api.MirrorCheck, error) {
	sum, err := n.mirrors.Verify(ctx, bucket, from, report)
	return sum, object.WithOp(err, "verify mirror", bucket, "")
}

// ReceiveMirrorMessage answers a message from the source of a mirror into a bucket.
func (n *Node) ReceiveMirrorMessage(ctx context.Context, bucket string, message []byte) ([]byte, error) {
	return n.mirrors.Receive(ctx, bucket, message)
}

// IsReadOnly reports whether only a mirror may change the bucket with a root directory.
func (n *Node) IsReadOnly(root object.InodeID) bool { return n.cluster.State().IsReadOnly(root) }

// GrantMirror gives a user the mirror role in a bucket, or with object.RootInode in all buckets.
func (n *Node) GrantMirror(ctx context.Context, user string, bucket object.InodeID) error {
	return n.users.GrantMirror(ctx, mutationOf(ctx), user, bucket)
}

// FailingMirrors returns how many mirrors are failing, as far as this node knows. It never waits.
func (n *Node) FailingMirrors() int { return n.mirrors.Failing() }
