package simcluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DataDirs returns the directories of the node's data disks, without those that were drained.
func (n *Node) DataDirs() []string { return slices.Clone(n.config.StoragePaths) }

// AddDisk does what `bucketdb disk add` does with a new directory, and lists that in --storage. If it
// fails, or the node is down, the node takes the disk up at its next start.
func (n *Node) AddDisk(ctx context.Context) error {
	n.added++
	dir := fmt.Sprint(n.Disk.Dir, "-disk", n.added) // it must not lie in the metadata path
	n.Disk.MakeDir(dir)
	n.config.StoragePaths = append(n.DataDirs(), dir)
	return n.changeDisks(ctx, replication.DiskChange{Add: dir})
}

// DrainDisk does what `bucketdb disk drain` does with DataDirs()[i]: it waits until the node has
// copied the disk's chunks and removed it. It then takes the disk out of --storage. After an error
// the node may go on draining, and the call can be repeated.
func (n *Node) DrainDisk(ctx context.Context, i int) error {
	err := n.changeDisks(ctx, replication.DiskChange{Drain: n.config.StoragePaths[i]})
	if err != nil && !object.IsKind(err, object.KindNotFound) { // an earlier drain has removed it
		return err
	}
	n.config.StoragePaths = slices.Delete(n.DataDirs(), i, i+1)
	return nil
}

func (n *Node) changeDisks(ctx context.Context, change replication.DiskChange) error {
	config := replication.Config{MetadataPath: n.config.MetadataPath}
	if n.Running() {
		config.FS = n.run.fs
	} else {
		config.FS = n.Disk.Mount(n.Host.NewProcess())
	}
	_, err := replication.ChangeDisks(ctx, config, change)
	return err
}
