package versions

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SaveDisplaced adds a noncurrent version for a file that a change has displaced without saving it, and
// reports whether there was none with its content. r reads the file in a snapshot. current is what the key
// has now, or nil. The version keeps the file's ID, unless current or another version has that.
func (vs *Store) SaveDisplaced(ctx context.Context, p *paths.Location, v *control.Versioning, r *content.Reader, current *object.Inode) (added bool, _ error) {
	src := r.Inode()
	node := dentries.NewInode(src.Type, types.NewNode{Mode: src.Mode, UID: src.UID, GID: src.GID, Rdev: src.Rdev, Target: src.Target,
		Xattrs: src.Xattrs, ETag: src.ETag()}, vs.Cluster.Now())
	node.ContentType, node.Meta, node.SHA256, node.SSE = src.ContentType, src.Meta, src.SHA256, src.SSE
	node.Atime, node.Mtime, node.Modified, node.Btime, node.Null = src.Atime, src.Mtime, src.LastModified(), src.Btime, src.Null
	node.Imported, node.Local = src.Imported, true
	name := NameOf(v, src)
	taken, err := vs.hasOtherNull(ctx, p, name)
	if err != nil {
		return false, err
	}
	taken = taken || current != nil && ID(NameOf(v, current)) == ID(name)
	for ; ; taken = true {
		if taken {
			node.Btime, node.Null = node.Btime-1, false
			name = FormatName(node.Btime, KindNumbered)
		}
		var existing *object.Inode
		err := vs.Coord.Retry(ctx, func() error {
			at, err := vs.Locate(ctx, p.Bucket, p.Key, name)
			if err == nil && at.Found() {
				existing, _, err = vs.Paths.InodeAt(ctx, &at)
			}
			if err != nil || existing != nil {
				return err
			}
			return vs.inVersionDir(ctx, &at, p, func() (*namespace.Result, error) { return vs.putShared(ctx, &at, node, r) })
		})
		if err != nil || existing == nil || existing.ETag() == src.ETag() && existing.Size == src.Size {
			return err == nil && existing == nil, err
		}
	}
}

// putShared stores a file that shares the chunks of r under a free name.
func (vs *Store) putShared(ctx context.Context, at *paths.Location, node object.Inode, r *content.Reader) (_ *namespace.Result, err error) {
	var body namespace.Body
	if node.Type == object.TypeRegular {
		if body, err = vs.Content.Share(ctx, []*content.Reader{r}, at.Dir.Partition()); err != nil {
			return nil, err
		}
	}
	result, err := vs.Dentries.Put(ctx, txn.Mutation{InVersions: true}, at,
		&namespace.Put{Dir: at.Dir, Name: at.Name, Node: node, Body: body, Exclusive: true})
	vs.Content.FinishStaged(at.Dir.Partition(), body, result, err)
	return result, err
}
