package mounts_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const newContent = "the new content"

// write commits what the holder has queued.
func (h *claimant) write(file object.InodeID) {
	_, _, err := h.Node.Write(h.Own(), file, 0, strings.NewReader(newContent), replication.WriteOptions{Size: int64(len(newContent))})
	Must(h.t, err)
}

// readTarget is the file "f" in a directory of the bucket's root.
type readTarget struct {
	n         *Node
	path      string // of the directory, with its slash
	dir, file object.InodeID
}

func sizeOf(n *object.Inode, err error) (int64, error) {
	if err != nil {
		return 0, err
	}
	return n.Size, nil
}

func sizeRead(r *replication.Reader, err error) (int64, error) {
	if err != nil {
		return 0, err
	}
	defer r.Close()
	return r.Inode().Size, nil
}

func sizeListed(entries []object.DirEntry, _ string, err error) (int64, error) {
	if err != nil || len(entries) != 1 {
		return 0, fmt.Errorf("%d entries, %w", len(entries), err)
	}
	return entries[0].Attr.Size, nil
}

// sizeReads has each way to read a file. They return its size.
var sizeReads = map[string]func(ctx context.Context, at readTarget) (int64, error){
	"GetAttr": func(ctx context.Context, at readTarget) (int64, error) { return sizeOf(at.n.GetAttr(ctx, at.file)) },
	"Lookup":  func(ctx context.Context, at readTarget) (int64, error) { return sizeOf(at.n.Lookup(ctx, at.dir, "f")) },
	"Resolve": func(ctx context.Context, at readTarget) (int64, error) {
		return sizeOf(at.n.Resolve(ctx, "box", at.path+"f"))
	},
	"OpenInode": func(ctx context.Context, at readTarget) (int64, error) {
		return sizeRead(at.n.OpenInodeAt(ctx, at.file, 0, 1))
	},
	"Seek": func(ctx context.Context, at readTarget) (int64, error) { return at.n.Seek(ctx, at.file, 0, 1, true) },
	"OpenObject": func(ctx context.Context, at readTarget) (int64, error) {
		return sizeRead(at.n.OpenObject(ctx, "box", at.path+"f"))
	},
	"OpenVersion": func(ctx context.Context, at readTarget) (int64, error) {
		return sizeRead(at.n.OpenVersion(ctx, "box", at.path+"f", replication.NullVersion))
	},
	"Stat": func(ctx context.Context, at readTarget) (int64, error) {
		o, err := at.n.Stat(ctx, "box", at.path+"f")
		return sizeOf(o.Inode, err)
	},
	"ReadDir": func(ctx context.Context, at readTarget) (int64, error) {
		return sizeListed(at.n.ReadDir(ctx, at.dir, "", 9, true))
	},
	"AllEntries": func(ctx context.Context, at readTarget) (int64, error) {
		return sizeListed(at.n.AllEntries(ctx, at.dir, "", 9))
	},
	"MountEntries": func(ctx context.Context, at readTarget) (int64, error) {
		return sizeListed(at.n.MountEntries(ctx, at.dir, "", 9, true))
	},
	"List": func(ctx context.Context, at readTarget) (int64, error) {
		page, err := at.n.List(ctx, "box", replication.ListOptions{Prefix: at.path + "f"})
		if err != nil || len(page.Objects) != 1 {
			return 0, fmt.Errorf("%+v, %w", page, err)
		}
		return page.Objects[0].Inode.Size, nil
	},
	"Versions": func(ctx context.Context, at readTarget) (int64, error) {
		page, err := at.n.Versions(ctx, "box", replication.VersionOptions{Prefix: at.path + "f"})
		if err != nil || len(page.Versions) != 1 {
			return 0, fmt.Errorf("%+v, %w", page, err)
		}
		return page.Versions[0].Inode.Size, nil
	},
	"Copy": func(ctx context.Context, at readTarget) (int64, error) {
		o, err := at.n.Copy(ctx, "box", at.path+"f", "copies", "copy", replication.CopyOptions{})
		return sizeOf(o.Inode, err)
	},
	"CopyRange": func(ctx context.Context, at readTarget) (int64, error) {
		to, err := at.n.Put(ctx, "copies", "range", strings.NewReader(""), replication.PutOptions{})
		if err != nil {
			return 0, err
		}
		_, copied, err := at.n.CopyRange(ctx, at.file, 0, to.Inode.ID, 0, 100)
		return copied, err
	},
	"Delegate": func(ctx context.Context, at readTarget) (int64, error) {
		holder := at.n.Parts.Coord.Holder(ctx)
		if holder.IsZero() {
			holder = types.RandomID()
		}
		page, err := at.n.Delegate(ctx, replication.DelegationRequest{Holder: holder, Dir: at.dir, Limit: 9, TakesParts: true, TakesLinks: true})
		if err != nil || len(page.Entries) != 1 {
			return 0, fmt.Errorf("%+v, %w", page, err)
		}
		return page.Entries[0].Attr.Size, nil
	},
}

// placements make the file, given the directory that is read and two others, of which the second is in
// another partition. They return the directory through which the holder has the file.
var placements = map[string]func(t *testing.T, n *Node, dir, near, far object.InodeID) (file, held object.InodeID){
	"beside its name": func(t *testing.T, n *Node, dir, _, _ object.InodeID) (_, _ object.InodeID) {
		return NewFile(t, n, dir, "f", "old").ID, dir
	},
	"with another anchor": func(t *testing.T, n *Node, dir, near, _ object.InodeID) (_, _ object.InodeID) {
		file := NewFile(t, n, dir, "f", "old").ID
		link(t, n, file, near, "f")
		return file, near
	},
	"with an anchor elsewhere": func(t *testing.T, n *Node, dir, _, far object.InodeID) (_, _ object.InodeID) {
		file := NewFile(t, n, far, "f", "old").ID
		link(t, n, file, dir, "f")
		return file, far
	},
	"with its own claim": func(t *testing.T, n *Node, dir, _, far object.InodeID) (_, _ object.InodeID) {
		file := NewFile(t, n, dir, "f", "old").ID
		link(t, n, file, far, "f")
		return file, far
	},
	"in a fragment": func(t *testing.T, n *Node, dir, _, far object.InodeID) (_, _ object.InodeID) {
		Must(t, n.Parts.Splitter.Split(t.Context(), dir, []object.PartitionID{1, 2}))
		file := NewFile(t, n, dir, "f", "old").ID
		link(t, n, file, far, "f")
		return file, far
	},
}

func TestEveryReadRecallsAWholeClaim(t *testing.T) {
	for name, place := range placements {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, _ := NodeOf(t, 2)
				checkReads(t, []*Node{n}, place)
			})
		})
	}
}

// With one replica of each partition, the readers use speculation, cached directories and remote views.
func TestEveryReadRecallsAWholeClaimAtOtherNodes(t *testing.T) {
	for _, name := range []string{"with another anchor", "with an anchor elsewhere"} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				nodes := NodesOf(t, 2, 1, 2)
				_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
				Must(t, err)
				checkReads(t, nodes, placements[name])
			})
		})
	}
}

func checkReads(t *testing.T, nodes []*Node, place func(t *testing.T, n *Node, dir, near, far object.InodeID) (file, held object.InodeID)) {
	ctx, root := t.Context(), BoxRoot(t, nodes[0])
	_, err := nodes[0].CreateBucket(ctx, "copies", "me")
	Must(t, err)
	for i, n := range nodes {
		for _, name := range slices.Sorted(maps.Keys(sizeReads)) {
			prefix, read, h := fmt.Sprint(i, name), sizeReads[name], newClaimant(t, nodes[0])
			at := readTarget{n: n, path: prefix + "/", dir: DirIn(t, n, root, prefix, 1)}
			var held object.InodeID
			at.file, held = place(t, n, at.dir, DirIn(t, n, root, "near "+prefix, 1), DirIn(t, n, root, "far "+prefix, 2))
			AwaitNoTransactions(t, n)
			// The second claim leaves the file's record as it is, and the read in between fills the caches.
			Must(t, n.Unclaim(h.Own(), h.hold(held).Claims))
			_, err := read(ctx, at)
			Must(t, err)
			h.hold(held)

			var size int64
			if recalls := h.during(nil, func() { size, err = read(replication.WithHolder(ctx, h.ID), at) }); err != nil || size != 3 || len(recalls) > 0 {
				t.Errorf("%s by the holder: %d bytes, %v; recalled %v", name, size, err, recalls)
			}
			h.during(func() { h.write(at.file) }, func() { size, err = read(ctx, at) })
			if err != nil || size != int64(len(newContent)) {
				t.Errorf("%s at node %d: %d bytes, %v", name, i, size, err)
			}
		}
	}
}

func TestReadByNameStartsAgainAfterARecall(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		root := BoxRoot(t, n)
		for _, name := range []string{"Lookup", "Stat", "OpenObject", "ReadDir"} {
			h, at := newClaimant(t, n), readTarget{n: n, path: name + "/", dir: DirIn(t, n, root, name, 1)}
			_, held := placements["with its own claim"](t, n, at.dir, 0, DirIn(t, n, root, "far "+name, 2))
			NewFile(t, n, held, "new", newContent)
			h.hold(held)
			var size int64
			var err error
			h.during(func() { Must(t, n.Rename(h.Own(), held, "new", at.dir, "f", replication.RenameFlags{})) },
				func() { size, err = sizeReads[name](ctx, at) })
			if err != nil || size != int64(len(newContent)) {
				t.Errorf("%s: %d bytes, %v", name, size, err)
			}
		}
	})
}

func TestPathRecallsOnlyClaimedSubdirectories(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		h, parent := newClaimant(t, n), Mkdirs(t, n, "p")
		free, doomed, listed := Mkdirs(t, n, "p", "free"), Mkdirs(t, n, "p", "doomed"), Mkdirs(t, n, "q", "listed")
		NewFile(t, n, free, "f", "x")
		h.hold(parent)
		h.hold(doomed)
		var err error
		if recalls := h.during(nil, func() {
			_, statErr := n.Stat(ctx, "box", "p/free/f")
			_, lookupErr := n.Lookup(ctx, parent, "free")
			err = errors.Join(statErr, lookupErr)
		}); err != nil || len(recalls) > 0 {
			t.Errorf("a path through the directory recalled %v: %v", recalls, err)
		}

		log := NewLog(t, n, map[string]object.InodeID{"p": parent, "p/doomed": doomed})
		log.ID = h.ID
		h.during(func() { log.Send(log.Rmdir("p/doomed")) }, func() { _, err = n.Lookup(ctx, parent, "doomed") })
		assert.Kind(t, err, object.KindNotFound)

		q := Mkdirs(t, n, "q")
		h.hold(listed)
		var entries []object.DirEntry
		h.during(func() {
			_, err := n.SetAttr(h.Own(), listed, replication.SetAttr{Mode: new(uint32(0o700))})
			Must(t, err)
		}, func() { entries, _, err = n.ReadDir(ctx, q, "", 9, true) })
		if Must(t, err); entries[0].Attr.Mode != 0o700 {
			t.Errorf("the listing shows the mode %o", entries[0].Attr.Mode)
		}
	})
}

func TestNodesOwnReadsLeaveAWholeClaim(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		h, root, dir := newClaimant(t, n), BoxRoot(t, n), Mkdirs(t, n, "d")
		file := NewFile(t, n, dir, "f", "x").ID
		h.hold(root)
		h.hold(dir)
		for name, read := range map[string]func() error{
			"Bucket":    func() error { _, err := n.Bucket(ctx, "box"); return err },
			"Buckets":   func() error { _, err := n.Buckets(ctx); return err },
			"Labels":    func() error { _, err := n.Labels(ctx, dir, file); return err },
			"DirHomes":  func() error { _, err := n.DirHomes(ctx, dir); return err },
			"FileHomes": func() error { _, err := n.FileHomes(ctx, file, object.Spot{Dir: dir, Name: "f"}); return err },
			"List": func() error {
				_, err := n.List(replication.WithoutRecall(ctx), "box", replication.ListOptions{})
				return err
			},
		} {
			var err error
			if recalls := h.during(nil, func() { err = read() }); err != nil || len(recalls) > 0 {
				t.Fatalf("%s recalled %v: %v", name, recalls, err)
			}
		}
	})
}

// Each request for metrics counts the versions.
func TestCountOfVersionsLeavesAWholeClaim(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		h, root := newClaimant(t, n), BoxRoot(t, n)
		h.hold(root)
		var counts map[object.InodeID]int64
		recalls := h.during(nil, func() { counts = n.VersionCounts(t.Context(), []object.InodeID{root}) })
		if len(counts) != 1 || len(recalls) > 0 {
			t.Errorf("the counts %v recalled %v", counts, recalls)
		}
	})
}

func TestConditionalPutSeesTheQueuedWrite(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		h, dir, other := newClaimant(t, n), Mkdirs(t, n, "d"), Mkdirs(t, n, "other")
		file := NewFile(t, n, dir, "f", "old")
		link(t, n, file.ID, other, "f")
		h.hold(other)
		var err error
		h.during(func() { h.write(file.ID) }, func() {
			cond := replication.Conditions{IfNoneMatch: []string{file.ETag()}}
			_, err = n.Put(t.Context(), "box", "d/f", strings.NewReader("put"), replication.PutOptions{Size: 3, Cond: cond})
		})
		Must(t, err)
	})
}
