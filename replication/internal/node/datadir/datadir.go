// Package datadir owns a node's directories: their format, their locks, the WAL's quarantine, and
// the offline recovery of a stopped node.
package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const (
	identityFile  = "STORE.json"
	lockName      = meta.LockName // also used in the storage paths
	opWrite       = vfs.Op("layout.write")
	OpRead        = vfs.Op("layout.read")
	opStorageLock = vfs.Op("storage.lock")
)

// Dir describes the directories of one node.
type Dir struct {
	FS           vfs.FS
	Log          *slog.Logger
	MetadataPath string
	StoragePaths []string
	NodeID       string
	Partitions   int      // of a new store
	Join         []string // as in replication.Config
	MemberFiles  []string // likewise
	StateFile    string   // likewise
	// Protocol is the newest that the node speaks. A cluster that it founds starts with it.
	Protocol uint64
	// MemTable and WALSegment are sizes in bytes; 0 is the default.
	MemTable, WALSegment int64

	// Rejoining means that Rejoin has made the metadata path, and that the node had not caught up by
	// its start. LoadRejoin sets it.
	Rejoining bool
	// Identity is the identity stored in the metadata path. Claim sets it.
	Identity Identity
	// Unused means that the store has never been in a cluster, and so has no chunks. Claim sets it.
	Unused   bool
	hasPeers bool // AdoptPeers has seen another node
	adopted  int  // the highest format that AdoptFormat has stored
	// partitions is Identity.Partitions as it is stored now.
	partitions atomic.Int64
	sealedFor  atomic.Uint64

	rewriting wait.Mutex // held while the identity is changed; guards unsynced
	unsynced  bool       // the last change of the format failed

	busy sync.Map // the paths for which a call of Within is in progress
}

func (d *Dir) metaPath() string { return filepath.Join(d.MetadataPath, "badger") }

// WALPath returns the directory of the write-ahead log.
func (d *Dir) WALPath() string { return filepath.Join(d.MetadataPath, "wal") }

// InventoryName is the file in which package disks lists the node's data disks.
const InventoryName = "DISKS.json"

// replicasName is the directory of the files that replicas keep besides their logs.
const replicasName = "replicas"

// ReplicaPath returns the path of the replicas' directory.
func (d *Dir) ReplicaPath() string { return filepath.Join(d.MetadataPath, replicasName) }

// OpenMetadata opens the metadata store, which may be damaged, and takes its lock.
func (d *Dir) OpenMetadata() (*meta.Stores, error) { return d.openMetadata(0) }

// openMetadata is OpenMetadata with meta.Options.RoomBytes.
func (d *Dir) openMetadata(room int64) (*meta.Stores, error) {
	db, err := meta.OpenStores(meta.Options{FS: d.FS, Dir: d.metaPath(), MemTableBytes: d.MemTable, RoomBytes: room, Logger: d.Log})
	if err == nil && !db.Clean() { // an older build may have run since the mark was made
		if err := d.removeMark(stoppedName); err != nil {
			return nil, errors.Join(err, db.Close())
		}
	}
	return db, err
}

// Claim validates the directories again now that no other process can change the metadata, and
// writes the identity of a new store. The caller holds the metadata lock.
func (d *Dir) Claim() error {
	// This comes first, so that a storage path never names a store that a power cut has erased.
	if err := makeDir(d.FS, d.MetadataPath); err != nil {
		return err
	}
	s, err := d.Validate()
	if err != nil {
		return err
	}
	fresh := s.store == nil
	if fresh {
		s.store = &Identity{Version: formatFirst, Store: types.RandomID().String(), Partitions: d.Partitions, Node: d.NodeID}
	}
	founds := s.identity == nil && len(d.Join) == 0
	newest := formats.DirectoryOf(d.Protocol)
	if founds && d.Protocol >= formats.FirstSealed && s.store.Version < newest && d.isNew(s) {
		s.store.setFormat(newest)
		fresh = true
	}
	switch {
	case founds && s.store.Cluster == "":
		s.store.Cluster = types.RandomID().String() // the cluster that it will found
		fresh = true
	case !founds && s.identity == nil && s.store.Cluster != "":
		s.store.Cluster = "" // it joins a cluster instead of founding one
		s.store.setFormat(formatFirst)
		fresh = true
	}
	if fresh {
		if err := WriteIdentity(d.FS, d.MetadataPath, s.store); err != nil {
			return err
		}
	}
	d.Identity = *s.store
	d.partitions.Store(int64(s.store.Partitions))
	d.sealedFor.Store(formats.SealOf(s.store.Version))
	d.Unused = !d.Rejoining && s.identity == nil && (!s.hasLog || s.store.Cluster == "")
	return nil
}

// isNew reports whether a store without a cluster identity certainly never had a replica: it has no
// log, or only that of a start that failed to join. Any other may hold an open upgrade.
func (d *Dir) isNew(s survey) bool {
	_, err := d.FS.Stat(OpRead, filepath.Join(d.MetadataPath, steward.RecordsName))
	return !s.hasLog || s.store.Cluster == "" && errors.Is(err, fs.ErrNotExist)
}

// LockDisk locks a storage path. It fails with KindBusy if another process uses it.
func (d *Dir) LockDisk(dir string) (io.Closer, error) {
	lock, err := d.FS.Lock(opStorageLock, filepath.Join(dir, lockName))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, object.Errorf(object.KindBusy,
			"another bucketdb process uses %s: stop it, or give another storage path (%w)", dir, err)
	}
	if err != nil {
		return nil, fmt.Errorf("locking the storage path: %w", err)
	}
	return lock, nil
}

// ClaimDisk makes a path without an identity the given disk of this store.
func (d *Dir) ClaimDisk(dir, disk string) (*Identity, error) {
	if err := makeDir(d.FS, dir); err != nil {
		return nil, err
	}
	lock, err := d.LockDisk(dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	if ident, err := ReadIdentity(d.FS, dir); err != nil || ident != nil {
		return nil, cmp.Or[error](err, object.Errorf(object.KindInvalid, "%s is already in use as a storage path: give each disk once", dir))
	}
	ident := DiskIdentity(d.Identity.Store, disk)
	return ident, WriteIdentity(d.FS, dir, ident)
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

// CheckUnused fails with KindBusy if another process has the directories open. It creates no file.
func (d *Dir) CheckUnused() error {
	for _, dir := range append([]string{d.metaPath()}, d.StoragePaths...) {
		name := filepath.Join(dir, lockName)
		if _, err := d.FS.Stat(OpRead, name); err != nil {
			continue
		}
		lock, err := d.FS.Lock(opStorageLock, name)
		if errors.Is(err, vfs.ErrLocked) {
			return object.Errorf(object.KindBusy, "another bucketdb process uses %s: stop it, or give other directories (%w)",
				dir, err)
		}
		if err == nil {
			_ = lock.Close() // nothing was written
		}
	}
	return nil
}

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
