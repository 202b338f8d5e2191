package datadir

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// A node whose disks are not mounted looks like a new one. Without an address to join, it would found a
// second cluster, and serve that to the clients of the first as if all their data were deleted. So a
// member leaves a file beside its settings, which are on another disk. Only the file's existence counts.

const opMember = vfs.Op("member.write")

// RecordMembership creates those of d.MemberFiles that are missing. Settings are often read-only, so
// it fails only if none exists afterwards.
func (d *Dir) RecordMembership() error {
	text := fmt.Sprintf("The BucketDB node %s belongs to a cluster, and has its metadata in %s.\n"+
		"While this file exists, the node does not create another cluster on empty directories.\n", d.NodeID, d.MetadataPath)
	var failures []error
	for _, path := range d.MemberFiles {
		_, err := d.FS.Stat(OpRead, path)
		if errors.Is(err, fs.ErrNotExist) {
			err = vfs.WriteBytes(d.FS, opMember, path, 0o644, []byte(text))
		}
		if err != nil {
			failures = append(failures, err)
		}
	}
	if len(failures) < len(d.MemberFiles) {
		return nil
	}
	return errors.Join(failures...)
}

// checkNeverMember refuses to found a cluster with a node that has been in one.
func (d *Dir) checkNeverMember() error {
	for _, path := range d.MemberFiles {
		if _, err := d.FS.Stat(OpRead, path); err == nil {
			return object.Errorf(object.KindInvalid, "node %s belongs to a cluster, but %s has none: mount its disks. "+
				"If they are lost, start it with --join and the address of another node, in place of --bootstrap. "+
				"To create a new, empty cluster, remove %s", d.NodeID, d.MetadataPath, path)
		}
	}
	return nil
}
