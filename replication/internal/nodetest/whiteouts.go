package nodetest

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// IsWhiteout reports whether an inode is a whiteout as overlayfs makes it.
func IsWhiteout(i *object.Inode) bool {
	return i.Type == object.TypeCharDevice && i.Rdev == 0 && i.Mode == 0 && i.Nlink == 1
}

// WantNames compares what names lead to with want, in the notation of CrashTree.names.
func WantNames(t *testing.T, n *Node, dir object.InodeID, want map[string]string) {
	t.Helper()
	for name, is := range want {
		if got, err := (CrashTree{}).Names(t.Context(), n, dir, name); err != nil || got != is {
			t.Errorf("%s is %q, want %q: %v", name, got, is, err)
		}
	}
}

// UseWhiteouts leaves the whiteouts of a file and of a directory, and aborts one of each.
func UseWhiteouts(t *testing.T, n *Node) {
	ctx, dir, flags := t.Context(), Mkdirs(t, n, "upper"), replication.RenameFlags{Whiteout: true, UID: 3, GID: 4}
	NewFile(t, n, dir, "file", "text")
	newDir(t, n, dir, "dir")
	newDir(t, n, newDir(t, n, dir, "full").ID, "inner")
	Must(t, n.Rename(ctx, dir, "file", dir, "file", flags))
	assert.Kind(t, n.Rename(ctx, dir, "dir", dir, "full", flags), object.KindNotEmpty)
	WantNames(t, n, dir, map[string]string{"file": "text1", "dir": "d"})
	Must(t, n.Rename(ctx, dir, "file", BoxRoot(t, n), "moved file", flags))
	Must(t, n.Rename(ctx, dir, "dir", dir, "moved dir", flags))
	WantNames(t, n, dir, map[string]string{"file": "w", "dir": "w", "moved dir": "d"})
}
