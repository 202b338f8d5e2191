package transfer

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestPackGivesUpTheSmallestHoles(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	const block = 64 << 10
	for _, at := range []int64{0, 2, 100, 102, 300} {
		_, err := f.WriteAt(make([]byte, block), at*block)
		if err != nil {
			t.Fatal(err)
		}
	}
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	want := []api.DataRange{{Length: 3 * block}, {Offset: 100 * block, Length: 3 * block}, {Offset: 300 * block, Length: block}}
	if p := pack(f, info, 3); p == nil || !slices.Equal(p.data, want) {
		t.Errorf("got %+v, want %v", p, want)
	}
}

func TestHolesOfASnapshotAreItsOwn(t *testing.T) {
	n, dir := testnode.New(t), t.TempDir()
	m := &Manager{Client: n.Client, Progress: cli.NewProgress(io.Discard, "", true)}
	n.Shell(dir, `echo end | dd of=image bs=1M seek=12`)
	n.Check(m.Upload(t.Context(), dir+"/image", remote.Location{Bucket: "box", Key: "image"}))
	_, err := n.Client.CreateSnapshot(t.Context(), "box", "s")
	n.Check(err)
	file, err := n.Client.Attributes(t.Context(), "box", "image")
	n.Check(err)
	_, err = n.Client.Punch(t.Context(), file.ID, 0, file.Size, false)
	n.Check(err)
	n.Check(m.Download(t.Context(), remote.Location{Bucket: "box", Key: ".snapshots/s/image"}, dir+"/copy", -1))
	n.Shell(dir, "cmp image copy")
}
