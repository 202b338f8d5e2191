package nodetest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Mkdirs makes explicit directories below the bucket and returns the last.
func Mkdirs(t testing.TB, n *Node, path ...string) object.InodeID {
	t.Helper()
	ino, err := n.Resolve(t.Context(), "box", "")
	if err != nil {
		t.Fatal(err)
	}
	at := ino.ID
	for _, name := range path {
		if next, err := n.Lookup(t.Context(), at, name); err == nil {
			at = next.ID
			continue
		}
		at = newDir(t, n, at, name).ID
	}
	return at
}

func newDir(t testing.TB, n *Node, dir object.InodeID, name string) (ino *object.Inode) {
	t.Helper()
	MustChange(t, n, func(ctx context.Context) (err error) {
		ino, _, err = n.Create(ctx, dir, name, replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}, true)
		return err
	})
	return ino
}

// NewFile creates a file with its content.
func NewFile(t testing.TB, n *Node, dir object.InodeID, name, content string) (ino *object.Inode) {
	t.Helper()
	MustChange(t, n, func(ctx context.Context) (err error) {
		ino, err = n.CreateWith(ctx, dir, name, replication.NewNode{Mode: 0o644}, strings.NewReader(content), replication.WriteOptions{Size: int64(len(content))})
		return err
	})
	return ino
}

// FileContent is ReadInode as a string.
func FileContent(t testing.TB, n *Node, ino object.InodeID) string {
	t.Helper()
	r, err := n.OpenInode(t.Context(), ino)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	return string(ReadAll(t, r))
}

// DirsApart makes two directories that live in different partitions.
func DirsApart(t testing.TB, n *Node) (a, b object.InodeID) {
	t.Helper()
	a = Mkdirs(t, n, "a")
	for i := range 100 {
		b = Mkdirs(t, n, fmt.Sprintf("b%d", i))
		if b.Partition() != a.Partition() {
			return a, b
		}
	}
	t.Fatal("all directories are in one partition")
	return
}

// WriteAt writes to a file in place.
func WriteAt(t *testing.T, n *Node, ino object.InodeID, off int, p []byte) {
	t.Helper()
	_, _, err := n.Write(t.Context(), ino, int64(off), bytes.NewReader(p), replication.WriteOptions{Size: int64(len(p))})
	Must(t, err)
}

// ReadInode returns a file's content.
func ReadInode(t *testing.T, n *Node, ino object.InodeID) []byte {
	t.Helper()
	r, err := n.OpenInode(t.Context(), ino)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	return ReadAll(t, r)
}

// DirIn makes a directory in a given partition.
func DirIn(t *testing.T, n *Node, parent object.InodeID, name string, id object.PartitionID) object.InodeID {
	t.Helper()
	node := dentries.NewInode(object.TypeDirectory, replication.NewNode{Mode: 0o755}, time.Now())
	node.Parent = parent
	made, err := n.Parts.Dentries.MakeDir(t.Context(), txn.Mutation{}, parent, name, node, id, txn.Resolution{}, true)
	Must(t, err)
	return made.ID
}

// DirApartFrom makes a directory in the bucket's root, in another partition than the given inodes.
func DirApartFrom(t *testing.T, n *Node, name string, others ...object.InodeID) object.InodeID {
	for root := BoxRoot(t, n); ; Must(t, n.Rmdir(t.Context(), root, "candidate")) {
		dir := CreateIn(t, n, root, "candidate", replication.NewNode{Type: object.TypeDirectory, Mode: 0o755})
		if !slices.ContainsFunc(others, func(id object.InodeID) bool { return id.Partition() == dir.Partition() }) {
			Must(t, n.Rename(t.Context(), root, "candidate", root, name, replication.RenameFlags{}))
			return dir
		}
	}
}

// AttrOf returns an inode.
func AttrOf(t *testing.T, n *Node, id object.InodeID) *object.Inode {
	t.Helper()
	i, err := n.GetAttr(t.Context(), id)
	Must(t, err)
	return i
}

// CreateIn creates an inode under a name that must be free.
func CreateIn(t *testing.T, n *Node, dir object.InodeID, name string, node replication.NewNode) object.InodeID {
	t.Helper()
	i, _, err := n.Create(t.Context(), dir, name, node, true)
	Must(t, err)
	return i.ID
}

// BoxRoot returns the root directory of the bucket "box".
func BoxRoot(t *testing.T, n *Node) object.InodeID {
	t.Helper()
	b, err := n.Bucket(t.Context(), "box")
	Must(t, err)
	return b.Root
}

// Perforate makes a file of count pieces of one byte, every second byte from
// the third on, and returns its content.
func Perforate(t *testing.T, n *Node, dir object.InodeID, name string, count int) (*object.Inode, []byte) {
	t.Helper()
	f := NewFile(t, n, dir, name, "xy")
	model := append([]byte("xy"), make([]byte, 2*count)...)
	for done := 0; done < count; {
		sp := &namespace.Splice{Inode: f.ID, Offset: 2 + int64(2*done), Grow: true, Content: types.NewContentID()}
		for i := range min(namespace.MaxExtents, count-done) {
			b := byte(1 + (done+i)%250)
			sp.Extents = append(sp.Extents, object.Extent{Offset: int64(2 * i), Length: 1, Data: []byte{b}})
			model[sp.Offset+int64(2*i)] = b
		}
		sp.Length = int64(2 * len(sp.Extents))
		done += len(sp.Extents)
		if _, err := n.Parts.Coord.Apply(t.Context(), f.ID.Partition(), &namespace.Command{Splice: sp}); err != nil {
			t.Fatal(err)
		}
	}
	return f, model
}

// Splice returns the command that applies sp to a file.
func Splice(f *object.Inode, sp namespace.Splice) *namespace.Command {
	sp.Inode, sp.Content = f.ID, types.NewContentID()
	sp.Length = max(sp.Length, int64(len(sp.Data)))
	return &namespace.Command{Splice: &sp}
}

// AppendSize appends zeros to a file.
func AppendSize(ctx context.Context, n *Node, file object.InodeID, size int64) error {
	_, _, err := n.Write(ctx, file, 0, bytes.NewReader(make([]byte, size)), replication.WriteOptions{Size: size, Append: true})
	return err
}

// HoldOpen references a file at a node until release is called.
func HoldOpen(t *testing.T, n *Node, ino object.InodeID) (release func()) {
	t.Helper()
	session, inos := object.ClientID(types.RandomID()), []object.InodeID{ino}
	Must(t, n.Hold(t.Context(), session, inos))
	ctx, stop := context.WithCancel(t.Context())
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for wait.Sleep(ctx, n.Config.LeasePeriod/3) == nil {
			_ = n.Hold(ctx, session, inos) // a lost reference fails the test
		}
	})
	t.Cleanup(renewing.Wait)
	return func() {
		stop()
		renewing.Wait()
		Must(t, n.Release(t.Context(), session, inos))
	}
}
