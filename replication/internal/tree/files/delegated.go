package files

import (
	"context"
	"io"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CreateDelegated creates a regular file for the holder of a delegation, in one entry. The file is
// the same as after Create and one Write of body with o.Attr. It returns KindExists if the name is
// taken. It clears d.Reserve if it could not honor that.
func (svc *Service) CreateDelegated(
	ctx context.Context, mut txn.Mutation, dir object.InodeID, name string, node types.NewNode, body io.Reader,
	o types.WriteOptions, d *namespace.DelegatedPut,
) (*object.Inode, error) {
	if err := checkNode(name, node); err != nil {
		return nil, err
	}
	a := o.Attr
	if a.Size != nil || a.ContentType != nil || a.Meta != nil {
		return nil, object.Errorf(object.KindInvalid, "only the mode, owner, group and times can be set with a delegated create")
	}
	d.Attr = &namespace.NewAttr{Mode: a.Mode, UID: a.UID, GID: a.GID, Atime: a.Atime, Mtime: a.Mtime}
	s := CreateStep(dir, name, node, svc.Coord.Cluster.Now())
	s.Put.Delegated, s.Body = d, svc.WriteBody(body, o.Size)
	return txn.InodeOf(svc.Pipeline.Do(ctx, mut, s))
}
