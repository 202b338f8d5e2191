package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// diskReplaceCommand replaces one data directory of a node, or all its directories on one disk.
func (a *app) diskReplaceCommand() *cobra.Command {
	var node replication.Config
	c := &cobra.Command{
		Use:   "replace DISK [PATH]",
		Short: "Add PATH (default: the disk's own); drain the disk, or give it up if it is missing",
		Long: `Add PATH, by default the disk's own. The old disk is drained, or given up if it is missing.

With the node's --config, DISK can also be the mount point of an empty disk that has taken the
place of a dead one. The command then creates the node's directories there. That includes the
metadata directory, for which the node must be stopped; the other nodes then rebuild it.

  bucketdb disk replace /srv/disk2 --config /etc/bucketdb/server-2.yaml`,
		Args: asUsage(cobra.RangeArgs(1, 2)),
		RunE: func(c *cobra.Command, args []string) error {
			if args[0] == "" {
				return cli.Usagef("the argument is empty")
			}
			if len(args) == 2 {
				return a.changeDisks(c.Context(), node.MetadataPath, replication.DiskChange{Replace: args[0], Add: args[1]})
			}
			node.Join = slices.DeleteFunc(node.Join, func(address string) bool { return address == node.Peer })
			return a.replaceInPlace(c.Context(), node, args[0])
		},
	}
	f := c.Flags()
	f.StringVar(&node.MetadataPath, "metadata", bucketdb.DefaultMetadataPath, "metadata `DIR` of the node")
	f.StringSliceVar(&node.StoragePaths, "storage", nil, "the node's data `DIR`, if DISK is a mount point; comma-separated for several disks")
	f.StringSliceVar(&node.Join, "join", nil, "`ADDRESS` of another node, if DISK had the metadata; comma-separated")
	f.StringVar(&node.Peer, "http", "", "the node's own `ADDRESS` for other nodes, which does not count in --join")
	f.StringVar(&node.NodeID, "id", "", "`NAME` of the node, for the advice that the command prints")
	return c
}

// replaceInPlace replaces a disk with the one that is now mounted at its path.
func (a *app) replaceInPlace(ctx context.Context, node replication.Config, disk string) error {
	onDisk := func(dir string) bool { return localfs.IsWithin(dir, disk) }
	lost := slices.DeleteFunc(slices.Clone(node.StoragePaths), func(dir string) bool { return !onDisk(dir) })
	hadMetadata := len(node.StoragePaths) > 0 && onDisk(node.MetadataPath)
	if len(lost) == 0 && !hadMetadata {
		return a.changeDisks(ctx, node.MetadataPath, replication.DiskChange{Replace: disk})
	}
	if info, err := os.Stat(disk); err != nil || !info.IsDir() {
		return fmt.Errorf("%s is not a directory: mount the new disk there", cli.Quote(disk))
	}
	if !isMountPoint(disk) {
		fmt.Fprintf(a.io.err, "warning: no disk is mounted at %s, so the node will store its data on the filesystem above it\n", cli.Quote(disk))
	}
	if hadMetadata {
		node.StoragePaths = slices.DeleteFunc(slices.Clone(node.StoragePaths), onDisk)
		return a.replaceMetadataDisk(node, disk, lost)
	}
	if err := makeNodeDirs(disk, lost); err != nil {
		return err
	}
	for _, dir := range lost {
		if err := a.changeDisks(ctx, node.MetadataPath, replication.DiskChange{Replace: dir}); err != nil {
			return err
		}
	}
	return nil
}

// replaceMetadataDisk prepares the new disk of a node that has lost its metadata, and the data
// directories in lost. node.StoragePaths are the ones that it still has.
func (a *app) replaceMetadataDisk(node replication.Config, disk string, lost []string) error {
	// Only a member of a cluster has these. A node that has started on the new disk was refused before it got them.
	for _, name := range []string{steward.IdentityName, steward.RecordsName} {
		if _, err := os.Lstat(filepath.Join(node.MetadataPath, name)); !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s has a node's metadata: stop the node, and mount an empty disk there", cli.Quote(disk))
		}
	}
	if len(node.Join) == 0 { // its next start would found another cluster
		return cli.Advise(errors.New("only other nodes can rebuild the metadata, and the node's configuration has no join with their addresses"),
			"Add their addresses to it. If the node has no peers, restore a backup.")
	}
	if err := makeNodeDirs(disk, append([]string{node.MetadataPath}, lost...)); err != nil {
		return err
	}
	if len(node.StoragePaths) == 0 {
		_, err := fmt.Fprintf(a.io.out, "The node had no other disk, so it returns as a new one. Run 'bucketdb cluster remove %s' "+
			"as an administrator, and then start the node.\nIf that is refused because another disk is dead too, see \"Two dead disks\" in docs/operate/recovery.md.\n", cmp.Or(node.NodeID, "NODE"))
		return err
	}
	if err := replication.RejoinWithDisks(node, lost); err != nil {
		return adviseStopped(err)
	}
	_, err := fmt.Fprintln(a.io.out, "Start the node now. It keeps the chunks on its other disks, and gets the rest from the other nodes.")
	return err
}

// makeNodeDirs creates directories on a new disk.
func makeNodeDirs(disk string, dirs []string) error {
	for _, dir := range dirs {
		err := os.MkdirAll(dir, 0o700)
		if errors.Is(err, fs.ErrPermission) {
			return cli.Advise(err, "Mount the new disk at %s, and give it to the node's user with chown.", cli.Quote(disk))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isMountPoint reports whether a directory is on another filesystem than its parent, or may be.
func isMountPoint(dir string) bool {
	const op = vfs.Op("disk.replace")
	own, err1 := vfs.OS().Usage(op, dir)
	parent, err2 := vfs.OS().Usage(op, dir+"/..")
	return errors.Join(err1, err2) != nil || own.Device != parent.Device
}
