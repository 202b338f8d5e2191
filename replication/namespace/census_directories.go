package namespace

import (
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DirectoryCensus gets the names and the parent pointers of directories. Over all partitions at one
// instant, a directory without an intent has one name, which is in its parent. All functions must be
// set.
type DirectoryCensus struct {
	// Name gets each name of a directory. at.Dir is never a fragment.
	Name func(id object.InodeID, at object.Spot, hasIntent bool)
	// Parent gets each directory but the root.
	Parent func(id, parent object.InodeID, hasIntent bool)
	// Step is called before each record. An error ends the census.
	Step func() error
}

// TakeDirectoryCensus shows where the partition's records place directories.
func (v *View) TakeDirectoryCensus(all AllCrossings, to DirectoryCensus) error {
	err := v.eachOfKind(keyDentry, to.Step, func(k, b []byte) error {
		name, isDir := plainName(string(k[dirPrefixSize:]))
		if !isDir {
			return nil
		}
		e, err := decodeDentry(b)
		if err != nil {
			return errUnreadable(k, err)
		}
		dir := object.InodeID(binary.BigEndian.Uint64(k[1:]))
		if all.isCopy(dir, name, &e) {
			return nil
		}
		var in inodeRec
		found, err := v.load(inodeKey(dir), &in)
		if found && err == nil {
			to.Name(e.Inode, object.Spot{Dir: in.I.Directory(), Name: name}, e.Tx != nil)
		}
		return err
	})
	if err != nil {
		return err
	}
	return v.eachOfKind(keyInode, to.Step, func(k, b []byte) error {
		n, err := decodeInode(b)
		if err != nil || !n.IsDir() || n.ID == object.RootInode || n.Fragment != nil {
			return wrapUnreadable(k, err)
		}
		var r inodeRec
		if err := codec.dec.Unmarshal(b, &r); err != nil {
			return errUnreadable(k, err)
		}
		to.Parent(n.ID, n.Parent, r.Reparenting != nil || r.Dead != nil)
		return nil
	})
}
