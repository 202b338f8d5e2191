package rename

import (
	"context"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// newWhiteout returns the inode that a rename leaves at its source. See ../DESIGN.md, "Whiteouts".
func (svc *Service) newWhiteout(ctx context.Context, f types.RenameFlags) (*object.Inode, error) {
	err := svc.Coord.Require(ctx, formats.Whiteouts)
	if object.IsKind(err, object.KindVersion) {
		err = object.Errorf(object.KindNotSupported, "a rename with a whiteout is not supported until every node is upgraded")
	}
	return new(dentries.NewInode(object.TypeCharDevice, types.NewNode{UID: f.UID, GID: f.GID}, svc.Cluster.Now())), err
}
