package replication

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// useTrees makes the queued calls of formats.QueuedTrees, and some that the log must refuse.
func useTrees(t *testing.T, n *Node, root object.InodeID) {
	h, directory, file := newHolder(t, n), NewNode{Type: object.TypeDirectory, Mode: 0o755}, NewNode{Type: object.TypeRegular, Mode: 0o644}
	dir := createIn(t, n, root, "tree", directory)
	first, _, err := h.create(DelegatedCreation{Dir: dir, Name: "first", Reserve: true}, "text")
	must(t, err)
	apply := func(calls ...DelegatedCall) {
		t.Helper()
		if applied, err := n.ApplyBatch(h.own(), DelegatedBatch{Calls: calls}); err != nil || applied.Calls != len(calls) {
			t.Fatalf("the batch: %+v, %v", applied, err)
		}
	}
	refuse := func(kind object.Kind, call DelegatedCall) {
		t.Helper()
		if _, err := n.ApplyBatch(h.own(), DelegatedBatch{Calls: []DelegatedCall{call}}); !object.IsKind(err, kind) {
			t.Errorf("%+v: got %v, want kind %s", call, err, kind)
		}
	}
	wantMarked := func(name string, isDir, want bool) {
		t.Helper()
		must(t, n.coord.InView(t.Context(), dir.Partition(), func(v *namespace.View) error {
			e, err := v.LookupOne(dir, name, isDir)
			if err == nil && e.Marked != want {
				t.Errorf("%q is marked: %t, want %t", name, e.Marked, want)
			}
			return err
		}))
	}
	sub, link, small, large, linked := first.ID+1, first.ID+2, first.ID+3, first.ID+4, first.ID+5
	apply(DelegatedCall{Op: DelegatedCreate, Dir: dir, Name: "sub", Inode: sub, Node: directory},
		DelegatedCall{Op: DelegatedCreate, Dir: sub, Name: "link", Inode: link, Node: NewNode{Type: object.TypeSymlink, Target: "../first"}},
		DelegatedCall{Op: DelegatedCreate, Dir: dir, Name: "small", Inode: small, Node: file, Unfilled: true},
		DelegatedCall{Op: DelegatedCreate, Dir: dir, Name: "large", Inode: large, Node: file, Unfilled: true},
		DelegatedCall{Op: DelegatedCreate, Dir: dir, Name: "linked", Inode: linked, Node: file, Unfilled: true},
		DelegatedCall{Op: DelegatedClaim, Dir: dir, Subdirs: []string{"sub"}})
	wantMarked("sub", true, true)
	wantMarked("small", false, true)
	if got, err := n.GetAttr(t.Context(), link); err != nil || got.Target != "../first" || got.Size != 8 {
		t.Errorf("the link is %+v, %v", got, err)
	}

	text := []byte("text")
	_, err = n.Link(h.own(), linked, dir, "other")
	must(t, err)
	refuse(object.KindConflict, DelegatedCall{Op: DelegatedFill, Dir: dir, Name: "linked", Inode: linked, Content: text})
	refuse(object.KindConflict, DelegatedCall{Op: DelegatedFill, Dir: dir, Name: "first", Inode: first.ID, Content: text})
	refuse(object.KindConflict, DelegatedCall{Op: DelegatedFill, Dir: dir, Name: "small", Inode: large, Content: text})
	refuse(object.KindConflict, DelegatedCall{Op: DelegatedFill, Dir: dir, Name: "small", Inode: small, Content: text, SeenChange: 1, SeenCtime: 1})
	refuse(object.KindNotEmpty, DelegatedCall{Op: DelegatedRmdir, Dir: dir, Name: "sub", Inode: sub})
	refuse(object.KindConflict, DelegatedCall{Op: DelegatedRmdir, Dir: dir, Name: "sub", Inode: dir})
	apply(DelegatedCall{Op: DelegatedFill, Dir: dir, Name: "small", Inode: small, Content: text, Attr: SetAttr{Mtime: new(int64(1000))}},
		DelegatedCall{Op: DelegatedFill, Dir: dir, Name: "large", Inode: large, Content: randomBytes(3, 40_000)},
		DelegatedCall{Op: DelegatedUnlink, Dir: sub, Name: "link", Inode: link},
		DelegatedCall{Op: DelegatedRmdir, Dir: dir, Name: "sub", Inode: sub, At: 2000})
	wantMarked("small", false, false)
	if got, err := n.GetAttr(t.Context(), small); err != nil || got.Size != 4 || got.Mtime != 1000 || got.Version == small.Born() ||
		got.ETagValue != "1cb251ec0d568de6a929b520c4aed8d1" {
		t.Errorf("the filled file is %+v, %v", got, err)
	}
	if got, err := n.GetAttr(t.Context(), dir); err != nil || got.Nlink != 2 || got.Mtime != 2000 {
		t.Errorf("the directory is %+v, %v", got, err)
	}
}

func TestBatchFillsFilesAndRemovesDirectories(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := newNode(t)
		useTrees(t, n, boxRoot(t, n))
		checkWholeAtRest(t, n)
	})
}

// The mount may have queued the rmdir, so a reader must not find the directory by its name alone.
func TestReaderOfAMarkedDirectoryEndsTheClaim(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		h, root := newHolder(t, n), boxRoot(t, n)
		createIn(t, n, root, "sub", NewNode{Type: object.TypeDirectory, Mode: 0o755})
		for by, read := range map[string]func(){
			"inode": func() { _, err := n.Lookup(ctx, root, "sub"); must(t, err) },
			"key":   func() { putWith(t, n, "sub/", "", PutOptions{}) },
		} {
			read() // the node caches the name
			_, err := n.ApplyBatch(h.own(), DelegatedBatch{Calls: []DelegatedCall{{Op: DelegatedClaim, Dir: root, Subdirs: []string{"sub"}}}})
			must(t, err)
			for range 2 { // the second time after a reader has seen the mark
				read()
				must(t, n.coord.InView(ctx, root.Partition(), func(v *namespace.View) error {
					claim, err := v.Claim(root)
					if claim.Index != 0 {
						t.Errorf("a reader by %s has left the claim", by)
					}
					return err
				}))
				_, err = n.ApplyBatch(h.own(), DelegatedBatch{Calls: []DelegatedCall{{Op: DelegatedClaim, Dir: root}}})
				must(t, err)
			}
		}
	})
}

func TestOlderClusterTakesNoCallsForTrees(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		cfg.versions = [2]uint64{transport.MinVersion, formats.QueuedTrees.Protocol() - 1}
		n := openNode(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		h, root := newHolder(t, n), boxRoot(t, n)
		for _, call := range []DelegatedCall{
			{Op: DelegatedClaim, Subdirs: []string{"sub"}},
			{Op: DelegatedRmdir, Name: "sub"},
			{Op: DelegatedFill, Name: "file", Content: []byte("text")},
			{Op: DelegatedCreate, Name: "file", Node: NewNode{Type: object.TypeRegular}, Unfilled: true},
			{Op: DelegatedCreate, Name: "link", Node: NewNode{Type: object.TypeSymlink, Target: "file"}},
		} {
			call.Dir, call.Inode = root, root+1
			if _, err := n.ApplyBatch(h.own(), DelegatedBatch{Calls: []DelegatedCall{call}}); !object.IsKind(err, object.KindVersion) {
				t.Errorf("%+v: got %v", call, err)
			}
		}
	})
}
