// Package history reads the read-only trees: .snapshots, and the .versions of each directory. A
// frontend gives their nodes the IDs or handles that it needs.
package history

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Source is a Backend that can read snapshots.
type Source interface {
	Snapshots(ctx context.Context, bucket string, usage bool) ([]api.Snapshot, error)
	SnapshotReader(bucket string, s api.Snapshot) *api.SnapshotReader
}

// Snapshots reads the .snapshots in the root of each bucket that has a snapshot. It is safe for
// concurrent use.
type Snapshots struct {
	Source Source
	Live   interface {
		metacache.Source
		GetAttr(ctx context.Context, ino object.InodeID) (*object.Inode, error)
	}
	Ops    *op.Runner
	Inodes *inodes.Table
	Budget *readahead.Budget
	// Bucket is the bucket whose root is Root, or "" if that has all buckets.
	Bucket string
	Root   object.InodeID
}

// Node is .snapshots, or one key of a snapshot. Only opened changes.
type Node struct {
	bucket *snapshotBucket
	tree   *snapshotTree // nil for .snapshots
	key    string
	Inode  *object.Inode
	Parent uint64 // the st_ino of ".."
	opened atomic.Bool
}

// snapshotTree is one snapshot.
type snapshotTree struct {
	*api.SnapshotReader
	mask uint64 // see inodeMask
}

// inodeMask returns what inode IDs are XORed with to give st_ino. Hard links in one snapshot thus
// share a number that no live file has, and that is the same on every mount.
func inodeMask(root object.InodeID, snapshot uint64) uint64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d/%d", root, snapshot))
	return binary.BigEndian.Uint64(sum[:]) | 1<<63
}

// Ino returns the node's st_ino.
func (n *Node) Ino() uint64 {
	if n.tree == nil {
		return uint64(n.Inode.ID) ^ inodeMask(n.Inode.ID, 0)
	}
	return uint64(n.Inode.ID) ^ n.tree.mask
}

// Child returns the node of an entry in a directory of a snapshot.
func (n *Node) Child(name string, inode *object.Inode) *Node {
	if inode.IsDir() {
		name += "/"
	}
	return &Node{bucket: n.bucket, tree: n.tree, key: n.key + name, Inode: inode, Parent: n.Ino()}
}

// snapshotBucket is a bucket with the last known list of its snapshots.
type snapshotBucket struct {
	name string
	last atomic.Pointer[snapshotList]
}

type snapshotList struct {
	all   []api.Snapshot
	until time.Time
}

// ErrDeleted is the error for a node of a snapshot that is gone.
var ErrDeleted = object.Errorf(object.KindStale, "the snapshot was deleted")

// list fetches a bucket's snapshots.
func (s *Snapshots) list(ctx context.Context, b *snapshotBucket) (*snapshotList, error) {
	until := time.Now().Add(metacache.ShortTTL)
	all, err := s.Source.Snapshots(ctx, b.name, false)
	if err != nil && !object.IsKind(err, object.KindBucketNotFound) {
		return nil, err
	}
	l := &snapshotList{all, until}
	b.last.Store(l)
	return l, nil
}

// Validity returns how long the frontend may cache a node, or ErrDeleted. It sends about one
// request a second for each bucket.
func (s *Snapshots) Validity(caller context.Context, n *Node) (time.Duration, error) {
	ctx, done := s.Ops.Begin(caller)
	defer done()
	if n == nil {
		return 0, ErrDeleted
	}
	listed := func(l *snapshotList) bool {
		return slices.ContainsFunc(l.all, func(one api.Snapshot) bool { return n.tree == nil || one.ID == n.tree.Snapshot().ID })
	}
	l := n.bucket.last.Load()
	if time.Now().After(l.until) || !listed(l) { // an older response may have been stored last
		var err error
		if l, err = s.list(ctx, n.bucket); err != nil {
			return 0, err
		}
		if !listed(l) {
			return 0, ErrDeleted
		}
	}
	return max(0, time.Until(l.until)), nil
}

// Snapshot returns the ID of the node's snapshot, or 0 for .snapshots itself.
func (n *Node) Snapshot() uint64 {
	if n.tree == nil {
		return 0
	}
	return n.tree.Snapshot().ID
}

// TTL returns for how long the node is valid without a request.
func (n *Node) TTL() time.Duration { return max(0, time.Until(n.bucket.last.Load().until)) }

// FindPath resolves the path of a directory below .snapshots.
func FindPath(ctx context.Context, source Source, bucket string, root object.InodeID, names []string) (*Node, error) {
	if len(names) == 0 {
		return nil, object.Errorf(object.KindInvalid, "name the snapshot to mount: %s/%s/NAME", bucket, api.SnapshotsDir)
	}
	all, err := source.Snapshots(ctx, bucket, false)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(one api.Snapshot) bool { return one.Name == names[0] })
	if i < 0 {
		return nil, object.Errorf(object.KindNotFound, "there is no snapshot %q; list them with: bucketdb snapshot ls %s", names[0], bucket)
	}
	n := &Node{bucket: &snapshotBucket{name: bucket}, key: strings.Join(append(names[1:], ""), "/"),
		tree: &snapshotTree{source.SnapshotReader(bucket, all[i]), inodeMask(root, all[i].ID)}}
	n.bucket.last.Store(&snapshotList{all, time.Now()})
	if n.Inode, err = n.tree.GetAttr(ctx, n.key); object.IsKind(err, object.KindNotFound) {
		return nil, object.Errorf(object.KindNotFound, "the snapshot %s has no directory %q", names[0], n.key)
	} else if err != nil {
		return nil, err
	}
	n.Parent = n.Ino()
	return n, nil
}
