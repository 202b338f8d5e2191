package history

import (
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// Saved returns what a successor needs of a node.
func (n *Node) Saved() journal.SnapshotNode {
	v := journal.SnapshotNode{Bucket: n.bucket.name, Key: n.key, Parent: n.Parent, Inode: *n.Inode}
	if n.tree != nil {
		v.Name, v.ID, v.Mask = n.tree.Snapshot().Name, n.Snapshot(), n.tree.mask
	}
	return v
}

// Restorer returns the inverse of Node.Saved, which sends no request. Its nodes share their buckets and
// snapshots.
func Restorer(source Source) func(journal.SnapshotNode) *Node {
	buckets, trees := map[string]*snapshotBucket{}, map[[2]string]*snapshotTree{}
	return func(v journal.SnapshotNode) *Node {
		if buckets[v.Bucket] == nil {
			buckets[v.Bucket] = &snapshotBucket{name: v.Bucket}
			buckets[v.Bucket].last.Store(&snapshotList{})
		}
		key := [2]string{v.Bucket, v.Name}
		if v.ID != 0 && (trees[key] == nil || trees[key].mask != v.Mask) {
			trees[key] = &snapshotTree{source.SnapshotReader(v.Bucket, api.Snapshot{Name: v.Name, ID: v.ID}), v.Mask}
		}
		return &Node{bucket: buckets[v.Bucket], tree: trees[key], key: v.Key, Inode: new(v.Inode), Parent: v.Parent}
	}
}
