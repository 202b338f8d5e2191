package datadir

import (
	"errors"
	"regexp"

	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Detach makes a stopped copy of a node a member of the named copy of its cluster. It fails with
// KindBusy if the node is running.
func Detach(d *Dir, name string) (err error) {
	if !regexp.MustCompile(`^[a-z0-9]{1,24}$`).MatchString(name) {
		return object.Errorf(object.KindInvalid, "the name %q is invalid: use 1 to 24 lowercase letters and digits", name)
	}
	s, err := openMember(d)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := d.checkNotRecovering(); err != nil {
		return err
	}
	id, err := steward.LoadIdentity(d.FS, d.MetadataPath) // again, now that it cannot change
	if err != nil {
		return err
	}
	id.Detached = name
	return id.Save(d.FS, d.MetadataPath)
}
