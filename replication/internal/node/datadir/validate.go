package datadir

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/wal"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// survey is what Validate found in the directories.
type survey struct {
	store    *Identity         // nil if there is no store yet
	identity *steward.Identity // nil if the node has no cluster yet
	hasLog   bool
}

// Validate refuses directories that belong to a newer release, another store or another node. It
// changes nothing, and needs no lock because it reads files in the reverse order of their creation.
func (d *Dir) Validate() (survey, error) {
	s, err := d.validate()
	if object.IsKind(err, object.KindCorrupt) || object.IsKind(err, object.KindInvalid) || object.IsKind(err, object.KindVersion) {
		err = d.AdviseReplace(err)
	}
	return s, err
}

func (d *Dir) validate() (s survey, err error) {
	if err := d.CheckFormats(); err != nil {
		return s, err
	}
	if err := d.checkNotRecovering(); err != nil {
		return s, err
	}
	owners := map[string]*Identity{}
	for _, dir := range d.StoragePaths {
		// Any other error is a failed disk, which package disks reports.
		if owners[dir], err = d.ReadDiskIdentity(dir); object.IsKind(err, object.KindVersion) {
			return s, err
		}
	}
	entries, logErr := d.FS.ReadDir(OpRead, d.WALPath())
	if s.store, err = ReadIdentity(d.FS, d.MetadataPath); err != nil {
		return s, err
	}
	s.hasLog = logErr == nil && len(entries) > 0
	if s.store == nil && s.hasLog {
		return s, object.Errorf(object.KindCorrupt,
			"%s holds a log but no %s: restore that file, or start on empty directories", d.MetadataPath, identityFile)
	}
	if err := d.checkStore(s.store); err != nil {
		return s, err
	}
	if s.identity, err = steward.LoadIdentity(d.FS, d.MetadataPath); err != nil {
		return s, err
	}
	if err := d.checkCluster(s.store, s.identity); err != nil {
		return s, err
	}
	if s.hasLog && s.store.Cluster != "" && s.identity == nil && len(d.Join) > 0 {
		return s, object.Errorf(object.KindExists,
			"the store in %s was created for its own cluster: start it without --join, or join with empty directories",
			d.MetadataPath)
	}
	if s.identity == nil && len(d.Join) == 0 {
		if err := d.checkFounding(s.store); err != nil {
			return s, err
		}
	}
	if err := d.checkOwners(s.store, owners); err != nil {
		return s, err
	}
	if neverInCluster := s.identity == nil && (s.store == nil || s.store.Cluster == ""); neverInCluster && len(d.Join) == 0 {
		return s, d.checkNeverMember()
	}
	return s, nil
}

// checkStore compares the store with the configuration.
func (d *Dir) checkStore(store *Identity) error {
	switch {
	case store == nil:
		return nil
	case store.Node != "" && store.Node != d.NodeID:
		return object.Errorf(object.KindInvalid,
			"the store in %s belongs to node %s, not %s: its Raft votes use that name; start with --id %s",
			d.MetadataPath, store.Node, d.NodeID, store.Node)
	}
	return nil
}

// checkCluster verifies that the store's and the reconciler's identities name the same cluster.
func (d *Dir) checkCluster(store *Identity, id *steward.Identity) error {
	if store == nil || store.Cluster == "" || id == nil {
		return nil
	}
	if c, err := object.ParseUploadID(store.Cluster); err != nil || c != object.ClusterID(id.Cluster) {
		return object.Errorf(object.KindCorrupt,
			"in %s, %s names cluster %s, but the other files name %x: restore the whole metadata path from a backup",
			d.MetadataPath, identityFile, store.Cluster, id.Cluster)
	}
	return nil
}

// checkOwners refuses storage paths of another store.
func (d *Dir) checkOwners(store *Identity, owners map[string]*Identity) error {
	for _, dir := range d.StoragePaths {
		switch ident := owners[dir]; {
		case ident == nil:
		case store == nil:
			return object.Errorf(object.KindInvalid, "the storage path %s belongs to store %s, "+
				"whose metadata is elsewhere: mount the disk of %s, or give that store's metadata path, or an empty storage path. "+
				"If that disk is lost and the cluster has other nodes, run %s",
				dir, ident.Store, d.MetadataPath, d.rejoinCommand(""))
		case ident.Store != store.Store:
			return object.Errorf(object.KindInvalid,
				"the storage path %s belongs to another store (%s, not %s): give the paths that belong together",
				dir, ident.Store, store.Store)
		}
	}
	return nil
}

// maxMetaFormat bounds the size of the file meta.FormatName, which holds one number.
const maxMetaFormat = 64

// CheckFormats refuses a WAL, replica records or metadata in an unsupported format. Damage is left
// to the code that opens them.
func (d *Dir) CheckFormats() error {
	format, err := ReadPrefix(d.FS, OpRead, filepath.Join(d.metaPath(), meta.FormatName), maxMetaFormat)
	if err != nil {
		return err
	}
	if v, err := strconv.Atoi(strings.TrimSpace(string(format))); err == nil && v > meta.FormatVersion {
		return object.Errorf(object.KindVersion,
			"%s was written by a newer BucketDB (format %d; this program supports %d): upgrade this program",
			d.metaPath(), v, meta.FormatVersion)
	}
	if err := steward.CheckRecords(d.FS, d.MetadataPath); err != nil {
		return err
	}
	entries, err := d.FS.ReadDir(OpRead, d.WALPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		path := filepath.Join(d.WALPath(), e.Name())
		if filepath.Ext(path) != wal.Suffix {
			continue
		}
		head, err := ReadPrefix(d.FS, OpRead, path, wal.HeaderSize)
		if err != nil {
			return err
		}
		if err := wal.CheckFormat(path, head); err != nil {
			return err
		}
	}
	return nil
}

// checkNotRecovering fails with KindBusy during an unfinished recovery.
func (d *Dir) checkNotRecovering() error {
	_, err := d.FS.Stat(OpRead, filepath.Join(d.MetadataPath, RecoveryName))
	switch {
	case err == nil:
		return object.Errorf(object.KindBusy,
			"%w in %s: finish it with `bucketdb cluster recover --metadata %s --force`",
			recovery.ErrUnfinished, d.MetadataPath, d.MetadataPath)
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return err
}
