// Package datadir owns a node's directories: their format, their locks, the WAL's quarantine, and
// the offline recovery of a stopped node.
package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/replication/wal"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Dir describes the directories of one node.
type Dir struct {
	FS           vfs.FS
	Log          *slog.Logger
	MetadataPath string
	StoragePaths []string
	NodeID       string
	Partitions   int
	Join         []string // as in replication.Config
	// MemTable and WALSegment are sizes in bytes; 0 is the default.
	MemTable, WALSegment int64

	// Identity is the identity stored in the metadata path. Claim sets it.
	Identity Identity
	locks    []io.Closer // of the storage paths
}

// OpenMetadata opens the metadata store, and takes its lock.
func (d *Dir) OpenMetadata() (*meta.DB, error) {
	return meta.Open(meta.Options{FS: d.FS, Dir: d.metaPath(), MemTableBytes: d.MemTable, Logger: d.Log})
}

// Close releases the locks that Claim took.
func (d *Dir) Close() (err error) {
	for _, ident := range d.locks {
		err = errors.Join(err, ident.Close())
	}
	return err
}

// ErrBadIdentity returns the error for an identity file with a malformed ID.
func (d *Dir) ErrBadIdentity() error {
	return object.Errorf(object.KindCorrupt, "%s in %s has an invalid store or cluster ID: restore it from a backup", identityFile, d.MetadataPath)
}

// These are the directory formats. A store's format rises when it first uses a feature that an
// older release would mishandle, as noted for each.

const (
	FormatNewest     = 6 // the newest that this release supports
	formatFirst      = 1
	formatVersioning = 2 // would not keep versions
	formatEncryption = 3 // would read encrypted content as plaintext
	formatWebhooks   = 4 // would change objects without webhook events
	formatDrafts     = 5 // would lose drafts when it replays the log
	formatUnified    = 6 // would replay a log of protocol 8 to a different state
)

const (
	identityFile  = "STORE.json"
	lockName      = meta.LockName // also used in the storage paths
	opWrite       = vfs.Op("layout.write")
	OpRead        = vfs.Op("layout.read")
	opStorageLock = vfs.Op("storage.lock")
)

// Identity describes a store. It is kept in the metadata path, and each storage path repeats the
// store's ID, so that directories that do not belong together are refused before they are used.
type Identity struct {
	Version    int    `json:"version"`
	Store      string `json:"store"`
	Partitions int    `json:"partitions,omitempty"`
	Node       string `json:"node,omitempty"`
	Cluster    string `json:"cluster,omitempty"` // written before the cluster is founded
}

// Claim locks the storage paths, validates the directories again now that no other process can
// change them, and writes the identity of a new store. The caller holds the metadata lock.
func (d *Dir) Claim() error {
	// This comes first, so that a storage path never names a store that a power cut has erased.
	if err := makeDir(d.FS, d.MetadataPath); err != nil {
		return err
	}
	for _, dir := range d.StoragePaths {
		if err := makeDir(d.FS, dir); err != nil {
			return err
		}
		lock, err := d.FS.Lock(opStorageLock, filepath.Join(dir, lockName))
		if errors.Is(err, vfs.ErrLocked) {
			return object.Errorf(object.KindBusy, "another bucketdb process uses %s: stop it, or give another storage path (%w)", dir, err)
		}
		if err != nil {
			return fmt.Errorf("locking the storage path: %w", err)
		}
		d.locks = append(d.locks, lock)
	}
	s, err := d.Validate()
	if err != nil {
		return err
	}
	fresh := s.store == nil
	if fresh {
		s.store = &Identity{Version: formatFirst, Store: types.RandomID().String(), Partitions: d.Partitions, Node: d.NodeID}
	}
	switch founds := s.identity == nil && len(d.Join) == 0; {
	case founds && s.store.Cluster == "":
		s.store.Cluster = types.RandomID().String() // the cluster that it will found
		fresh = true
	case !founds && s.identity == nil && s.store.Cluster != "":
		s.store.Cluster = "" // it joins a cluster instead of founding one
		fresh = true
	}
	if fresh {
		if err := WriteIdentity(d.FS, d.MetadataPath, s.store); err != nil {
			return err
		}
	}
	d.Identity = *s.store
	for _, dir := range s.unclaimed {
		// The path may be a link to the metadata path, or listed twice.
		if ident, err := ReadIdentity(d.FS, dir); err != nil || ident != nil {
			if err != nil {
				return err
			}
			continue
		}
		if err := WriteIdentity(d.FS, dir, &Identity{Version: formatFirst, Store: s.store.Store}); err != nil {
			return err
		}
	}
	return nil
}

// makeDir creates a directory and its parents durably. Otherwise a power cut could remove the
// directory along with the files synced in it.
func makeDir(f vfs.FS, dir string) error {
	if err := f.MkdirAll(opWrite, dir, 0o755); err != nil {
		return err
	}
	for at := filepath.Dir(dir); ; at = filepath.Dir(at) {
		err := f.SyncDir(opWrite, at)
		if err != nil && !errors.Is(err, fs.ErrPermission) { // we did not create an unreadable parent
			return err
		}
		if at == filepath.Dir(at) {
			return nil
		}
	}
}

// survey is what Validate found in the directories.
type survey struct {
	store     *Identity         // nil if there is no store yet
	identity  *steward.Identity // nil if the node has no cluster yet
	unclaimed []string          // storage paths that belong to no store
}

// Validate refuses directories that belong to a newer release, another store or another node. It
// changes nothing, and needs no lock because it reads files in the reverse order of their creation.
func (d *Dir) Validate() (s survey, err error) {
	if err := d.CheckFormats(); err != nil {
		return s, err
	}
	if err := d.checkNotRecovering(); err != nil {
		return s, err
	}
	owners := map[string]*Identity{}
	for _, dir := range d.StoragePaths {
		if owners[dir], err = ReadIdentity(d.FS, dir); err != nil {
			return s, err
		}
		if owners[dir] == nil {
			s.unclaimed = append(s.unclaimed, dir)
		}
	}
	entries, logErr := d.FS.ReadDir(OpRead, d.WALPath())
	if s.store, err = ReadIdentity(d.FS, d.MetadataPath); err != nil {
		return s, err
	}
	if s.store == nil && logErr == nil && len(entries) > 0 {
		return s, object.Errorf(object.KindCorrupt, "%s holds a log but no %s: restore that file, or start on empty directories", d.MetadataPath, identityFile)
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
	if logErr == nil && len(entries) > 0 && s.store.Cluster != "" && s.identity == nil && len(d.Join) > 0 {
		return s, object.Errorf(object.KindExists, "the store in %s was created for its own cluster: start it without --join, or join with empty directories", d.MetadataPath)
	}
	return s, d.checkOwners(s.store, owners)
}

// CheckUnused fails with KindBusy if another process has the directories open. It creates no file.
func (d *Dir) CheckUnused() error {
	for _, dir := range append([]string{d.metaPath()}, d.StoragePaths...) {
		name := filepath.Join(dir, lockName)
		if _, err := d.FS.Stat(OpRead, name); err != nil {
			continue
		}
		lock, err := d.FS.Lock(opStorageLock, name)
		if errors.Is(err, vfs.ErrLocked) {
			return object.Errorf(object.KindBusy, "another bucketdb process uses %s: stop it, or give other directories (%w)", dir, err)
		}
		if err == nil {
			_ = lock.Close() // nothing was written
		}
	}
	return nil
}

// checkStore compares the store with the configuration.
func (d *Dir) checkStore(store *Identity) error {
	switch {
	case store == nil:
		return nil
	case store.Partitions != d.Partitions:
		return object.Errorf(object.KindInvalid, "the store in %s has %d partitions, not %d: the number is fixed at creation; start with --partitions %d",
			d.MetadataPath, store.Partitions, d.Partitions, store.Partitions)
	case store.Node != "" && store.Node != d.NodeID:
		return object.Errorf(object.KindInvalid, "the store in %s belongs to node %s, not %s: its Raft votes use that name; start with --id %s",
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
		return object.Errorf(object.KindCorrupt, "in %s, %s names cluster %s, but the other files name %x: restore the whole metadata path from a backup", d.MetadataPath, identityFile, store.Cluster, id.Cluster)
	}
	return nil
}

// checkOwners refuses storage paths of another store.
func (d *Dir) checkOwners(store *Identity, owners map[string]*Identity) error {
	for _, dir := range d.StoragePaths {
		switch ident := owners[dir]; {
		case ident == nil:
		case store == nil:
			return object.Errorf(object.KindInvalid, "the storage path %s belongs to store %s, whose metadata is elsewhere: give that store's metadata path, or an empty storage path", dir, ident.Store)
		case ident.Store != store.Store:
			return object.Errorf(object.KindInvalid, "the storage path %s belongs to another store (%s, not %s): give the paths that belong together", dir, ident.Store, store.Store)
		}
	}
	return nil
}

// CheckFormats refuses a WAL, replica records or metadata in an unsupported format. Damage is left
// to the code that opens them.
func (d *Dir) CheckFormats() error {
	format, err := ReadPrefix(d.FS, OpRead, filepath.Join(d.metaPath(), meta.FormatName), maxMetaFormat)
	if err != nil {
		return err
	}
	if v, err := strconv.Atoi(strings.TrimSpace(string(format))); err == nil && v > meta.FormatVersion {
		return object.Errorf(object.KindVersion, "%s was written by a newer BucketDB (format %d; this program supports %d): upgrade this program",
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

func (d *Dir) metaPath() string { return filepath.Join(d.MetadataPath, "badger") }

// WALPath returns the directory of the write-ahead log.
func (d *Dir) WALPath() string { return filepath.Join(d.MetadataPath, "wal") }

// maxMetaFormat bounds the size of the file meta.FormatName, which holds one number.
const maxMetaFormat = 64

// ReadPrefix reads up to max bytes of a file. It returns nil if the file does not exist.
func ReadPrefix(f vfs.FS, op vfs.Op, path string, max int64) ([]byte, error) {
	file, err := f.OpenFile(op, path, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, max))
}

// ReadIdentity reads the identity in dir, or returns nil if there is none.
func ReadIdentity(f vfs.FS, dir string) (*Identity, error) {
	b, err := ReadPrefix(f, OpRead, filepath.Join(dir, identityFile), 64<<10)
	if err != nil || b == nil {
		return nil, err
	}
	var ident Identity
	if err := json.Unmarshal(b, &ident); err != nil || ident.Store == "" {
		return nil, object.Errorf(object.KindCorrupt, "%s in %s cannot be read: restore it from a backup", identityFile, dir)
	}
	if ident.Version > FormatNewest {
		return nil, object.Errorf(object.KindVersion, "%s was written by a newer BucketDB (format %d; this program supports %d): upgrade this program", dir, ident.Version, FormatNewest)
	}
	return &ident, nil
}

// raiseFormat raises the directory format to at least the given version.
func (d *Dir) raiseFormat(to int) error {
	ident, err := ReadIdentity(d.FS, d.MetadataPath)
	if err != nil || ident == nil || ident.Version >= to {
		return err
	}
	ident.Version = to
	return WriteIdentity(d.FS, d.MetadataPath, ident)
}

// WriteIdentity writes the identity in dir, atomically and durably.
func WriteIdentity(f vfs.FS, dir string, ident *Identity) error {
	b, err := json.MarshalIndent(ident, "", "  ")
	if err != nil {
		return err
	}
	return vfs.WriteBytes(f, opWrite, filepath.Join(dir, identityFile), 0o644, append(b, '\n'))
}

// replicasName is the directory of the files that replicas keep besides their logs.
const replicasName = "replicas"

// ReplicaPath returns the path of the replicas' directory.
func (d *Dir) ReplicaPath() string { return filepath.Join(d.MetadataPath, replicasName) }

// AdoptFormat raises the directory format as far as a control state needs it, so that builds which
// would misread the store refuse it. old is the state that the node adopted before, or nil.
func (d *Dir) AdoptFormat(old, s *control.State) error {
	if to := formatFor(s); to > formatFirst && (old == nil || to > formatFor(old)) {
		return d.raiseFormat(to)
	}
	return nil
}

func formatFor(s *control.State) int {
	switch {
	case s.Floor.Version >= namespace.UnifiedProtocol:
		return formatUnified
	case s.Floor.Version >= types.DraftsProtocol:
		return formatDrafts
	case len(s.Webhooks) > 0:
		return formatWebhooks
	case len(s.Encrypted) > 0:
		return formatEncryption
	case len(s.Versioned) > 0:
		return formatVersioning
	}
	return formatFirst
}
