package disks

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// RepairIdentities undoes a flipped bit in the identities of a stopped node's disks. It precedes the
// validation of the directories, which would take such a disk for another store's.
func RepairIdentities(ctx context.Context, d *datadir.Dir) {
	inv, err := loadInventory(d)
	if err != nil {
		return // CheckInventory reports it
	}
	paths, _ := inv.paths(d) // Open reports it
	var ids []string
	for _, r := range inv.Disks {
		ids = append(ids, r.ID)
	}
	var all sync.WaitGroup
	for _, path := range paths {
		all.Go(func() {
			d.Within(ctx, path, func() {
				if err := d.RepairFlippedBit(path, ids); err != nil {
					d.Log.Warn("cannot check or repair a disk's identity", "path", path, "err", err)
				}
			})
		})
	}
	all.Wait()
}

// repairDisks restores the identity or the lock file of each attached disk that has lost one of
// them. The other proves that the directory is still the same disk.
func (set *Set) repairDisks(ctx context.Context, seen []*sighting) {
	for id, a := range set.attached {
		s := sightingAt(seen, a.path)
		if s == nil || a.lock == nil || set.store.Failure(a.dir) != nil || s.err != nil && !s.damaged() {
			continue
		}
		want := datadir.DiskIdentity(set.dir.Identity.Store, id)
		var err error
		switch intact := s.identity != nil && *s.identity == *want; {
		case !intact && s.lockErr == nil:
			if !set.dir.Within(ctx, a.path, func() { err = datadir.WriteIdentity(set.store.FS(a.dir), a.path, want) }) {
				s.identity, s.err = nil, datadir.ErrNoResponse
				continue
			}
			if err == nil {
				set.dir.Log.Warn("a disk's identity was damaged, and has been written again", "disk", id, "path", a.path)
				s.identity, s.err = want, nil
			}
		case intact && errors.Is(s.lockErr, vfs.ErrRemoved):
			old := a.lock
			a.lock, err = set.dir.LockDisk(a.path)
			if err != nil { // the next round tries again
				a.lock = old
				continue
			}
			_ = old.Close() // nothing was written
			a.checkLock = set.identifyLock(a)
		}
	}
}

// identifyLock returns a function that fails once a disk's path no longer leads to its lock file.
// That file stays open, so no other can get its device and inode numbers.
func (set *Set) identifyLock(a *attachment) func() error {
	fsys := set.store.FS(a.dir)
	var identity vfs.Identity
	f, err := fsys.OpenFile(opProbe, filepath.Join(a.path, meta.LockName), os.O_RDONLY, 0)
	if err == nil {
		identity, err = vfs.Identify(fsys, f)
		_ = f.Close() // nothing was written
	}
	if err != nil {
		return func() error { return vfs.ErrRemoved }
	}
	return func() error { return identity.Check(opProbe) }
}

// hasChunks reports whether a path was a data disk, as opposed to an empty mount point.
func hasChunks(fsys vfs.FS, path string) bool {
	_, err := fsys.Stat(opProbe, filepath.Join(path, "chunks"))
	return err == nil
}

// command returns a disk command for this node, in quotes.
func command(d *datadir.Dir, verb, path string) string {
	return fmt.Sprintf("'bucketdb disk %s %s --metadata %s'", verb, path, absolute(d.MetadataPath))
}

// restoreIdentity takes the operator's word that a directory with chunks, whose identity is lost, is
// this store's. r is the disk that is recorded at its path, or nil.
func (e *edit) restoreIdentity(path string, r *record) error {
	ident, err := datadir.ReadIdentity(e.dir.FS, path)
	lost := object.IsKind(err, object.KindCorrupt) || r != nil && ident == nil && err == nil
	if !lost || !hasChunks(e.dir.FS, path) {
		return nil
	}
	if r == nil {
		r = e.inv.add("", path, adding)
	}
	return datadir.WriteIdentity(e.dir.FS, path, datadir.DiskIdentity(e.store, r.ID))
}

// currentInventory returns the inventory, and whether its file must be written again. A running node
// falls back on its last reading. No command changes a single bit, so such a change is damage too.
func (set *Set) currentInventory() (inv *inventory, damaged bool, err error) {
	if set.lastInventory == nil {
		inv, err = loadInventory(set.dir)
		return inv, err == nil && inv.salvaged, err
	}
	b, err := readInventoryFile(set.dir)
	if err != nil {
		return nil, false, err
	}
	inv, err = decodeInventory(set.dir, b)
	if b != nil && !object.IsKind(err, object.KindCorrupt) && !datadir.OneBitApart(b, set.lastInventory) {
		return inv, false, err
	}
	inv, err = decodeInventory(set.dir, set.lastInventory)
	return inv, true, err
}

// warnOfLostRecords tells the operator if a start may have forgotten disks. A disk with an ID proves
// that there was an inventory.
func (set *Set) warnOfLostRecords(inv *inventory, seen []*sighting) {
	hasID := func(s *sighting) bool { return s.identity != nil && s.identity.Disk != "" }
	if inv.salvaged || len(inv.Disks) == 0 && !set.dir.Unused && !set.dir.Rejoining && slices.ContainsFunc(seen, hasID) {
		set.dir.Log.Warn(InventoryName + " is damaged or missing, and is rebuilt; if 'bucketdb disk list' lacks a disk that is not in --storage, " +
			"run " + command(set.dir, "add", "PATH"))
	}
}

// loadInventory is readInventory, but returns the intact records of a damaged file. The disks'
// identities supply the rest.
func loadInventory(d *datadir.Dir) (*inventory, error) {
	b, err := readInventoryFile(d)
	if err != nil {
		return nil, err
	}
	inv, err := decodeInventory(d, b)
	if !object.IsKind(err, object.KindCorrupt) {
		return inv, err
	}
	inv = &inventory{Version: inventoryVersion, salvaged: true}
	here := absolute(d.MetadataPath)
	if quoted, _ := json.Marshal(here); bytes.Contains(b, quoted) {
		inv.Metadata = here
	}
	for i := range b {
		var r *record
		if b[i] == '{' && json.NewDecoder(bytes.NewReader(b[i:])).Decode(&r) == nil && !r.isDamaged() && inv.byID(r.ID) == nil {
			inv.Disks = append(inv.Disks, r)
		}
	}
	return inv, nil
}

func (r *record) isDamaged() bool {
	return r == nil || r.ID == "" || len(bytes.Trim([]byte(r.ID), "0123456789abcdef")) > 0 || r.Path == "" ||
		!slices.Contains([]role{inUse, adding, draining, removed, unused}, r.Role)
}
