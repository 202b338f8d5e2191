//go:build unix

package backup

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestClosedDirectoryIsFreeWhileAChildHasItsDescriptor(t *testing.T) {
	path := t.TempDir()
	for range 2 {
		d, err := Create(path)
		if err != nil {
			t.Fatal(err)
		}
		inherited, err := unix.Dup(int(d.root.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(inherited)
		reader, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := reader.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := Create(path); !object.IsKind(err, object.KindBusy) {
			t.Fatalf("a second writer, after a reader has closed: %v", err)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
