// Package disks knows a node's data disks by identity. It gives the chunk store those that are
// present, adds, drains and removes them, and measures their space. See DESIGN.md.
package disks

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"math/bits"
	"path/filepath"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const (
	// InventoryName is the file in the metadata path that lists the disks.
	InventoryName    = datadir.InventoryName
	inventoryLock    = "DISKS.lock"
	inventoryVersion = 1
	maxInventory     = 1 << 20

	opInventory = vfs.Op("disks.inventory")
	opProbe     = vfs.Op("disks.probe")
)

// role is what the operator wants of a disk.
type role string

const (
	inUse    role = ""
	adding   role = "adding"
	draining role = "draining"
	removed  role = "removed"
	unused   role = "unused" // an empty path that may be the mount point of another disk
)

type record struct {
	ID   string `json:"id"`
	Path string `json:"path"` // absolute; where it was last seen
	Role role   `json:"role,omitempty"`
	// Added means that a command gave the path, so --storage need not.
	Added bool `json:"added,omitempty"`

	// What the node last saw. A command clears State, and waits for the node to set it.
	State   string `json:"state,omitempty"`
	Problem string `json:"problem,omitempty"`
}

// expected reports whether the disk may have chunks that the node needs.
func (r *record) expected() bool { return r.Role == inUse || r.Role == draining }

func (r *record) describe() types.Disk {
	return types.Disk{ID: r.ID, Path: r.Path, State: r.State, Problem: r.Problem}
}

type inventory struct {
	Version  int       `json:"version"`
	Metadata string    `json:"metadata"` // the absolute path for which Added holds
	Disks    []*record `json:"disks"`

	salvaged bool // it comes from a damaged file, and may lack records
}

func (inv *inventory) find(match func(*record) bool) *record {
	for _, r := range inv.Disks {
		if match(r) {
			return r
		}
	}
	return nil
}

func (inv *inventory) byID(id string) *record {
	return inv.find(func(r *record) bool { return r.ID == id })
}

// add appends a record. An empty id gets a random one.
func (inv *inventory) add(id, path string, as role) *record {
	if id == "" {
		id = datadir.NewDiskID()
	}
	r := &record{ID: id, Path: path, Role: as}
	inv.Disks = append(inv.Disks, r)
	return r
}

// readInventory returns the inventory, which is empty if there is no file.
func readInventory(d *datadir.Dir) (*inventory, error) {
	b, err := readInventoryFile(d)
	if err != nil {
		return nil, err
	}
	return decodeInventory(d, b)
}

func readInventoryFile(d *datadir.Dir) ([]byte, error) {
	return datadir.ReadPrefix(d.FS, opInventory, filepath.Join(d.MetadataPath, InventoryName), maxInventory)
}

func decodeInventory(d *datadir.Dir, b []byte) (*inventory, error) {
	path := filepath.Join(d.MetadataPath, InventoryName)
	inv := &inventory{Version: inventoryVersion}
	if b != nil && (json.Unmarshal(b, inv) != nil || inv.isDamaged(b)) {
		return nil, object.Errorf(object.KindCorrupt, "%s is damaged: the node rebuilds it when it runs", path)
	}
	if inv.Version > inventoryVersion {
		return nil, object.Errorf(object.KindVersion, "%s was written by a newer BucketDB (format %d; this program "+
			"supports %d): upgrade this program", path, inv.Version, inventoryVersion)
	}
	return inv, nil
}

// isDamaged checks an inventory that was decoded from b. A version that is one bit from ours counts
// as damage, so a release that uses such a number must raise the directory format too.
func (inv *inventory) isDamaged(b []byte) bool {
	if inv.Version > inventoryVersion {
		return bits.OnesCount(uint(inv.Version^inventoryVersion)) == 1
	}
	return inv.Version < 1 || !bytes.Contains(b, []byte(`"disks"`)) || slices.ContainsFunc(inv.Disks, (*record).isDamaged)
}

// CheckInventory refuses an inventory that is too new. It changes nothing.
func CheckInventory(d *datadir.Dir) error {
	_, err := loadInventory(d)
	return err
}

func (inv *inventory) encode() []byte {
	b, _ := json.MarshalIndent(inv, "", "  ") // it has only strings, numbers and booleans
	return append(b, '\n')
}

func (inv *inventory) save(d *datadir.Dir) error {
	return vfs.WriteBytes(d.FS, opInventory, filepath.Join(d.MetadataPath, InventoryName), 0o644, inv.encode())
}

// lockInventory excludes other writers of the inventory. It fails with KindBusy if there is one.
func lockInventory(d *datadir.Dir) (io.Closer, error) {
	lock, err := d.FS.Lock(opInventory, filepath.Join(d.MetadataPath, inventoryLock))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, object.Errorf(object.KindBusy, "another process is changing the disks of %s: %w", d.MetadataPath, err)
	}
	return lock, err
}

// absolute is filepath.Abs, which fails only if the working directory is gone.
func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return filepath.Clean(path)
}
