package nodetest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// PartitionsApart returns so many partitions other than an inode's.
func PartitionsApart(n *Node, id object.InodeID, count int) []object.PartitionID {
	return slices.DeleteFunc(slices.Collect(n.Parts.Coord.PartitionIDs(txn.FirstData)), func(p object.PartitionID) bool { return p == id.Partition() })[:count]
}

// SplitApart splits a directory over three other partitions.
func SplitApart(t *testing.T, n *Node, dir object.InodeID) {
	t.Helper()
	Must(t, n.Parts.Splitter.Split(t.Context(), dir, PartitionsApart(n, dir, 3)))
}

// UseSplits leaves a directory in "box" that is split twice, and a partition that depends on it.
func UseSplits(t *testing.T, n *Node) {
	ctx, both := t.Context(), []object.PartitionID{1, 2}
	for _, name := range []string{"a", "b/c", "b-d", "e"} {
		MustPut(t, n, "wide/"+name, []byte(name))
	}
	dir := Mkdirs(t, n, "wide")
	late := NewLogIn(t, n, dir)
	Must(t, n.Parts.Splitter.Split(ctx, dir, both))
	Must(t, n.Parts.Splitter.Split(ctx, AttrOf(t, n, dir).Split.Fragments[0], both))
	late.Send(late.File("queued", "late"), late.Mkdir("made"))
	_, err := n.SetAttr(ctx, dir, replication.SetAttr{Mode: new(uint32(0o2775)), Mtime: new(int64(7))})
	Must(t, errors.Join(err, n.Rename(ctx, dir, "a", dir, "f", replication.RenameFlags{}), n.Rename(ctx, dir, "b", Mkdirs(t, n, "wide", "g"), "h", replication.RenameFlags{})))
	for _, id := range both {
		_, err := n.Parts.Coord.Apply(ctx, id, &namespace.Command{Paths: &namespace.PathOp{EndPeriod: new(uint64(0))}})
		Must(t, err)
	}
	expired := []namespace.Dependent{{Dir: dir, Partition: 1}, {Dir: dir, Partition: 2}}
	_, err = n.Parts.Coord.Apply(ctx, dir.Partition(), &namespace.Command{Paths: &namespace.PathOp{Forget: expired}})
	Must(t, err)
	MustPut(t, n, "wide/g/h/i", nil)
	MustPut(t, n, "gone/last", nil)
	Must(t, n.Parts.Splitter.Split(ctx, Mkdirs(t, n, "gone"), both))
	Must(t, n.Delete(ctx, "box", "gone/last", replication.Conditions{}))
}

// ApplySplit proposes one step of a split.
func ApplySplit(t *testing.T, n *Node, op namespace.SplitOp) error {
	_, err := n.Parts.Coord.Apply(t.Context(), op.Dir.Partition(), &namespace.Command{Split: &op})
	return err
}

// CopyAhead gives the fragments all names of their source, as if that had lost the entries of the step.
func CopyAhead(t *testing.T, n *Node, source *object.Inode) {
	locked, split := *source, *source.Split
	locked.Split, split.Moving = &split, &object.NameBound{All: true}
	var shares []namespace.MovingNames
	Must(t, n.Parts.Coord.InView(t.Context(), source.ID.Partition(), func(v *namespace.View) (err error) {
		shares, err = v.MovingNames(&locked)
		return err
	}))
	for i, fragment := range split.Fragments {
		Must(t, ApplySplit(t, n, namespace.SplitOp{Dir: fragment, Step: split.Steps + 1, Receive: &shares[i]}))
	}
}

// LoseSplit leaves a directory in "box" that has lost the steps of its split. Its first fragment was split
// so many times since, and has had new files before each. It returns the names of all files.
func LoseSplit(t *testing.T, n *Node, name string, partitions []object.PartitionID, levels int) (dir object.InodeID, names []string) {
	ctx := t.Context()
	dir = Mkdirs(t, n, name)
	Mkdirs(t, n, name, "sub")
	for i := range 12 {
		names = append(names, fmt.Sprint("old", i))
		MustPut(t, n, name+"/"+names[i], []byte(names[i]))
	}
	Must(t, n.Parts.Splitter.Begin(ctx, dir, partitions))
	source := AttrOf(t, n, dir)
	CopyAhead(t, n, source)
	for level, fragment := 0, source.Split.Fragments[0]; level <= levels; level++ {
		for i := range 6 {
			names = append(names, fmt.Sprint("new", 10*level+i))
			file := names[len(names)-1]
			_, err := n.CreateWith(ctx, namespace.FragmentFor(source.Split, file), file, replication.NewNode{}, strings.NewReader(file), replication.WriteOptions{Size: int64(len(file))})
			Must(t, err)
		}
		if level < levels {
			Must(t, n.Parts.Splitter.Split(ctx, fragment, partitions[:2]))
			fragment = AttrOf(t, n, fragment).Split.Fragments[0]
		}
	}
	return dir, names
}

// SplitWithFiles returns a split directory with the file "before" from before the split, and "after".
func SplitWithFiles(t *testing.T, n *Node, name string, partitions []object.PartitionID) *object.Inode {
	dir := Mkdirs(t, n, name)
	MustPut(t, n, name+"/before", []byte("1"))
	Must(t, n.Parts.Splitter.Split(t.Context(), dir, partitions))
	MustPut(t, n, name+"/after", []byte("2"))
	return AttrOf(t, n, dir)
}

// ChangeEveryWay changes a directory of SplitWithFiles, which is ".", with each kind of step on names.
func (l *Log) ChangeEveryWay() {
	l.Send(l.Unlink("before"), l.Unlink("after"), l.Create("link", replication.NewNode{Type: object.TypeSymlink, Target: "new"}),
		l.File("unfilled", ""), l.File("temporary", "new"), l.Mkdir("empty"), l.Mkdir("sub"), l.File("sub/file", "below"),
		l.Rename("temporary", "new"), l.Rename("link", "moved"), l.Write("unfilled", 0, "filled"), l.Rmdir("empty"))
}

// UseSplitLogs sends steps of every kind in a split directory.
func UseSplitLogs(t *testing.T, n *Node) {
	dir := SplitWithFiles(t, n, "queued", []object.PartitionID{1, 2})
	l := NewLogIn(t, n, dir.ID, "before", "after")
	l.Parts[dir.ID] = dir.Split.Fragments[0]
	l.ChangeEveryWay()
	applied, unreserved := l.File("applied", ""), l.File("unreserved", "")
	unreserved.Inode = l.IDs["new"]
	_, err := l.Try(false, applied, unreserved)
	Must(t, err)
}
