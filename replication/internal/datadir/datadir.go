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

// Dir is the directories of one node.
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

	// Identity is what the metadata path says of itself. Claim sets it.
	Identity Identity
	locks    []io.Closer // of the storage paths
}

// OpenMetadata opens the metadata store, and takes its lock.
func (d *Dir) OpenMetadata() (*meta.DB, error) {
	return meta.Open(meta.Options{FS: d.FS, Dir: d.metaPath(), MemTableBytes: d.MemTable, Logger: d.Log})
}

// Close releases the locks that Claim took.
func (d *Dir) Close() (err error) {
	for _, l := range d.locks {
		err = errors.Join(err, l.Close())
	}
	return err
}

func (d *Dir) ErrBadIdentity() error {
	return object.Errorf(object.KindCorrupt, "%s in %s names a store or cluster that is no id: restore it from a backup", identityFile, d.MetadataPath)
}

// A store is described by a file under MetadataPath, and each storage path
// carries the store's id: directories that do not belong together are refused
// before anything else is read from them, and before anything is written.

const (
	FormatNewest     = 6 // the newest that this program knows
	formatFirst      = 1
	formatVersioning = 2 // of a store that keeps versions: a program of before would not
	formatEncryption = 3 // of a store with encrypted content: a program of before would take it for plain
	formatWebhooks   = 4 // of a store that notes what webhooks are to be told: a program of before would change objects without a word
	formatDrafts     = 5 // of a store with drafts: a program of before would lose what they brought when it replays the log
	formatUnified    = 6 // of a store that uses protocol 8: an older program would replay its log to another state
	identityFile     = "STORE.json"
	lockName         = meta.LockName // the storage paths' too
	opWrite          = vfs.Op("layout.write")
	OpRead           = vfs.Op("layout.read")
	opStorageLock    = vfs.Op("storage.lock")
)

// Identity is what is chosen when a store is made, and never changes.
type Identity struct {
	Version    int    `json:"version"`
	Store      string `json:"store"`
	Partitions int    `json:"partitions,omitempty"`
	Node       string `json:"node,omitempty"`
	Cluster    string `json:"cluster,omitempty"` // its id; stands here before the control group hears of it
}

// Claim takes the storage paths, looks at the store once more, now that
// nobody else can change it, and writes what describes a new one. The metadata's
// lock is held.
func (d *Dir) Claim() error {
	// First: a storage path that names a store outlives a power cut only if that store does.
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
		s.store.Cluster = types.RandomID().String() // the one that it will found
		fresh = true
	case !founds && s.identity == nil && s.store.Cluster != "":
		s.store.Cluster = "" // it was about to, and joins another after all
		fresh = true
	}
	if fresh {
		if err := WriteIdentity(d.FS, d.MetadataPath, s.store); err != nil {
			return err
		}
	}
	d.Identity = *s.store
	for _, dir := range s.unclaimed {
		// The metadata's own by another name (a link), or one named twice.
		if l, err := ReadIdentity(d.FS, dir); err != nil || l != nil {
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

// makeDir makes a directory and its parents, durably: whatever is synced in a
// directory whose own name a power cut takes away is lost with it.
func makeDir(f vfs.FS, dir string) error {
	if err := f.MkdirAll(opWrite, dir, 0o755); err != nil {
		return err
	}
	for at := filepath.Dir(dir); ; at = filepath.Dir(at) {
		err := f.SyncDir(opWrite, at)
		if err != nil && !errors.Is(err, fs.ErrPermission) { // one that may not be read was not made here
			return err
		}
		if at == filepath.Dir(at) {
			return nil
		}
	}
}

// survey is what the directories of a node say about themselves.
type survey struct {
	store     *Identity         // nil: there is no store yet
	identity  *steward.Identity // nil: it is of no cluster yet
	unclaimed []string          // storage paths that belong to no store
}

// Validate refuses directories that this program or this configuration must not
// write to: those of a newer program, of another store, of another node. It
// changes nothing, and needs no lock: what is written first is read last.
func (d *Dir) Validate() (s survey, err error) {
	if err := d.CheckFormats(); err != nil {
		return s, err
	}
	if err := d.recovering(); err != nil {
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
		return s, object.Errorf(object.KindExists, "the store in %s was made for a cluster of its own: start it without joining another, or join with empty directories", d.MetadataPath)
	}
	return s, d.checkOwners(s.store, owners)
}

// CheckUnused is a KindBusy while another process has the directories open. It makes no file.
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
		return object.Errorf(object.KindInvalid, "the store in %s has %d partitions, not %d: they are fixed when it is made; start with -partitions %d",
			d.MetadataPath, store.Partitions, d.Partitions, store.Partitions)
	case store.Node != "" && store.Node != d.NodeID:
		return object.Errorf(object.KindInvalid, "the store in %s is that of node %s, not %s: its votes are given under that name; start with -id %s",
			d.MetadataPath, store.Node, d.NodeID, store.Node)
	}
	return nil
}

// checkCluster compares what the store was made for with what it belongs to.
func (d *Dir) checkCluster(store *Identity, id *steward.Identity) error {
	if store == nil || store.Cluster == "" || id == nil {
		return nil
	}
	if c, err := object.ParseUploadID(store.Cluster); err != nil || c != object.ClusterID(id.Cluster) {
		return object.Errorf(object.KindCorrupt, "in %s, %s names cluster %s, the rest %x: restore the metadata path as a whole from a backup", d.MetadataPath, identityFile, store.Cluster, id.Cluster)
	}
	return nil
}

// checkOwners refuses storage paths of another store.
func (d *Dir) checkOwners(store *Identity, owners map[string]*Identity) error {
	for _, dir := range d.StoragePaths {
		switch l := owners[dir]; {
		case l == nil:
		case store == nil:
			return object.Errorf(object.KindInvalid, "the storage path %s belongs to the store %s, whose metadata is elsewhere: give that MetadataPath, or an empty storage path", dir, l.Store)
		case l.Store != store.Store:
			return object.Errorf(object.KindInvalid, "the storage path %s belongs to another store (%s, not %s): give the paths that belong together", dir, l.Store, store.Store)
		}
	}
	return nil
}

// CheckFormats refuses a log, replica records or metadata whose format this program does not
// know. What cannot be read at all is left to those who open it.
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

func (d *Dir) WALPath() string { return filepath.Join(d.MetadataPath, "wal") }

// maxMetaFormat is more than storage/meta's FormatName holds: a number and a line feed.
const maxMetaFormat = 64

// ReadPrefix reads the first max bytes of a file; nil where there is none.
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

func ReadIdentity(f vfs.FS, dir string) (*Identity, error) {
	b, err := ReadPrefix(f, OpRead, filepath.Join(dir, identityFile), 64<<10)
	if err != nil || b == nil {
		return nil, err
	}
	var l Identity
	if err := json.Unmarshal(b, &l); err != nil || l.Store == "" {
		return nil, object.Errorf(object.KindCorrupt, "%s in %s cannot be read: restore it from a backup", identityFile, dir)
	}
	if l.Version > FormatNewest {
		return nil, object.Errorf(object.KindVersion, "%s was written by a newer BucketDB (format %d; this program supports %d): upgrade this program", dir, l.Version, FormatNewest)
	}
	return &l, nil
}

// raiseFormat has programs refuse the store that do not know a version.
func (d *Dir) raiseFormat(to int) error {
	l, err := ReadIdentity(d.FS, d.MetadataPath)
	if err != nil || l == nil || l.Version >= to {
		return err
	}
	l.Version = to
	return WriteIdentity(d.FS, d.MetadataPath, l)
}

// WriteIdentity writes the description durably: temp file, fsync, rename, directory fsync.
func WriteIdentity(f vfs.FS, dir string, l *Identity) error {
	b, err := json.MarshalIndent(l, "", "  ")
	if err != nil {
		return err
	}
	return vfs.WriteBytes(f, opWrite, filepath.Join(dir, identityFile), 0o644, append(b, '\n'))
}

// replicasName is the directory of what replicas keep beside their logs.
const replicasName = "replicas"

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
