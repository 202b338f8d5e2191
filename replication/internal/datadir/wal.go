package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/replication/wal"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// opQuarantine labels the renaming of a damaged log.
const opQuarantine = vfs.Op("log.aside")

// QuarantinePrefix is in front of the number of a log that was set aside.
const QuarantinePrefix = "wal.damaged-"

// OpenWAL opens the node's log. One that is damaged may lack votes, so none of the replicas
// whose log it was may go on: where the store is of a cluster with other nodes, it is set
// aside whole, and an empty one begun. Each replica then finds that it has lost its log, asks
// whether others have what it had (unopened), and only then counts as lost; the cluster makes
// a new one. Setting aside is one rename: a crash before it or after it finds the same.
// A node that is alone is refused with KindCorrupt, and nothing is changed.
func (d *Dir) OpenWAL() (log *wal.Log, quarantined bool, err error) {
	log, err = d.openWAL()
	if err == nil {
		d.recallAside()
	}
	if !object.IsKind(err, object.KindCorrupt) {
		return log, false, err
	}
	id, why := steward.LoadIdentity(d.FS, d.MetadataPath)
	if why != nil {
		return nil, false, errors.Join(err, why)
	}
	if !hasOthers(id) {
		return nil, false, object.Errorf(object.KindCorrupt, "%w. No other node has what is lost: restore %s as a whole from a backup", err, d.MetadataPath)
	}
	to, why := d.freeAside()
	if why == nil {
		why = d.FS.Rename(opQuarantine, d.WALPath(), to)
	}
	if why == nil {
		why = d.FS.SyncDir(opQuarantine, d.MetadataPath)
	}
	if why != nil {
		return nil, false, object.Errorf(object.KindOf(why), "%w; it cannot be set aside: %w", err, why)
	}
	d.Log.Error("the log is damaged and was set aside; this node's replicas are given up, and the cluster makes new ones from those of the other nodes. "+
		"Check the disk; remove the directory when all partitions have their replicas again (bucketdb cluster status)", "directory", to, "error", err)
	log, err = d.openWAL()
	return log, true, err
}

func (d *Dir) openWAL() (*wal.Log, error) {
	return wal.Open(wal.Options{FS: d.FS, Dir: d.WALPath(), SegmentBytes: d.WALSegment, Logger: d.Log})
}

// hasOthers reports whether a store is of a cluster with other nodes.
func hasOthers(id *steward.Identity) bool {
	if id == nil || id.Founding {
		return false
	}
	for node := range id.Peers {
		if node != id.Node {
			return true
		}
	}
	return false
}

// freeAside is a name for a damaged log that none has yet.
func (d *Dir) freeAside() (string, error) {
	for i := 1; ; i++ {
		name := filepath.Join(d.MetadataPath, fmt.Sprintf("%s%d", QuarantinePrefix, i))
		if _, err := d.FS.Stat(opQuarantine, name); errors.Is(err, fs.ErrNotExist) {
			return name, nil
		} else if err != nil {
			return "", err
		}
	}
}

// recallAside reminds of logs that were set aside: they take room, and say why replicas
// that nobody can make anew are missing.
func (d *Dir) recallAside() {
	list, err := d.FS.ReadDir(opQuarantine, d.MetadataPath)
	if err != nil {
		d.Log.Warn("cannot look for quarantined write-ahead logs", "err", err)
	}
	for _, e := range list {
		if strings.HasPrefix(e.Name(), QuarantinePrefix) {
			d.Log.Warn("a damaged log was set aside here at an earlier start; remove the directory when all partitions have their replicas again (bucketdb cluster status)",
				"directory", filepath.Join(d.MetadataPath, e.Name()))
		}
	}
}
