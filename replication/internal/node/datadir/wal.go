package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/wal"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// opQuarantine labels the renaming of a damaged log.
const opQuarantine = vfs.Op("log.aside")

// QuarantinePrefix, followed by a number, names the directory of a quarantined WAL.
const QuarantinePrefix = "wal.damaged-"

// OpenWAL opens the node's write-ahead log. A damaged WAL may have lost votes, so none of its
// replicas may continue on it.
//
// If the cluster has other nodes, the whole WAL is quarantined by one atomic rename, and an empty
// one is started. Each replica then finds its log missing, and is marked lost and replaced once
// package replicas has checked that other nodes have its data.
//
// A single node salvages the WAL if that loses nothing, which replaces *db. Otherwise it fails with
// KindCorrupt, and nothing is changed.
func (d *Dir) OpenWAL(ctx context.Context, db **meta.Stores) (log *wal.Log, quarantined bool, err error) {
	id, err := steward.LoadIdentity(d.FS, d.MetadataPath)
	if err != nil {
		return nil, false, err
	}
	lone := id != nil && !id.Founding && !hasOthers(id)
	if err := (*db).Partition(object.Control).Unreadable(); err != nil && !hasOthers(id) {
		return nil, false, LoneDamage(err)
	}
	if lone {
		log, err = d.openLoneWAL(*db, d.Identity.Partitions)
	} else {
		log, err = d.openWAL()
	}
	if err == nil {
		d.warnOfQuarantined()
	}
	if quarantined = object.IsKind(err, object.KindCorrupt); quarantined {
		switch {
		case lone:
			err = d.salvageIfWhole(ctx, db, id, err)
		case hasOthers(id):
			err = d.abandonWAL(err)
		default:
			err = object.Errorf(object.KindCorrupt, "%w. No other node has the lost data: restore all of %s from a backup", err, d.MetadataPath)
		}
		if err == nil {
			log, err = d.openWAL()
		}
	}
	if err == nil {
		err = d.removeMark(stoppedName)
	}
	return log, quarantined, err
}

// LoneDamage is the error of a node without peers that cannot start on its damaged metadata store.
func LoneDamage(damage error) error {
	return object.Errorf(object.KindCorrupt, "%w. No other node has its data, and nothing was discarded: "+
		"put an intact copy of the file back, or restore a backup into a new node with `bucketdb backup restore`", damage)
}

// salvageIfWhole salvages a single node's log, which has the given damage, if nothing is lost.
func (d *Dir) salvageIfWhole(ctx context.Context, db **meta.Stores, id *steward.Identity, damage error) (err error) {
	if err := (*db).Damage(); err != nil {
		return errors.Join(damage, err)
	}
	s := &stoppedNode{dir: d, log: d.Log, store: &d.Identity, id: id, meta: *db}
	defer func() { *db = s.meta }()
	if s.records, err = steward.ReadRecords(d.FS, d.MetadataPath); err != nil {
		return errors.Join(damage, err)
	}
	found, loss, err := s.assess()
	if err != nil {
		return errors.Join(damage, err)
	}
	if loss.Any() {
		return object.Errorf(object.KindCorrupt, "%w. No other node has the lost data: see what is lost and keep the rest "+
			"with `bucketdb cluster salvage --metadata %s`, or restore the node from a backup", damage, d.MetadataPath)
	}
	if err := s.salvage(ctx, found, loss); err != nil {
		return err
	}
	d.Log.Warn("the write-ahead log was damaged and has been replaced; no acknowledged change is lost. Check the disk",
		"kept", filepath.Join(d.MetadataPath, QuarantinePrefix+"*"))
	return nil
}

// abandonWAL quarantines a log, which has the given damage, for other nodes to replace.
func (d *Dir) abandonWAL(damage error) error {
	to, err := d.quarantineWAL()
	if err != nil {
		return object.Errorf(object.KindOf(err), "%w; it cannot be quarantined: %w", damage, err)
	}
	d.Log.Error("the write-ahead log is damaged and was quarantined; the cluster will rebuild this node's replicas from "+
		"the other nodes. "+
		"Check the disk; remove the directory when all partitions have their replicas again (bucketdb cluster status)",
		"directory", to, "error", damage)
	return nil
}

func (d *Dir) quarantineWAL() (to string, err error) {
	if to, err = d.unusedPath(QuarantinePrefix); err == nil {
		err = d.FS.Rename(opQuarantine, d.WALPath(), to)
	}
	if err == nil {
		err = d.FS.SyncDir(opQuarantine, d.MetadataPath)
	}
	return to, err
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

// unusedPath returns a path in the metadata path that is named by a prefix and a new number.
func (d *Dir) unusedPath(prefix string) (string, error) {
	for i := 1; ; i++ {
		name := filepath.Join(d.MetadataPath, fmt.Sprintf("%s%d", prefix, i))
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
