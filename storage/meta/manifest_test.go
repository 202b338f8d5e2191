package meta

import (
	"errors"
	"os"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func TestTablesOutliveTheirManifest(t *testing.T) {
	opts := small(t.TempDir())
	db := open(t, opts)
	put(t, db.Partition(1), 1, "key", "value")
	must(t, db.CheckManifest())
	manifest, aside := db.dir.manifest(), opts.Dir+"/aside"
	must(t, os.Rename(manifest, aside))
	if err := db.CheckManifest(); !errors.Is(err, vfs.ErrRemoved) {
		t.Errorf("without a manifest: %v", err)
	}
	must(t, db.Close())
	if _, err := Open(opts); !object.IsKind(err, object.KindCorrupt) {
		t.Fatalf("opening without a manifest: %v", err)
	}
	must(t, os.Rename(aside, manifest))
	if got := open(t, opts).Partition(1).Applied(); got != 1 {
		t.Errorf("the applied index is %d", got)
	}
}
