package recount

import (
	"context"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// dropLeftovers removes one surplus name of each directory. again reports that some may have more.
func (svc *Service) dropLeftovers(ctx context.Context, found []deficits) (again bool, _ error) {
	for _, d := range found {
		for id, names := range d.directories {
			switch err := svc.DropLeftover(ctx, id, names); object.KindOf(err) {
			case object.KindCorrupt, object.KindLoop, object.KindReadOnly: // another attempt would fail too
				svc.Log.Error("the recovery has left a directory with several names, and what is removed under one is gone "+
					"under all: copy its contents first", "inode", id, "names", names, "err", err)
			default:
				if err != nil {
					return false, err
				}
				svc.Log.Warn("removed a surplus name that the recovery had left to a directory", "inode", id, "names", names)
				again = again || len(names) > 2
			}
		}
	}
	return again, nil
}
