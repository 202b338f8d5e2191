package tree_test

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// removeAll is rm -rf of a directory's entries. It returns the contents of the files.
func removeAll(t *testing.T, n *Node, dir object.InodeID) (contents []string) {
	t.Helper()
	ctx := t.Context()
	var all []object.DirEntry
	for cursor, more := "", true; more; more = cursor != "" {
		page, next, err := n.MountEntries(ctx, dir, cursor, 1, true)
		Must(t, err)
		all, cursor = append(all, page...), next
	}
	for _, e := range all {
		Must(t, paths.CheckName(e.Name))
		if i, err := n.Lookup(ctx, dir, e.Name); err != nil || i.ID != e.Inode {
			t.Fatalf("%q leads to %+v, not to what was listed: %v", e.Name, i, err)
		}
		if e.Type == object.TypeDirectory {
			contents = append(contents, removeAll(t, n, e.Inode)...)
			Must(t, n.Rmdir(ctx, dir, e.Name))
			continue
		}
		r, err := n.OpenInode(ctx, e.Inode)
		Must(t, err)
		contents = append(contents, string(ReadAll(t, r)))
		r.Close()
		Must(t, n.Rename(ctx, dir, e.Name, dir, "renamed", replication.RenameFlags{NoReplace: len(contents)%2 == 0}))
		Must(t, n.Unlink(ctx, dir, "renamed"))
	}
	return contents
}

func TestMountReachesEveryKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root, long := BoxRoot(t, n), strings.Repeat("n", 300)
		all := []string{"/lead", "a", "a.txt", "a/b", "a//b", ".", "./x", "../y", long + "1", long + "2", long + "2/z"}
		for _, key := range all {
			PutWith(t, n, key, key, replication.PutOptions{})
		}

		entries, _, err := n.MountEntries(ctx, root, "a", 0, false)
		Must(t, err)
		for _, e := range entries {
			if e.Inode == StatKey(t, n, long+"1").ID { // an editor saves it
				WriteAt(t, n, CreateIn(t, n, root, "tmp", replication.NewNode{Type: object.TypeRegular}), 0, []byte("saved"))
				Must(t, n.Rename(ctx, root, "tmp", root, e.Name, replication.RenameFlags{}))
				if got := string(MustGet(t, n, long+"1")); got != "saved" {
					t.Errorf("a rename onto an alias left %q", got)
				}
				Must(t, n.Unlink(ctx, root, e.Name))
				break
			}
		}
		if got := removeAll(t, n, root); len(got) != len(all)-1 {
			t.Errorf("the mount found %q", got)
		}
		Must(t, n.DeleteBucket(ctx, "box"))
	})
}
