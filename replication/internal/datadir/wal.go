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

// QuarantinePrefix, followed by a number, names the directory of a quarantined WAL.
const QuarantinePrefix = "wal.damaged-"

// OpenWAL opens the node's write-ahead log. A damaged WAL may have lost votes, so none of its
// replicas may continue. A single node then fails with KindCorrupt, and nothing is changed.
//
// If the cluster has other nodes, the whole WAL is quarantined by one atomic rename, and an empty
// one is started. Each replica then finds its log missing, and is marked lost and replaced once
// package replicas has checked that other nodes have its data.
func (d *Dir) OpenWAL() (log *wal.Log, quarantined bool, err error) {
	log, err = d.openWAL()
	if err == nil {
		d.warnOfQuarantined()
	}
	if !object.IsKind(err, object.KindCorrupt) {
		return log, false, err
	}
	id, opErr := steward.LoadIdentity(d.FS, d.MetadataPath)
	if opErr != nil {
		return nil, false, errors.Join(err, opErr)
	}
	if !hasOthers(id) {
		return nil, false, object.Errorf(object.KindCorrupt,
			"%w. No other node has the lost data: restore all of %s from a backup", err, d.MetadataPath)
	}
	to, opErr := d.nextQuarantinePath()
	if opErr == nil {
		opErr = d.FS.Rename(opQuarantine, d.WALPath(), to)
	}
	if opErr == nil {
		opErr = d.FS.SyncDir(opQuarantine, d.MetadataPath)
	}
	if opErr != nil {
		return nil, false, object.Errorf(object.KindOf(opErr), "%w; it cannot be quarantined: %w", err, opErr)
	}
	d.Log.Error("the write-ahead log is damaged and was quarantined; the cluster will rebuild this node's replicas from "+
		"the other nodes. "+
		"Check the disk; remove the directory when all partitions have their replicas again (bucketdb cluster status)",
		"directory", to, "error", err)
	log, err = d.openWAL()
	return log, true, err
}

func (d *Dir) openWAL() (*wal.Log, error) {
	return wal.Open(wal.Options{FS: d.FS, Dir: d.WALPath(), SegmentBytes: d.WALSegment, Logger: d.Log})
}

// hasOthers reports whether the store's cluster has other nodes.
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

// nextQuarantinePath returns an unused path for a damaged WAL.
func (d *Dir) nextQuarantinePath() (string, error) {
	for i := 1; ; i++ {
		name := filepath.Join(d.MetadataPath, fmt.Sprintf("%s%d", QuarantinePrefix, i))
		if _, err := d.FS.Stat(opQuarantine, name); errors.Is(err, fs.ErrNotExist) {
			return name, nil
		} else if err != nil {
			return "", err
		}
	}
}

// warnOfQuarantined logs each quarantined WAL, because it takes up space and may explain missing
// replicas.
func (d *Dir) warnOfQuarantined() {
	list, err := d.FS.ReadDir(opQuarantine, d.MetadataPath)
	if err != nil {
		d.Log.Warn("cannot look for quarantined write-ahead logs", "err", err)
	}
	for _, e := range list {
		if strings.HasPrefix(e.Name(), QuarantinePrefix) {
			d.Log.Warn("a damaged write-ahead log was quarantined at an earlier start; "+
				"remove the directory when all partitions have their replicas again (bucketdb cluster status)",
				"directory", filepath.Join(d.MetadataPath, e.Name()))
		}
	}
}
