package replication

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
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
		must(t, err)
		all, cursor = append(all, page...), next
	}
	for _, e := range all {
		must(t, paths.CheckName(e.Name))
		if i, err := n.Lookup(ctx, dir, e.Name); err != nil || i.ID != e.Inode {
			t.Fatalf("%q leads to %+v, not to what was listed: %v", e.Name, i, err)
		}
		if e.Type == object.TypeDirectory {
			contents = append(contents, removeAll(t, n, e.Inode)...)
			must(t, n.Rmdir(ctx, dir, e.Name))
			continue
		}
		r, err := n.OpenInode(ctx, e.Inode)
		must(t, err)
		contents = append(contents, string(readAll(t, r)))
		r.Close()
		must(t, n.Rename(ctx, dir, e.Name, dir, "renamed", RenameFlags{NoReplace: len(contents)%2 == 0}))
		must(t, n.Unlink(ctx, dir, "renamed"))
	}
	return contents
}

func TestMountReachesEveryKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root, long := boxRoot(t, n), strings.Repeat("n", 300)
		all := []string{"/lead", "a", "a.txt", "a/b", "a//b", ".", "./x", "../y", long + "1", long + "2", long + "2/z"}
		for _, key := range all {
			putWith(t, n, key, key, PutOptions{})
		}

		entries, _, err := n.MountEntries(ctx, root, "a", 0, false)
		must(t, err)
		for _, e := range entries {
			if e.Inode == statKey(t, n, long+"1").ID { // an editor saves it
				writeAt(t, n, createIn(t, n, root, "tmp", NewNode{Type: object.TypeRegular}), 0, []byte("saved"))
				must(t, n.Rename(ctx, root, "tmp", root, e.Name, RenameFlags{}))
				if got := string(mustGet(t, n, long+"1")); got != "saved" {
					t.Errorf("a rename onto an alias left %q", got)
				}
				must(t, n.Unlink(ctx, root, e.Name))
				break
			}
		}
		if got := removeAll(t, n, root); len(got) != len(all)-1 {
			t.Errorf("the mount found %q", got)
		}
		must(t, n.DeleteBucket(ctx, "box"))
	})
}
