package disks

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// inventoryV1 is the fixture of format 1. It never changes.
const inventoryV1 = `{"version": 1, "metadata": "/ssd/meta", "disks": [
	{"id": "a1", "path": "/disk1", "state": "ok"},
	{"id": "b2", "path": "/disk2", "role": "draining", "added": true, "state": "failed", "problem": "EIO"}]}`

func TestInventoryFormat(t *testing.T) {
	t.Parallel()
	read := func(text string) (*inventory, error) {
		d := &datadir.Dir{FS: vfs.OS(), MetadataPath: t.TempDir()}
		if err := os.WriteFile(filepath.Join(d.MetadataPath, InventoryName), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return readInventory(d)
	}
	inv, err := read(inventoryV1)
	want := record{ID: "b2", Path: "/disk2", Role: draining, Added: true, State: "failed", Problem: "EIO"}
	if err != nil || inv.Metadata != "/ssd/meta" || len(inv.Disks) != 2 || inv.Disks[0].Role != inUse || *inv.Disks[1] != want {
		t.Fatalf("%+v, %v", inv, err)
	}
	_, err = read(strings.Replace(inventoryV1, `"version": 1`, `"version": 2`, 1))
	assert.Kind(t, err, object.KindVersion)
	for _, damaged := range []string{"", inventoryV1[:60], `{"version": 1, "disks": [null]}`} {
		_, err = read(damaged)
		assert.Kind(t, err, object.KindCorrupt)
	}
}
