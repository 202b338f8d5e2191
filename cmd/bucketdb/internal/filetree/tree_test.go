package filetree

import (
	"io/fs"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/remote"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
)

func TestBothTreesKeepWhatIsWritten(t *testing.T) {
	n, ctx := testnode.New(t), t.Context()
	for _, tree := range []Tree{Local{t.TempDir()}, Bucket{n.Client, remote.Location{Bucket: "box"}}} {
		dir := Entry{Kind: Directory, Mode: 0o750 | fs.ModeSticky, Modified: time.Unix(1000, 0)}
		n.Check(tree.Mkdir(ctx, "d/", &dir))
		n.Check(tree.Symlink(ctx, "link", "else/where"))
		n.Check(tree.Symlink(ctx, "removed", "d"))
		n.Check(tree.Remove(ctx, "removed"))
		n.Check(tree.SetAttributes(ctx, "d/", dir))
		got, err := tree.List(ctx, "")
		if err != nil || len(got) != 2 {
			t.Fatalf("%T: %+v, %v", tree, got, err)
		}
		n.Check(tree.Complete(ctx, "d/", &got[0]))
		if d, link := got[0], got[1]; d.Name != "d/" || d.Mode != dir.Mode || !d.Modified.Equal(dir.Modified) || link.Kind != Symlink || link.Target != "else/where" {
			t.Errorf("%T: %+v", tree, got)
		}
	}
}

func TestWalkStopsAtItsDepth(t *testing.T) {
	n := testnode.New(t)
	n.Put("box", "a/b/c", "z")
	for depth, want := range []string{"a/ a/b/ a/b/c z ", "a/ z ", "a/ a/b/ z "} {
		got := ""
		n.Check(Walk(t.Context(), n.Client, remote.Location{Bucket: "box"}, depth, func(at remote.Location, _ Entry, _ []bool) error {
			got += at.Key + " "
			return nil
		}))
		if got != want {
			t.Errorf("to depth %d: %q, want %q", depth, got, want)
		}
	}
}
