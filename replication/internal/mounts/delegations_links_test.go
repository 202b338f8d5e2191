package mounts_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// linkedFile has the name "f" in a, b and c; see threeDirs. It lives in the partition of a and b. "g" is
// another file in b and in c.
type linkedFile struct {
	n             *Node
	a, b, c, file object.InodeID
}

func newLinkedFile(t *testing.T, n *Node) linkedFile {
	at := linkedFile{n: n}
	at.a, at.b, at.c = threeDirs(t, n)
	at.file = NewFile(t, n, at.a, "f", "x").ID
	link(t, n, at.file, at.b, "f")
	link(t, n, at.file, at.c, "f")
	NewFile(t, n, at.b, "g", "x")
	NewFile(t, n, at.c, "g", "x")
	AwaitNoTransactions(t, n)
	return at
}

func (at linkedFile) rename(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string) error {
	return at.n.Rename(ctx, dir, name, newDir, newName, replication.RenameFlags{})
}

// changesByName change the file without touching the directory a.
var changesByName = map[string]func(ctx context.Context, at linkedFile) error{
	"unlink":                func(ctx context.Context, at linkedFile) error { return at.n.Unlink(ctx, at.b, "f") },
	"unlink elsewhere":      func(ctx context.Context, at linkedFile) error { return at.n.Unlink(ctx, at.c, "f") },
	"rename":                func(ctx context.Context, at linkedFile) error { return at.rename(ctx, at.b, "f", at.b, "new") },
	"rename elsewhere":      func(ctx context.Context, at linkedFile) error { return at.rename(ctx, at.c, "f", at.c, "new") },
	"rename away":           func(ctx context.Context, at linkedFile) error { return at.rename(ctx, at.b, "f", at.c, "new") },
	"rename over":           func(ctx context.Context, at linkedFile) error { return at.rename(ctx, at.b, "g", at.b, "f") },
	"rename over, from far": func(ctx context.Context, at linkedFile) error { return at.rename(ctx, at.c, "g", at.b, "f") },
	"link": func(ctx context.Context, at linkedFile) error {
		_, err := at.n.Link(ctx, at.file, at.c, "new")
		return err
	},
}

func TestChangeThroughAnotherNameRecallsALinkedFile(t *testing.T) {
	changes := map[string]func(ctx context.Context, at linkedFile) error{
		"put": func(ctx context.Context, at linkedFile) error {
			_, err := at.n.Put(ctx, "box", "b/f", strings.NewReader("new"), replication.PutOptions{Size: 3})
			return err
		},
		"delete": func(ctx context.Context, at linkedFile) error {
			return at.n.Delete(ctx, "box", "b/f", replication.Conditions{})
		},
	}
	maps.Copy(changes, changesByName)
	for name, change := range changes {
		for suffix, versioned := range map[string]bool{"": false, " with versions": true} {
			t.Run(name+suffix, func(t *testing.T) {
				sim.Run(t, func(t *testing.T) {
					n, ctx := NodeOf(t, 2)
					if versioned {
						Must(t, n.SetVersioning(ctx, "box", true))
					}
					at, h := newLinkedFile(t, n), newClaimant(t, n)
					h.cache(at.a)
					var err error
					if recalls := h.during(nil, func() { err = change(ctx, at) }); err != nil || !slices.Equal(recalls, ids{at.a}) {
						t.Errorf("recalled %v, want %s: %v", recalls, at.a, err)
					}
					CheckWholeAtRest(t, n)
				})
			})
		}
	}
}

func TestOwnChangeOfNamesRecallsNothing(t *testing.T) {
	for name, change := range changesByName {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, _ := NodeOf(t, 2)
				at, h := newLinkedFile(t, n), newClaimant(t, n)
				for _, dir := range (ids{at.a, at.b, at.c}) {
					h.cache(dir)
				}
				ctx, err := h.Own(), error(nil)
				recalls := h.during(nil, func() { err = change(ctx, at) })
				AwaitNoTransactions(t, n)
				if recalls = append(recalls, h.poll(func() {})...); err != nil || len(recalls) > 0 {
					t.Errorf("recalled %v: %v", recalls, err)
				}
			})
		})
	}
}

func TestReleasedMountGetsNoLinksAndItsOwnRecalls(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NodeOf(t, 2)
		at, h := newLinkedFile(t, n), NewHolder(t, n)
		page := h.Acquire(at.c)
		if page.Entries[0].Covered || len(page.Branches) > 0 || h.Acquire(at.b).Entries[0].Covered {
			t.Errorf("a linked file is covered: %+v", page)
		}
		Must(t, at.rename(h.Own(), at.b, "g", at.c, "new"))
		if recalls := h.Recalls(page); !slices.Equal(recalls, ids{at.b}) {
			t.Errorf("its rename between partitions recalled %v, want the source %s", recalls, at.b)
		}
	})
}

func TestEveryCoverOfAFileLastsUntilItIsReturned(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		at, h := newLinkedFile(t, n), newClaimant(t, n)
		all := ids{at.a, at.b, at.c}
		for _, returned := range []ids{nil, {at.a}, {at.b}, {at.c}, all} {
			for _, dir := range all {
				h.cache(dir)
			}
			for node, epoch := range h.epochs {
				h.Seq++
				_, err := n.RenewDelegations(ctx, node, replication.DelegationRenewal{Holder: h.ID, Epoch: epoch, Seq: h.Seq, Returned: returned})
				Must(t, err)
			}
			var err error
			recalls := h.during(nil, func() { err = n.SetXattr(ctx, at.file, "user.a", nil, false, false) })
			want := slices.DeleteFunc(slices.Clone(all), func(dir object.InodeID) bool { return slices.Contains(returned, dir) })
			if err != nil || !slices.Equal(recalls, want) {
				t.Errorf("after the return of %v, a change recalled %v: %v", returned, recalls, err)
			}
		}
		if left := n.DelegationStats().Inodes; left != 0 {
			t.Errorf("the table still counts %d inodes", left)
		}
	})
}

func TestFileInSeveralBucketsIsNotCovered(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		at, h := newLinkedFile(t, n), newClaimant(t, n)
		h.cache(at.a) // which waits for the labels
		other, err := n.CreateBucket(ctx, "other", "me")
		Must(t, err)
		h.during(nil, func() { _, err = n.Link(ctx, at.file, other.Root, "f") })
		Must(t, err)
		for _, dir := range (ids{at.b, at.c}) {
			h.Acquire(dir)
			if page, err := h.page(dir); err != nil || page.Entries[0].Covered || !page.Entries[1].Covered {
				t.Errorf("the page is %+v, %v", page, err)
			}
		}
	})
}

func TestRemovingALinkedFileTakesOneEntry(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		at, log := newLinkedFile(t, n), n.Parts.Meta.Partition(1)
		before := log.Applied()
		Must(t, errors.Join(at.rename(ctx, at.a, "f", at.a, "new"), n.Unlink(ctx, at.b, "f")))
		if entries := log.Applied() - before; entries != 2 {
			t.Errorf("a rename and an unlink took %d entries", entries)
		}
	})
}

func TestUnlinkRecallsTheAnchorOfAMovedFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 2)
		a, b, _ := threeDirs(t, n)
		h := newClaimant(t, n)
		NewFile(t, n, a, "f", "x")
		h.hold(a)
		Must(t, n.Rename(h.Own(), a, "f", b, "f", replication.RenameFlags{}))
		var err error
		if recalls := h.during(nil, func() { err = n.Unlink(ctx, b, "f") }); err != nil || !slices.Equal(recalls, ids{a}) {
			t.Errorf("recalled %v, want %s: %v", recalls, a, err)
		}
	})
}
