package disks

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	pollInterval = 100 * time.Millisecond
	// responseTimeout bounds the wait for the inventory's lock, and for a node to notice a change.
	responseTimeout = 3 * datadir.ResponseTimeout
)

// Change is an operator's request. Disks are named by ID or by path.
type Change struct {
	// Add is the path of an empty directory, or of a disk that was removed, to use from now on.
	Add string
	// Drain names a disk whose chunks are copied to the others before it is removed.
	Drain string
	// Remove names a missing or failed disk that is given up.
	Remove string
	// Replace names a disk that is drained if it is present, and otherwise given up. Add defaults
	// to its path.
	Replace string
}

// Recorded lists the disks of a node as it last saw them. The node may be running.
func Recorded(d *datadir.Dir) (list []types.Disk, err error) {
	if _, err := storeOf(d); err != nil {
		return nil, err
	}
	inv, err := readInventory(d)
	if err != nil {
		return nil, err
	}
	for _, r := range inv.Disks {
		list = append(list, r.describe())
	}
	return list, nil
}

func storeOf(d *datadir.Dir) (string, error) {
	store, err := datadir.ReadIdentity(d.FS, d.MetadataPath)
	if err != nil {
		return "", err
	}
	if store == nil || store.Partitions == 0 {
		return "", object.Errorf(object.KindInvalid, "%s is not the metadata path of a node: give the one that the node was started with", d.MetadataPath)
	}
	return store.Store, nil
}

// Apply records a change, and waits until the node has made it. If the node is stopped, pending is
// true and its next start makes the change; only a drain needs it running.
func Apply(ctx context.Context, d *datadir.Dir, c Change) (pending bool, err error) {
	e := &edit{dir: d}
	if e.store, err = storeOf(d); err != nil {
		return false, err
	}
	deadline := time.Now().Add(responseTimeout)
	for err = e.record(c); object.IsKind(err, object.KindBusy) && time.Now().Before(deadline); err = e.record(c) {
		if err := wait.Sleep(ctx, pollInterval); err != nil {
			return false, err
		}
	}
	if err != nil || !running(d) {
		return err == nil, err
	}
	for _, r := range e.changed {
		if err := await(ctx, d, r); err != nil {
			return false, err
		}
	}
	return false, nil
}

func running(d *datadir.Dir) bool { return d.CheckUnused() != nil }

// await waits until the node has carried out a record's role.
func await(ctx context.Context, d *datadir.Dir, want *record) error {
	for deadline := time.Now().Add(responseTimeout); ; {
		inv, err := readInventory(d)
		if err != nil {
			return err
		}
		switch r := inv.byID(want.ID); {
		case r == nil || r.State == "" || r.Role == removed && r.State != types.DiskRemoved: // the role is saved first
			if time.Now().After(deadline) {
				return object.Errorf(object.KindTimeout, "the change is recorded, but the node has not noticed it: does it run an older release?")
			}
		case want.Role == draining && r.Role == draining && !strings.Contains(r.Problem, stalled) && r.State != types.DiskMissing:
			deadline = time.Now().Add(responseTimeout)
		case want.Role == adding && r.State == types.DiskOK, want.Role != adding && r.State == types.DiskRemoved:
			return nil
		default:
			return object.Errorf(object.KindConflict, "disk %s is %s, and the node keeps trying: %s", r.ID, r.State, r.Problem)
		}
		if !running(d) {
			return object.Errorf(object.KindUnavailable, "the node has stopped; it continues the change at its next start")
		}
		if err := wait.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

// edit is one change of the inventory.
type edit struct {
	dir     *datadir.Dir
	store   string
	inv     *inventory
	changed []*record
}

func (e *edit) record(c Change) (err error) {
	lock, err := lockInventory(e.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if e.inv, err = loadInventory(e.dir); err != nil {
		return err
	}
	if e.inv.salvaged && running(e.dir) {
		return object.Errorf(object.KindBusy, "%s is damaged, and the node has not rebuilt it yet", InventoryName)
	}
	var old *record
	if name := c.Drain + c.Remove + c.Replace; name != "" {
		// A store without an inventory may have lost a disk that was never recorded.
		if old, err = e.lookUp(name); err != nil && (c.Replace == "" || len(e.inv.Disks) > 0) {
			return err
		}
		if c.Replace != "" && c.Add == "" {
			if c.Add = name; old != nil {
				c.Add = old.Path
			}
		}
	}
	if old != nil {
		if err := e.retire(old, c); err != nil {
			return err
		}
	}
	if c.Add != "" {
		if err := e.add(absolute(c.Add), old); err != nil {
			return err
		}
	}
	if old != nil && e.inv.find(func(r *record) bool {
		return r.Role == adding || r.Role == inUse && e.present(r) && r.State != types.DiskFailed
	}) == nil {
		return object.Errorf(object.KindInvalid, "the node would have no working disk left: use 'bucketdb disk replace'")
	}
	return e.inv.save(e.dir)
}

func (e *edit) lookUp(name string) (*record, error) {
	r := e.inv.byID(name)
	if r == nil {
		r = e.inv.find(func(r *record) bool { return r.Path == absolute(name) && r.Role != removed })
	}
	if r == nil || r.Role == removed {
		return nil, object.Errorf(object.KindNotFound, "the node has no disk %q: 'bucketdb disk list' shows their IDs and paths", name)
	}
	return r, nil
}

// present reports whether a disk is at its recorded path.
func (e *edit) present(r *record) bool {
	ident, _ := e.dir.ReadDiskIdentity(r.Path)
	return ident != nil && ident.Store == e.store && (ident.Disk == r.ID || ident.Disk == "")
}

func (e *edit) set(r *record, to role) {
	r.Role, r.State, r.Problem = to, "", ""
	e.changed = slices.Insert(e.changed, 0, r) // an added disk is awaited first
}

func (e *edit) retire(r *record, c Change) error {
	switch present := r.expected() && e.present(r); {
	case c.Remove != "" && present && r.State != types.DiskFailed && !strings.Contains(r.Problem, stalled):
		return object.Errorf(object.KindInvalid, "disk %s works, and may have the only copy of some data: drain it instead", r.ID)
	case c.Drain != "" && !present:
		return object.Errorf(object.KindInvalid, "disk %s is not at %s: mount it, or give it up with 'bucketdb disk remove'", r.ID, r.Path)
	case c.Remove != "" || !present:
		e.set(r, removed)
	case absolute(c.Add) == r.Path && c.Add != "":
		return object.Errorf(object.KindInvalid, "disk %s is still at %s: mount the new disk there, or give its path too", r.ID, r.Path)
	case !running(e.dir):
		return object.Errorf(object.KindUnavailable, "the node is stopped: start it, so that it can copy the chunks of disk %s", r.ID)
	default:
		e.set(r, draining)
	}
	return nil
}

// add records a path as a disk. replaced is the disk that it replaces, or nil.
func (e *edit) add(path string, replaced *record) error {
	if info, err := e.dir.FS.Stat(opProbe, path); err != nil || !info.IsDir() {
		return object.Errorf(object.KindInvalid, "%s is not a directory: mount the disk, and create the directory for the node's user", path)
	}
	recorded := e.inv.find(func(r *record) bool { return r.Path == path && r.expected() }) // --storage may overlap
	if recorded == nil && overlaps(path, absolute(e.dir.MetadataPath)) {
		return object.Errorf(object.KindInvalid, "%s overlaps the metadata path: give the disk its own directory", path)
	}
	if err := e.restoreIdentity(path, recorded); err != nil {
		return err
	}
	ident, err := datadir.ReadIdentity(e.dir.FS, path)
	if err != nil {
		return err
	}
	if ident != nil && ident.Store != e.store {
		return object.Errorf(object.KindInvalid, "%s belongs to another store (%s): give an empty directory", path, ident.Store)
	}
	var r *record
	if ident != nil {
		r = e.inv.find(func(r *record) bool { return r.ID == ident.Disk || ident.Disk == "" && r.Path == path })
	}
	for _, other := range e.inv.Disks {
		switch {
		case other == r && r.Path != path && r.expected() && e.present(r):
			return object.Errorf(object.KindInvalid, "%s is disk %s, which is in use at %s, or a copy of it", path, r.ID, r.Path)
		case other == r || !other.expected() || !overlaps(path, other.Path):
		case other.Path == path && r == nil:
			return object.Errorf(object.KindInvalid, "disk %s belongs at %s: mount it, or if it is lost, use 'bucketdb disk replace'", other.ID, path)
		case other.Path != path:
			return object.Errorf(object.KindInvalid, "%s overlaps disk %s at %s: give each disk its own directory", path, other.ID, other.Path)
		}
	}
	e.inv.Disks = slices.DeleteFunc(e.inv.Disks, func(x *record) bool { return x != r && x.Path == path && (x.Role == unused || x.Role == adding) })
	switch {
	case r != nil && r == replaced:
		return object.Errorf(object.KindInvalid, "%s is the disk that is to be replaced", path)
	case r == nil && ident != nil:
		r = e.inv.add(ident.Disk, path, adding)
	case r == nil:
		r = e.inv.add("", path, adding)
	}
	if here := absolute(e.dir.MetadataPath); e.inv.Metadata != here && !running(e.dir) {
		for _, other := range e.inv.Disks {
			other.Added = false // it was added to the original of this copy
		}
		e.inv.Metadata = here
	}
	r.Path, r.Added = path, true
	e.set(r, adding)
	return nil
}

// overlaps reports whether two absolute paths are the same, or one lies in the other.
func overlaps(a, b string) bool {
	a, b = filepath.Join(a, "x"), filepath.Join(b, "x") // each then ends with a separator and x
	return strings.HasPrefix(a, b[:len(b)-1]) || strings.HasPrefix(b, a[:len(a)-1])
}
