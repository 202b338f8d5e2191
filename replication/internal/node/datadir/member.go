package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// A node whose disks are not mounted looks like a new one. Without an address to join, it would found a
// second cluster, and serve that to the clients of the first as if all their data were deleted. So a
// member leaves a file beside its settings, which are on another disk. Only the file's existence counts.
//
// A node may have no settings on disk, or none that it may write to. So it also leaves a file in its user's
// state directory, but only once the cluster has other nodes: a trial on one node leaves nothing there.

const opMember = vfs.Op("member.write")

// RecordMembership creates those of d.MemberFiles that are missing. Settings are often read-only, so it
// skips those that it cannot write.
func (d *Dir) RecordMembership() {
	for _, path := range d.MemberFiles {
		_ = d.writeMemberFile(path) // AdoptPeers warns where that matters
	}
}

// AdoptPeers creates d.StateFile when the cluster first has other nodes. It fails if the node could then
// found a second cluster all the same. Calls must not overlap.
func (d *Dir) AdoptPeers(s *control.State) error {
	if d.hasPeers || len(s.Nodes) < 2 || len(d.Join) > 0 {
		return nil
	}
	d.hasPeers = true
	d.RecordMembership()
	if d.findMemberFile() != "" {
		return nil
	}
	if d.StateFile == "" {
		if len(d.MemberFiles) == 0 { // the program has asked for no record
			return nil
		}
		return fmt.Errorf("it cannot write %s", d.MemberFiles[0])
	}
	if err := makeDir(d.FS, filepath.Dir(d.StateFile)); err != nil {
		return err
	}
	return d.writeMemberFile(d.StateFile)
}

func (d *Dir) writeMemberFile(path string) error {
	if _, err := d.FS.Stat(OpRead, path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	text := fmt.Sprintf("The BucketDB node %s belongs to a cluster, and has its metadata in %s.\n"+
		"While this file exists, the node does not create another cluster on empty directories.\n", d.NodeID, d.MetadataPath)
	return vfs.WriteBytes(d.FS, opMember, path, 0o644, []byte(text))
}

// findMemberFile returns a file that shows the node to be a member, or "".
func (d *Dir) findMemberFile() string {
	for _, path := range append(slices.Clip(d.MemberFiles), d.StateFile) {
		if path == "" {
			continue
		}
		if _, err := d.FS.Stat(OpRead, path); err == nil {
			return path
		}
	}
	return ""
}

// checkNeverMember refuses to found a cluster with a node that has been in one.
func (d *Dir) checkNeverMember() error {
	path := d.findMemberFile()
	if path == "" {
		return nil
	}
	return object.Errorf(object.KindInvalid, "node %s belongs to a cluster, but %s has none: mount its disks. "+
		"If they are lost, run 'bucketdb cluster remove' for it, and start it with --join in place of --bootstrap. "+
		"To create a new, empty cluster, remove %s", d.NodeID, d.MetadataPath, path)
}
