package rename

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Lifecycle rules count a file's age from its ctime. Only a Move in the file's own partition sets that
// in the entry which makes the new name. Other renames set it afterwards, or never if their node crashes,
// and a rule for the new key would find the file old. So they first bring the ctime up to the present
// day, which is all that rules tell apart. If the rename then fails, the file merely lives longer.

// resetAge prepares a file for such a rename. A directory always records its move beforehand.
func (svc *Service) resetAge(ctx context.Context, e *namespace.Entry) error {
	if e.Type == object.TypeDirectory {
		return nil
	}
	file, err := svc.Coord.GetAttr(ctx, e.Inode)
	if err == nil && file.Ctime < svc.Cluster.Now().Truncate(24*time.Hour).UnixNano() {
		_, err = svc.Coord.Apply(ctx, e.Inode.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: e.Inode}})
	}
	if err != nil && types.IsIndeterminate(err) {
		return object.Errorf(object.KindUnavailable, "nothing was renamed, because the file's partition did not respond: try again: %w", err)
	}
	return types.IgnoreStale(err)
}
