package tree_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// privateACL is user::rwx, group::---, other::---.
const privateACL = "\x02\x00\x00\x00\x01\x00\x07\x00\xff\xff\xff\xff\x04\x00\x00\x00\xff\xff\xff\xff\x20\x00\x00\x00\xff\xff\xff\xff"

func TestDirectoryInUseOutlastsItsLastObject(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 4)
		set := func(a replication.SetAttr) func(object.InodeID) error {
			return func(dir object.InodeID) error {
				_, err := n.SetAttr(ctx, dir, a)
				return err
			}
		}
		xattr := func(name string) func(object.InodeID) error {
			return func(dir object.InodeID) error { return n.SetXattr(ctx, dir, name, []byte(privateACL), false, false) }
		}
		for _, c := range []struct {
			name   string
			change func(object.InodeID) error
			stays  bool
		}{
			{"mode", set(replication.SetAttr{Mode: new(uint32(0o700))}), true},
			{"owner", set(replication.SetAttr{UID: new(uint32(7))}), true},
			{"group", set(replication.SetAttr{GID: new(uint32(7))}), true},
			{"acl", xattr(object.XattrACL), true},
			{"default-acl", xattr(object.XattrDefaultACL), true},
			{"mounted", func(dir object.InodeID) error { return errors.Join(n.KeepDir(ctx, dir), n.KeepDir(ctx, dir)) }, true},
			{"time", set(replication.SetAttr{Mtime: new(int64(1))}), false},
			{"attribute", xattr("user.note"), false},
		} {
			for _, top := range []string{c.name, c.name + "-split"} {
				MustPut(t, n, top+"/dir/only", []byte("x"))
				dir := Mkdirs(t, n, top, "dir")
				if top != c.name {
					SplitApart(t, n, dir)
				}
				Must(t, c.change(dir))
				Must(t, n.Delete(ctx, "box", top+"/dir/only", replication.Conditions{}))
				if now, err := n.Resolve(ctx, "box", top+"/dir"); (err == nil && now.ID == dir) != c.stays {
					t.Errorf("%s: the emptied directory is %+v: %v", top, now, err)
				}
				if c.stays {
					Must(t, n.Delete(ctx, "box", top+"/dir/", replication.Conditions{}))
				}
			}
		}
		WantKeys(t, n, "")
		CheckAtRest(t, n)
	})
}

func TestDirectoryOfVersionsCannotBeKept(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		MustPut(t, n, "a/b/file", []byte("old"))
		MustPut(t, n, "a/b/file", []byte("new"))
		dir := BoxRoot(t, n)
		for _, name := range []string{paths.VersionsDir, "a", "b"} {
			var err error
			dir, err = n.Parts.Paths.WithVersions().Subdir(ctx, dir, name)
			Must(t, err)
			assert.Kind(t, n.KeepDir(ctx, dir), object.KindInvalid)
		}
		Must(t, n.KeepDir(ctx, Mkdirs(t, n, "a", "b")))
	})
}

func TestRestoredModeLeavesADirectoryImplicit(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NodeOf(t, 2)
		MustPut(t, n, "dir/old", []byte("x"))
		SnapshotBox(t, n, "before")
		MustPut(t, n, "dir/new", []byte("x"))
		RestoreBox(t, n, "before", replication.RestoreOptions{})
		WantKeys(t, n, "dir/old")
	})
}

// changesBelow returns each change by key that needs a directory, which ends in a slash.
func changesBelow(t *testing.T, n *Node, dir string) map[string]func(context.Context) error {
	put := func(key string) func(context.Context) error {
		return func(ctx context.Context) error { return PutSize(n, ctx, "box", key, 0) }
	}
	return map[string]func(context.Context) error{
		"put":       put(dir + "x"),
		"deep put":  put(dir + "sub/x"),
		"large put": func(ctx context.Context) error { return PutSize(n, ctx, "box", dir+"x", 100<<10) },
		"marker":    put(dir),
		"copy": func(ctx context.Context) error {
			_, err := n.Copy(ctx, "box", "source/file", "box", dir+"x", replication.CopyOptions{})
			return err
		},
		"link": func(ctx context.Context) error { return n.LinkObject(ctx, "box", "source/file", "box", dir+"x") },
		"rename": func(ctx context.Context) error {
			return n.RenameObject(ctx, "box", "source/file", "box", dir+"x", replication.RenameFlags{})
		},
		"rename of a directory": func(ctx context.Context) error {
			return n.RenameObject(ctx, "box", "source/", "box", dir, replication.RenameFlags{})
		},
		"multipart": func(ctx context.Context) error {
			up, err := n.CreateUpload(ctx, "box", dir+"x", replication.PutOptions{})
			Must(t, err)
			part, err := n.PutPart(ctx, "box", dir+"x", up.ID, 1, strings.NewReader("x"), 1)
			Must(t, err)
			_, err = n.CompleteUpload(ctx, "box", dir+"x", up.ID, []replication.Part{part}, replication.Conditions{})
			return err
		},
	}
}

func TestChangeByKeyHidesNoLinkAndNoFileOfAMount(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 4)
		MustPut(t, n, "source/file", []byte("x"))
		dir, far := DirsApart(t, n)
		CreateIn(t, n, dir, "link", replication.NewNode{Type: object.TypeSymlink, Target: "file"})
		PutWith(t, n, "a/uploaded-link", "", replication.PutOptions{Symlink: "file"})
		NewFile(t, n, dir, "file", "x")
		NewFile(t, n, far, "moved", "x")
		Must(t, n.Rename(ctx, far, "moved", dir, "moved", replication.RenameFlags{}))
		unnamed, err := n.Tmpfile(ctx, object.ClientID{1}, dir, replication.NewNode{Type: object.TypeRegular}, true)
		Must(t, err)
		_, err = n.Link(ctx, unnamed.ID, dir, "linked")
		Must(t, err)
		log := NewLogIn(t, n, dir)
		log.Send(log.File("queued", "x"))

		before := strings.Join(ListKeys(t, n, replication.ListOptions{}), " ")
		for _, split := range []bool{false, true} {
			if split {
				SplitApart(t, n, dir)
			}
			for _, name := range []string{"link", "uploaded-link", "file", "moved", "linked", "queued"} {
				for what, change := range changesBelow(t, n, "a/"+name+"/") {
					if err := change(ctx); !object.IsKind(err, object.KindNotDirectory) || !strings.Contains(err.Error(), `"`+name+`" is a`) {
						t.Errorf("%s below %s, split %v: %v", what, name, split, err)
					}
				}
				if file, err := n.Lookup(ctx, dir, name); err != nil || file.IsDir() {
					t.Errorf("%s is %+v: %v", name, file, err)
				}
			}
			WantKeys(t, n, before)
		}
		CheckAtRest(t, n)
	})
}

func TestObjectsAndCopiesOfBucketsMakePairs(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 4)
		root := BoxRoot(t, n)
		for what := range changesBelow(t, n, "") {
			MustPut(t, n, "source/file", []byte("x"))
			MustPut(t, n, what, []byte("an object"))
			Must(t, changesBelow(t, n, what+"/")[what](ctx))

			MustPut(t, n, "source/file", []byte("x"))
			NewFile(t, n, root, what+" copied", "a file")
			Must(t, changesBelow(t, n, what+" copied/")[what](replication.WithPairs(ctx)))
			MustPut(t, n, what+" copied/later", nil) // the pair is stored
			WantContent(t, n, what+" copied", []byte("a file"))
		}

		NewFile(t, n, root, "imported", "a file")
		version := replication.HistoryEntry{Key: "imported/x", ID: "null", Inode: &object.Inode{Type: object.TypeRegular, Size: 1}}
		_, err := n.PutVersion(ctx, "box", replication.NewVersion{HistoryEntry: version}, strings.NewReader("x"))
		Must(t, err)

		NewFile(t, n, root, "replaced", "a file")
		assert.Kind(t, PutSize(n, ctx, "box", "replaced/x", 1), object.KindNotDirectory)
		MustPut(t, n, "replaced", []byte("an object"))
		MustPut(t, n, "replaced/x", nil)
	})
}

func TestNamesInUseWaitForTheUpgrade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeInOpenUpgrade(t), t.Context()
		_, err := n.CreateBucket(ctx, "box", "me")
		Must(t, err)
		root := BoxRoot(t, n)
		NewFile(t, n, root, "old", "x")
		for _, name := range []string{"early", "late"} {
			CreateIn(t, n, root, name, replication.NewNode{Type: object.TypeSymlink, Target: "old"})
		}
		MustPut(t, n, "early/x", nil)
		_, err = n.SetAttr(ctx, Mkdirs(t, n, "early"), replication.SetAttr{Mode: new(uint32(0o700))})
		Must(t, err)
		WantKeys(t, n, "early early/x late old")

		Must(t, n.FinishUpgrade(ctx))
		MustPut(t, n, "old/x", nil)
		assert.Kind(t, PutSize(n, ctx, "box", "late/x", 1), object.KindNotDirectory)
	})
}
