package disks

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func dirOn(fsys vfs.FS, paths []string) *datadir.Dir {
	return &datadir.Dir{FS: fsys, Log: slog.New(slog.DiscardHandler), MetadataPath: "/m", StoragePaths: paths, NodeID: "n1", Partitions: 1}
}

// start opens the disks as a node does. The caller must stop a set that is not nil.
func start(t *testing.T, d *datadir.Dir) (*Set, error) {
	RepairIdentities(t.Context(), d)
	if err := errors.Join(CheckInventory(d), d.Claim()); err != nil {
		return nil, err
	}
	store, err := chunk.New(chunk.Options{FS: d.FS, Logger: d.Log})
	must(t, err)
	return Open(t.Context(), d, store)
}

func stop(t *testing.T, set *Set) { must(t, errors.Join(set.store.Close(), set.Close())) }

// stoppedNode returns the directories of a member of a cluster that has one chunk.
func stoppedNode(t *testing.T, paths []string, id object.ChunkID) *vfs.PowerCut {
	fsys := vfs.NewPowerCut()
	set, err := start(t, dirOn(fsys, paths))
	must(t, err)
	defer stop(t, set)
	_, err = set.store.Put(t.Context(), id, []byte("content"))
	must(t, err)
	must(t, vfs.WriteBytes(fsys, "test", "/m/CLUSTER.json", 0o600,
		fmt.Appendf(nil, `{"version": 1, "node": "n1", "cluster": %q, "store": %q}`, set.dir.Identity.Cluster, set.dir.Identity.Store)))
	return fsys
}

// damagedVersions returns nil for a removed file, two truncations, and then flipped bits: one in
// each byte, or all of them in a full run.
func damagedVersions(b []byte) [][]byte {
	list := [][]byte{nil, {}, b[:len(b)/2]}
	for bit := range 8 * len(b) {
		if !need.Full() && bit%8 != bit/8%8 {
			continue
		}
		flipped := slices.Clone(b)
		flipped[bit/8] ^= 1 << (bit % 8)
		list = append(list, flipped)
	}
	return list
}

func TestDamagedFileHealsOrNamesACommand(t *testing.T) {
	t.Parallel()
	id := object.ChunkID{Owner: 1}
	for _, paths := range [][]string{{"/a"}, {"/a", "/b"}} {
		intact := stoppedNode(t, paths, id)
		for _, file := range []string{"/a/STORE.json", "/a/LOCK", "/m/DISKS.json", "/m/DISKS.lock"} {
			original, err := datadir.ReadPrefix(intact, "test", file, maxInventory)
			must(t, err)
			for _, content := range damagedVersions(original) {
				for _, running := range []bool{true, false} {
					fsys := intact.Clone()
					needsCommand := !running && file == "/a/STORE.json" && len(content) < len(original)
					set, err := damageAndStart(t, dirOn(fsys, paths), file, content, running)
					if needsCommand {
						if told := fmt.Sprint(err, set.List()); !strings.Contains(told, "'bucketdb disk add /a --metadata /m'") || strings.Contains(told, "backup") {
							t.Fatal(told)
						}
						stop(t, set)
						_, err = Apply(t.Context(), dirOn(fsys, nil), Change{Add: "/a"})
						must(t, err)
						set, err = start(t, dirOn(fsys, paths))
					}
					if err == nil {
						err = errors.Join(checkHealed(set), set.store.Verify(t.Context(), id))
					}
					if err != nil {
						t.Fatalf("%s as %q (running: %v): %v", file, content, running, err)
					}
					stop(t, set)
					fsys.Discard()
				}
			}
		}
	}
}

func damageAndStart(t *testing.T, d *datadir.Dir, file string, content []byte, running bool) (set *Set, err error) {
	if running {
		set, err = start(t, d)
		must(t, err)
	}
	if content == nil {
		must(t, d.FS.Remove("test", file))
	} else {
		f, err := d.FS.OpenFile("test", file, os.O_WRONLY|os.O_TRUNC, 0)
		must(t, err)
		_, err = f.Write(content)
		must(t, errors.Join(err, f.Close()))
	}
	if running {
		return set, set.reconcile(t.Context(), false)
	}
	return start(t, d)
}

// checkHealed verifies that all disks are in use and locked, and that the files agree on them.
func checkHealed(set *Set) error {
	recorded, err := Recorded(set.dir)
	if err != nil || len(recorded) != len(set.dir.StoragePaths) {
		return fmt.Errorf("the inventory has %+v: %v", recorded, err)
	}
	for _, d := range recorded {
		ident, err := datadir.ReadIdentity(set.dir.FS, d.Path)
		if d.State != types.DiskOK || ident == nil || *ident != *datadir.DiskIdentity(set.dir.Identity.Store, d.ID) {
			return fmt.Errorf("%+v has the identity %+v: %v", d, ident, err)
		}
		if _, err := set.dir.LockDisk(d.Path); !object.IsKind(err, object.KindBusy) {
			return fmt.Errorf("%s is not locked", d.Path)
		}
	}
	return nil
}

func TestDatasetsOfOnePoolCountOnce(t *testing.T) {
	t.Parallel()
	path := func(device, dataset, used, free uint64) chunk.DiskUsage {
		return chunk.DiskUsage{Usage: vfs.Usage{Device: device, Dataset: dataset, TotalBytes: used + free, FreeBytes: free}}
	}
	got := pools([]chunk.DiskUsage{path(1, 1, 5, 10), path(1, 2, 20, 100), path(1, 2, 20, 100), path(1, 3, 30, 100), path(2, 0, 1, 2), path(2, 0, 1, 2)})
	if len(got) != 2 || got[1].TotalBytes != 155 || got[1].FreeBytes != 100 || got[2].TotalBytes != 3 || got[2].FreeBytes != 2 {
		t.Errorf("%+v", got)
	}
}

func TestLostInventoryNamesTheCommandForForgottenDisks(t *testing.T) {
	paths := []string{"/a"}
	fsys := stoppedNode(t, paths, object.ChunkID{Owner: 1, Upload: object.UploadID{1}})
	for _, damage := range []string{"removed", "truncated", "none"} {
		switch damage {
		case "removed":
			must(t, fsys.Remove("test", "/m/"+InventoryName))
		case "truncated":
			must(t, vfs.WriteBytes(fsys, "test", "/m/"+InventoryName, 0o644, []byte("{")))
		}
		var log strings.Builder
		d := dirOn(fsys, paths)
		d.Log = slog.New(slog.NewTextHandler(&log, nil))
		set, err := start(t, d)
		must(t, err)
		stop(t, set)
		if strings.Contains(log.String(), "bucketdb disk add") != (damage != "none") {
			t.Errorf("with damage %q, the log is %q", damage, log.String())
		}
	}
}
