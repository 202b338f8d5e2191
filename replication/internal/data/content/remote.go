package content

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// minRemoteRun is the shortest extent, in bytes, that is worth reading at another node.
const minRemoteRun = 256 << 10

// RemoteRun is a long extent [From, To) of a file, and the other nodes that have a whole copy of
// its chunk, in the order in which this node would ask them.
type RemoteRun struct {
	From, To int64
	Nodes    []string
}

// IsRelayed reports whether the byte at off is in a RemoteRun. It reads nothing if the reader was
// opened at off.
func (r *Reader) IsRelayed(ctx context.Context, off int64) bool {
	if r.store.Cluster.Alone() || r.inode.Content.IsZero() || off < 0 || off >= r.inode.Size {
		return false
	}
	list, _, err := r.extentsIn(ctx, off, off+1, pageExtents)
	return err == nil && len(list) > 0 && r.nodesElsewhere(&list[0]) != nil
}

// RemoteRuns returns the runs among the first limit extents of [from, to), clipped to that range.
func (r *Reader) RemoteRuns(ctx context.Context, from, to int64, limit int) (runs []RemoteRun, err error) {
	var list []object.Extent
	err = r.inPinnedView(ctx, func(v *namespace.View) (err error) {
		list, _, err = r.extentsAt(v, from, to, limit)
		return err
	})
	for i := range list {
		if nodes := r.nodesElsewhere(&list[i]); nodes != nil {
			runs = append(runs, RemoteRun{max(list[i].Offset, from), min(list[i].End(), to), nodes})
		}
	}
	return runs, err
}

func (r *Reader) nodesElsewhere(e *object.Extent) []string {
	if e.Data != nil || e.Length < minRemoteRun {
		return nil
	}
	return r.store.Copies.Elsewhere(ChunkOf(e))
}
