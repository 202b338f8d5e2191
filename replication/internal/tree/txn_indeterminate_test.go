package tree_test

import (
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestRecalledMkdir: the retry of a mkdir answers with the directory that the first attempt
// made, wherever that is by now.
func TestRecalledMkdir(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		box := Mkdirs(t, n)
		elsewhere := Mkdirs(t, n, "elsewhere")
		for name, then := range map[string]func() error{
			"stays":   func() error { return nil },
			"renamed": func() error { return n.Rename(ctx, box, "renamed", elsewhere, "other", replication.RenameFlags{}) },
			"removed": func() error { return n.Rmdir(ctx, box, "removed") },
			"replaced": func() error {
				if err := n.Rmdir(ctx, box, "replaced"); err != nil {
					return err
				}
				_, _, err := n.Create(ctx, box, "replaced", replication.NewNode{Type: object.TypeDirectory, Mode: 0o700}, true)
				return err
			},
		} {
			first, second := Attempts(ctx)
			node := replication.NewNode{Type: object.TypeDirectory, Mode: 0o751}
			was, made, err := n.Create(first, box, name, node, true)
			if err != nil || !made {
				t.Fatal(name, err)
			}
			if err := then(); err != nil {
				t.Fatal(name, err)
			}
			is, made, err := n.Create(second, box, name, node, true)
			if err != nil || !made || is.ID != was.ID || is.Mode&0o777 != 0o751 || !is.IsDir() {
				t.Errorf("%s: the retry got %+v, %v, %v; the first attempt made %v", name, is, made, err, was.ID)
			}
		}
		first, second := Attempts(ctx)
		was, err := n.MakeBucket(first, "bin", replication.BucketOptions{Owner: "me"})
		if err != nil {
			t.Fatal(err)
		}
		if err := n.DeleteBucket(ctx, "bin"); err != nil {
			t.Fatal(err)
		}
		if is, err := n.MakeBucket(second, "bin", replication.BucketOptions{Owner: "me"}); err != nil || is.Root != was.Root || is.Owner != "me" {
			t.Errorf("a bucket that is gone: %+v, %v; want %+v", is, err, was)
		}
	})
}

// TestUnknownPrepareIsACertainFailure: whether an entry that prepares came or not, the operation
// did not and does not happen, and its answer says so.
func TestUnknownPrepareIsACertainFailure(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		a, b := DirsApart(t, n)
		root, f := BoxRoot(t, n), NewFile(t, n, a, "f", "text")
		for _, comes := range []bool{false, true} {
			for name, change := range map[string]func() error{
				"mkdir": func() error {
					_, _, err := n.Create(ctx, root, "sub", replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}, true)
					return err
				},
				"rename": func() error { return n.Rename(ctx, a, "f", b, "g", replication.RenameFlags{}) },
				"link":   func() error { _, err := n.Link(ctx, f.ID, b, "h"); return err },
			} {
				var lost atomic.Bool
				lift := Intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
					if cmd.Prepare == nil {
						return send()
					}
					if first := !lost.Swap(true); first && comes { // the coordinator's repetitions are lost too
						if r, err := send(); err != nil || r.Err() != nil {
							t.Error(name, r, err)
						}
					}
					return nil, object.Errorf(object.KindTimeout, "no answer")
				})
				err := change()
				lift()
				if !lost.Load() || !object.IsKind(err, object.KindUnavailable) {
					t.Errorf("%s, the entry comes: %v: %v, want a KindUnavailable", name, comes, err)
				}
				if err := n.Parts.Coord.SweepTransactions(t.Context(), 0); err != nil {
					t.Error(err)
				}
				if got := FileContent(t, n, f.ID); got != "text" {
					t.Errorf("%s: %q", name, got)
				}
				for _, gone := range []struct {
					dir  object.InodeID
					name string
				}{{root, "sub"}, {b, "g"}, {b, "h"}} {
					if _, err := n.Lookup(ctx, gone.dir, gone.name); !object.IsKind(err, object.KindNotFound) {
						t.Errorf("%s: %s is there: %v", name, gone.name, err)
					}
				}
				if ino, err := n.Lookup(ctx, a, "f"); err != nil || ino.ID != f.ID || ino.Nlink != 1 {
					t.Errorf("%s: %+v, %v", name, ino, err)
				}
			}
		}
	})
}
