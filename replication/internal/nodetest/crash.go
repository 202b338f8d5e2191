package nodetest

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CrashTree is what an operation that is broken off works on: directories a and b, of
// different partitions, below root.
type CrashTree struct {
	root string // "" or a path
	A, B object.InodeID
	top  object.InodeID // the bucket's root, whose subdirectories are made by transactions
}

// inTop returns a name in the bucket's root that no other tree uses.
func (tr CrashTree) inTop(name string) string {
	return name + "-" + strings.ReplaceAll(tr.root, "/", "-")
}

// Key returns the key of a path in the tree.
func (tr CrashTree) Key(key string) string { return path.Join(tr.root, key) }

// NewCrashTree makes the tree.
func NewCrashTree(t testing.TB, n *Node, root string) CrashTree {
	t.Helper()
	tr := CrashTree{root: root, top: Mkdirs(t, n)}
	top := strings.Split(root, "/")
	if root == "" {
		top = nil
	}
	dir := func(names ...string) object.InodeID {
		return Mkdirs(t, n, append(top[:len(top):len(top)], names...)...)
	}
	tr.A = dir("a")
	for i := 0; tr.B == 0 || tr.B.Partition() == tr.A.Partition(); i++ {
		tr.dirApart(t, n, dir(), fmt.Sprintf("b%d", i))
		tr.B = dir(fmt.Sprintf("b%d", i))
	}
	NewFile(t, n, tr.A, "f", "f")
	NewFile(t, n, tr.B, "g", "g")
	NewFile(t, n, tr.A, "h", "h")
	NewFile(t, n, tr.B, "moved", "old")
	tr.dirApart(t, n, tr.A, "sub")
	tr.dirApart(t, n, tr.A, "full")
	MustPut(t, n, tr.Key("a/full/x"), []byte("x"))
	MustPut(t, n, tr.Key("i/j/k/l"), []byte("x"))
	tr.dirApart(t, n, tr.B, "empty")
	for _, mv := range []struct {
		from object.InodeID
		name string
		to   object.InodeID
	}{{tr.A, "h", tr.B}, {tr.B, "moved", tr.A}} {
		MustChange(t, n, func(ctx context.Context) error {
			return n.Rename(ctx, mv.from, mv.name, mv.to, mv.name, replication.RenameFlags{})
		})
	}
	return tr
}

// dirApart makes a directory in another partition than its parent's.
func (tr CrashTree) dirApart(t testing.TB, n *Node, parent object.InodeID, name string) {
	t.Helper()
	candidate := tr.inTop(name)
	for newDir(t, n, tr.top, candidate).ID.Partition() == parent.Partition() {
		MustChange(t, n, func(ctx context.Context) error { return n.Rmdir(ctx, tr.top, candidate) })
	}
	MustChange(t, n, func(ctx context.Context) error {
		return n.Rename(ctx, tr.top, candidate, parent, name, replication.RenameFlags{})
	})
}

// Names is what a lookup finds: "-" nothing, "d" a directory, "w" a whiteout, else a file's
// content and its number of names.
func (tr CrashTree) Names(ctx context.Context, n *Node, dir object.InodeID, name string) (string, error) {
	ino, err := n.Lookup(ctx, dir, name)
	switch {
	case object.IsKind(err, object.KindNotFound):
		return "-", nil
	case err != nil:
		return "", err
	case ino.Type == object.TypeDirectory:
		return "d", nil
	case IsWhiteout(ino):
		return "w", nil
	}
	r, err := n.OpenInode(ctx, ino.ID)
	if err != nil {
		return "", err
	}
	defer r.Close()
	var b strings.Builder
	err = r.WriteRange(ctx, &b, 0, r.Inode().Size)
	return fmt.Sprintf("%s%d", b.String(), ino.Nlink), err
}

// At is what a path below root leads to: "-" nothing, "+" something.
func (tr CrashTree) At(ctx context.Context, n *Node, key string) (string, error) {
	_, err := n.Resolve(ctx, "box", tr.Key(key))
	if object.IsKind(err, object.KindNotFound) {
		return "-", nil
	}
	return "+", err
}

// CrashOp is an operation on two partitions.
type CrashOp struct {
	Name string
	Do   func(ctx context.Context, n *Node, tr CrashTree) error
	// Look is what a reader sees of it: before when it did not happen, after when it did.
	Look          func(ctx context.Context, n *Node, tr CrashTree) (string, error)
	Before, After string
}

// Both puts two looks together.
func Both(x, y string, err1, err2 error) (string, error) { return x + " " + y, errors.Join(err1, err2) }

// CrashOps are those of which each step is tried.
func CrashOps() []CrashOp {
	type look = func(ctx context.Context, n *Node, tr CrashTree) (string, error)
	inBoth := func(a, b string) look { // a name in a, and one in b
		return func(ctx context.Context, n *Node, tr CrashTree) (string, error) {
			x, err1 := tr.Names(ctx, n, tr.A, a)
			y, err2 := tr.Names(ctx, n, tr.B, b)
			return Both(x, y, err1, err2)
		}
	}
	return []CrashOp{
		{"mkdir", func(ctx context.Context, n *Node, tr CrashTree) error {
			_, _, err := n.Create(ctx, tr.top, tr.inTop("new"), replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}, true)
			return err
		}, func(ctx context.Context, n *Node, tr CrashTree) (string, error) {
			return tr.Names(ctx, n, tr.top, tr.inTop("new"))
		}, "-", "d"},
		{"rmdir", func(ctx context.Context, n *Node, tr CrashTree) error { return n.Rmdir(ctx, tr.A, "sub") },
			inBoth("sub", "g"), "d g1", "- g1"},
		{"link", func(ctx context.Context, n *Node, tr CrashTree) error {
			f, err := n.Lookup(ctx, tr.A, "f")
			if err != nil {
				return err
			}
			_, err = n.Link(ctx, f.ID, tr.B, "linked")
			return err
		}, inBoth("f", "linked"), "f1 -", "f2 f2"},
		{"rename", func(ctx context.Context, n *Node, tr CrashTree) error {
			return n.Rename(ctx, tr.A, "f", tr.B, "g", replication.RenameFlags{})
		}, inBoth("f", "g"), "f1 g1", "- f1"},
		{"rename dir over dir", func(ctx context.Context, n *Node, tr CrashTree) error {
			return n.Rename(ctx, tr.A, "full", tr.B, "empty", replication.RenameFlags{})
		}, func(ctx context.Context, n *Node, tr CrashTree) (string, error) {
			x, err1 := tr.At(ctx, n, "a/full/x")
			into, err2 := n.Lookup(ctx, tr.B, "empty")
			if err := errors.Join(err1, err2); err != nil {
				return "", err
			}
			y, err := tr.Names(ctx, n, into.ID, "x")
			return x + " " + y, err
		}, "+ -", "- x1"},
		{"exchange", func(ctx context.Context, n *Node, tr CrashTree) error {
			return n.Rename(ctx, tr.A, "f", tr.B, "g", replication.RenameFlags{Exchange: true})
		}, inBoth("f", "g"), "f1 g1", "g1 f1"},
		{"exchange dir with file", func(ctx context.Context, n *Node, tr CrashTree) error {
			return n.Rename(ctx, tr.A, "full", tr.B, "g", replication.RenameFlags{Exchange: true})
		}, inBoth("full", "g"), "d g1", "g1 d"},
		{"whiteout", func(ctx context.Context, n *Node, tr CrashTree) error {
			return n.Rename(ctx, tr.A, "f", tr.B, "g", replication.RenameFlags{Whiteout: true})
		}, inBoth("f", "g"), "f1 g1", "w f1"},
		{"whiteout in one directory", func(ctx context.Context, n *Node, tr CrashTree) error {
			return n.Rename(ctx, tr.A, "moved", tr.A, "new", replication.RenameFlags{Whiteout: true, NoReplace: true})
		}, func(ctx context.Context, n *Node, tr CrashTree) (string, error) {
			x, err1 := tr.Names(ctx, n, tr.A, "new")
			y, err2 := tr.Names(ctx, n, tr.A, "moved")
			return Both(x, y, err1, err2)
		}, "- old1", "old1 w"},
		{"whiteout for dir", func(ctx context.Context, n *Node, tr CrashTree) error {
			return n.Rename(ctx, tr.A, "full", tr.B, "new", replication.RenameFlags{Whiteout: true, NoReplace: true})
		}, inBoth("full", "new"), "d -", "w d"},
		{"unlink elsewhere", func(ctx context.Context, n *Node, tr CrashTree) error { return n.Unlink(ctx, tr.B, "h") },
			inBoth("f", "h"), "f1 h1", "f1 -"},
		{"delete implicit", func(ctx context.Context, n *Node, tr CrashTree) error {
			return n.Delete(ctx, "box", tr.Key("i/j/k/l"), replication.Conditions{})
		}, func(ctx context.Context, n *Node, tr CrashTree) (string, error) { return tr.At(ctx, n, "i/j/k/l") }, "+", "-"},
		{"conditional put", func(ctx context.Context, n *Node, tr CrashTree) error {
			o, err := n.Stat(ctx, "box", tr.Key("a/moved"))
			if err != nil {
				return err
			}
			_, err = n.Put(ctx, "box", tr.Key("a/moved"), strings.NewReader("new"), replication.PutOptions{Size: 3, Cond: replication.Conditions{IfMatch: []string{o.Inode.ETag()}}})
			return err
		}, inBoth("moved", "g"), "old1 g1", "new1 g1"},
		{"append by key", func(ctx context.Context, n *Node, tr CrashTree) error {
			o, err := n.Stat(ctx, "box", tr.Key("a/moved"))
			if err != nil {
				return err
			}
			_, _, err = n.Write(replication.UnderKey(ctx, "box", tr.Key("a/moved")), o.Inode.ID, 0, strings.NewReader("er"), replication.WriteOptions{Size: 2, Append: true})
			return err
		}, inBoth("moved", "g"), "old1 g1", "older1 g1"},
	}
}

// Outcome is whether the operation happened, and an error when that is half, or not as
// it answered.
func (op *CrashOp) Outcome(ctx context.Context, n *Node, tr CrashTree, answer error) (happened bool, err error) {
	got, err := op.Look(ctx, n, tr)
	switch {
	case err != nil:
		return false, err
	case got != op.Before && got != op.After:
		return false, fmt.Errorf("%s came about in part: %q, which was %q and should be %q", op.Name, got, op.Before, op.After)
	case answer == nil && got != op.After:
		return false, fmt.Errorf("%s succeeded and did not happen: %q", op.Name, got)
	case answer != nil && !types.IsIndeterminate(answer) && got != op.Before:
		return true, fmt.Errorf("%s happened (%q) and answered: %w", op.Name, got, answer)
	}
	return got == op.After, nil
}
