package datadir

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// This file gives data disks a new metadata directory. See "A lost metadata disk" in package heal's
// DESIGN.md.

const (
	// rejoiningName is the marker of a node that has yet to catch up. It lists addresses to join.
	rejoiningName  = "REJOINING"
	replacedPrefix = "replaced-"
	opRejoin       = vfs.Op("rejoin.write")
)

// storeFiles returns what makes a metadata path that of one store. Without the first, no node starts
// on the rest.
func (d *Dir) storeFiles() []string {
	return []string{identityFile, steward.IdentityName, steward.RecordsName, replicasName, stoppedName,
		filepath.Base(d.metaPath()), filepath.Base(d.WALPath())}
}

// Rejoin prepares a metadata path, so that the node of d.StoragePaths returns to its cluster at its next
// start. The path must have no store, unless replace is set: that moves the store into a directory,
// which it returns. It changes nothing in the storage paths, and may be repeated.
func Rejoin(d *Dir, replace bool) (kept string, err error) {
	if err := errors.Join(d.CheckUnused(), d.checkNotRecovering()); err != nil {
		return "", err
	}
	for _, address := range d.Join {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return "", object.Errorf(object.KindInvalid, "%q is not the HOST:PORT of another node", address)
		}
	}
	store, err := d.storeOfDisks()
	if err != nil {
		return "", err
	}
	if err := d.LoadRejoin(); err != nil {
		return "", err
	}
	present := slices.DeleteFunc(d.storeFiles(), func(name string) bool {
		_, err := d.FS.Stat(opRejoin, filepath.Join(d.MetadataPath, name))
		return errors.Is(err, fs.ErrNotExist)
	})
	if d.Rejoining && !slices.Contains(present, steward.IdentityName) && !slices.Contains(present, steward.RecordsName) {
		present = nil // an earlier call has prepared it, and no replica has used it since
		if earlier, _ := ReadIdentity(d.FS, d.MetadataPath); earlier != nil && earlier.Store != store {
			if err := d.removeMark(InventoryName); err != nil { // a refused start has recorded the wrong disks
				return "", err
			}
		}
	}
	if len(present) > 0 {
		if kept, err = d.setAside(present, store, replace); err != nil {
			return "", err
		}
	}
	if err := makeDir(d.FS, d.MetadataPath); err != nil {
		return kept, err
	}
	marker := []byte(strings.Join(d.Join, "\n") + "\n")
	if err := vfs.WriteBytes(d.FS, opRejoin, filepath.Join(d.MetadataPath, rejoiningName), 0o644, marker); err != nil {
		return kept, err
	}
	return kept, WriteIdentity(d.FS, d.MetadataPath, &Identity{Version: formatFirst, Store: store})
}

// RejoinWithDisks is Rejoin for a node whose dead metadata disk had chunks too. d.StoragePaths are its
// remaining disks, and the directories in added become empty disks of its store. It may be repeated.
func RejoinWithDisks(d *Dir, added []string) error {
	if _, err := Rejoin(d, false); err != nil {
		return err
	}
	store, err := d.storeOfDisks()
	if err != nil {
		return err
	}
	d.Identity.Store = store
	for _, dir := range added {
		if ident, _ := ReadIdentity(d.FS, dir); ident != nil && ident.Store == store {
			continue
		}
		if _, err := d.ClaimDisk(dir, NewDiskID()); err != nil {
			return err
		}
	}
	return nil
}

// storeOfDisks returns the ID of the store that all storage paths belong to.
func (d *Dir) storeOfDisks() (store string, _ error) {
	for _, dir := range d.StoragePaths {
		switch ident, err := ReadIdentity(d.FS, dir); {
		case err != nil:
			return "", err
		case ident == nil || ident.Node != "" || ident.Partitions != 0:
			return "", object.Errorf(object.KindInvalid, "%s is no node's data disk: mount the disk, or leave the path out", dir)
		case store != "" && ident.Store != store:
			return "", object.Errorf(object.KindInvalid, "%s and %s belong to different nodes: give the data disks of one", d.StoragePaths[0], dir)
		default:
			store = ident.Store
		}
	}
	if store == "" {
		return "", object.Errorf(object.KindInvalid, "no data disk is given")
	}
	return store, nil
}

// setAside moves the named files of a store into a new directory, and adds its peers to d.Join.
func (d *Dir) setAside(names []string, store string, replace bool) (string, error) {
	id, _ := steward.LoadIdentity(d.FS, d.MetadataPath) // it may be what is damaged
	switch {
	case id != nil && !hasOthers(id):
		return "", object.Errorf(object.KindInvalid, "%s has the only metadata of its cluster, so no other node could rebuild it", d.MetadataPath)
	case id != nil && len(id.Peers) == 2:
		return "", object.Errorf(object.KindInvalid, "%s", oneOfTwo)
	case !slices.Contains([]string{"", store}, d.confirmedStore()):
		return "", object.Errorf(object.KindInvalid, "%s has the metadata of another node than the data disks: check both paths", d.MetadataPath)
	case id == nil && replace && len(d.Join) == 0:
		return "", object.Errorf(object.KindInvalid, "%s does not show that its cluster has other nodes: name one with --join", d.MetadataPath)
	case !replace:
		return "", object.Errorf(object.KindExists, "%s already has a node's metadata: start the node, "+
			"or add --replace if it does not start", d.MetadataPath)
	case id != nil:
		for node, address := range id.Peers {
			if node != id.Node && !slices.Contains(id.Fenced, address) && !slices.Contains(d.Join, address) {
				d.Join = append(d.Join, address)
			}
		}
	}
	to, err := d.unusedPath(replacedPrefix)
	if err == nil {
		err = d.removeMark(rejoiningName) // or a repeat would take what is left for unused
	}
	if err == nil {
		err = makeDir(d.FS, to)
	}
	for _, name := range names {
		if err == nil {
			err = d.FS.Rename(opRejoin, filepath.Join(d.MetadataPath, name), filepath.Join(to, name))
		}
	}
	return to, errors.Join(err, d.FS.SyncDir(opRejoin, to), d.FS.SyncDir(opRejoin, d.MetadataPath))
}

// LoadRejoin sets d.Rejoining. It adds the addresses that Rejoin has stored to d.Join.
func (d *Dir) LoadRejoin() error {
	marker, err := ReadPrefix(d.FS, OpRead, filepath.Join(d.MetadataPath, rejoiningName), 1<<20)
	d.Rejoining = marker != nil
	for address := range strings.FieldsSeq(string(marker)) {
		if !slices.Contains(d.Join, address) {
			d.Join = append(slices.Clip(d.Join), address)
		}
	}
	return err
}

// EndRejoin records that the node has caught up.
func (d *Dir) EndRejoin() error { return d.removeMark(rejoiningName) }

// rejoinCommand returns the command that brings this node back without its metadata.
func (d *Dir) rejoinCommand(flags string) string {
	return fmt.Sprintf("`bucketdb cluster rejoin --metadata %s --storage %s%s --join %s`", escape.Shell(d.MetadataPath),
		escape.Shell(strings.Join(d.StoragePaths, ",")), flags, escape.Shell(cmp.Or(strings.Join(d.Join, ","), "ADDRESS")))
}

const oneOfTwo = "the cluster has no majority without this node: if its metadata is lost, " +
	"run `bucketdb cluster recover` on the other node, and then rejoin this one with an empty metadata path"

// confirmedStore returns the store's ID if both identity files can be read and agree, or else "".
func (d *Dir) confirmedStore() string {
	store, _ := ReadIdentity(d.FS, d.MetadataPath)
	id, _ := steward.LoadIdentity(d.FS, d.MetadataPath)
	if store == nil || id == nil || store.Store != hex.EncodeToString(id.Store[:]) || store.Node != "" && store.Node != string(id.Node) {
		return ""
	}
	return store.Store
}

// AdviseReplace adds the way out to an error that a damaged identity file may have caused. A mismatch
// between intact files and the configuration gets none.
func (d *Dir) AdviseReplace(err error) error {
	advice := "If a file of the metadata is damaged and the other nodes are a majority, run " + d.rejoinCommand(" --replace")
	isVersion := object.IsKind(err, object.KindVersion) // a flipped bit can raise a version
	if isVersion {
		advice = "If no such release has run here, the file is damaged: if the other nodes are a majority, run " + d.rejoinCommand(" --replace")
	}
	switch id, unreadable := steward.LoadIdentity(d.FS, d.MetadataPath); {
	case isVersion && id == nil && len(d.Join) == 0:
		return err
	case object.IsKind(err, object.KindInvalid) && (id == nil || d.confirmedStore() != ""), id != nil && !hasOthers(id):
		return err
	case id != nil && len(id.Peers) == 2:
		advice = "Note that " + oneOfTwo
	case unreadable != nil && len(d.Join) == 0:
		advice += ". On a node without peers, remove " + steward.IdentityName + " instead, which loses nothing"
	}
	return object.Errorf(object.KindOf(err), "%w. %s", err, advice)
}

// checkFounding refuses to found a cluster on a store that has been in another.
func (d *Dir) checkFounding(store *Identity) error {
	if d.Rejoining || store != nil && store.Partitions == 0 { // only Rejoin writes such an identity here
		return object.Errorf(object.KindInvalid, "this node returns to its cluster, but has the address of no other node: "+
			"start it with --join, or run %s", d.rejoinCommand(""))
	}
	if records, _ := steward.ReadRecords(d.FS, d.MetadataPath); records[object.Control].Generation > 0 {
		return object.Errorf(object.KindCorrupt, "%s has lost its file %s", d.MetadataPath, steward.IdentityName)
	}
	return nil
}
