package datadir

import (
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func TestAdoptFormatRetriesAfterAFailure(t *testing.T) {
	t.Parallel()
	disk := vfs.NewFaulty(vfs.OS())
	d := &Dir{FS: disk, MetadataPath: t.TempDir()}
	if err := WriteIdentity(disk, d.MetadataPath, &Identity{Version: formatFirst, Store: "s"}); err != nil {
		t.Fatal(err)
	}
	state := &control.State{Floor: control.Floor{Version: formats.UnifiedRules.Protocol()}}

	disk.Fail(OpRead, syscall.EIO)
	if d.AdoptFormat(state) == nil {
		t.Fatal("no error from a failing disk")
	}
	disk.Clear()
	if err := d.AdoptFormat(state); err != nil {
		t.Fatal(err)
	}
	if ident, err := ReadIdentity(disk, d.MetadataPath); err != nil || ident.Version != formats.UnifiedRules.Directory() {
		t.Errorf("the identity is %+v (%v), want format %d", ident, err, formats.UnifiedRules.Directory())
	}
}
