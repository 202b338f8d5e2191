package tree_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// putBorn stores an object that was born some nanoseconds after a time which the clock has not reached.
func putBorn(t *testing.T, n *Node, key, body string, after int64) *object.Inode {
	t.Helper()
	id := MustPut(t, n, key, []byte(body)).Inode.ID
	born := time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano() + after
	r, err := n.Parts.Coord.Apply(t.Context(), id.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: id, Born: born}})
	Must(t, err)
	return r.Inode
}

// The arriving file was born before, with, or after the key's versions. It is the latest one anyway.
func TestRenamedFileIsTheLatestVersionWhateverItsBirthTime(t *testing.T) {
	for name, flags := range map[string]replication.RenameFlags{"exchange": {Exchange: true}, "no replace": {NoReplace: true}} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := VersionedNode(t), t.Context()
				root := BoxRoot(t, n)
				var want []string
				for _, c := range []struct {
					key, from string
					born      int64
					mount     bool
				}{{"a", "x", -1, false}, {"b", "x", 0, false}, {"c", "dir/x", 0, false}, {"d", "x", 0, true}, {"e", "x", 9, true}} {
					from := c.from + c.key
					putBorn(t, n, c.key, "old", 0)
					putBorn(t, n, from, "arrived", c.born)
					if flags.Exchange {
						MustPut(t, n, c.key, []byte("left"))
					} else {
						Must(t, n.Unlink(ctx, root, c.key))
					}
					if c.mount {
						Must(t, n.Rename(ctx, root, from, root, c.key, flags))
					} else {
						Must(t, n.RenameObject(ctx, "box", from, "box", c.key, flags))
					}
					between := c.key + "!"
					if flags.Exchange {
						between = c.key + " left"
						for range 2 { // what has arrived there, and what has left
							_, err := n.DeleteVersion(ctx, "box", from, currentVersion(t, n, from))
							Must(t, err)
						}
					}
					want = append(want, c.key+" arrived", between, c.key+" old")
				}
				WantVersions(t, n, want...)
				Must(t, n.Unlink(ctx, root, "a"))
				WantVersions(t, n, append([]string{"a!"}, want...)...)
			})
		})
	}
}

func currentVersion(t *testing.T, n *Node, key string) string {
	t.Helper()
	o, err := n.Stat(t.Context(), "box", key)
	Must(t, err)
	return n.VersionOf(t.Context(), "box", o.Inode)
}

// Files from before versioning all have the null version.
func TestArrivingNullVersionHidesNoOther(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		for _, key := range []string{"a", "b", "c", "x", "y", "z"} {
			MustPut(t, n, key, []byte(key))
		}
		Must(t, n.SetVersioning(ctx, "box", true))
		root := BoxRoot(t, n)
		for _, key := range []string{"a", "b", "c"} {
			Must(t, n.Unlink(ctx, root, key))
		}
		Mkdirs(t, n, "a")
		Must(t, n.Rename(ctx, root, "a", root, "x", replication.RenameFlags{Exchange: true}))
		Must(t, n.RenameObject(ctx, "box", "y", "box", "b", replication.RenameFlags{NoReplace: true}))
		Must(t, n.LinkObject(ctx, "box", "z", "box", "c"))
		WantVersions(t, n, "a x", "a!", "a a", "b y", "b!", "b b", "c z", "c!", "c c", "y!", "y y", "z z")
	})
}

func TestLinkHidesNoVersion(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		root := BoxRoot(t, n)
		for _, key := range []string{"a", "b"} {
			putBorn(t, n, key, "old", 0)
			Must(t, n.Unlink(ctx, root, key))
		}
		putBorn(t, n, "x", "x", 0)
		_, err := n.Link(ctx, putBorn(t, n, "y", "y", 0).ID, root, "b")
		Must(t, errors.Join(err, n.LinkObject(ctx, "box", "x", "box", "a")))
		WantVersions(t, n, "a x", "a!", "a old", "b y", "b!", "b old", "x x", "y y")
	})
}

func TestRefusedRenameOrLinkKeepsTheVersionID(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		putBorn(t, n, "k", "old", 0)
		MustPut(t, n, "k", []byte("new"))
		id := n.VersionOf(ctx, "box", putBorn(t, n, "x", "x", 0))
		assert.Kind(t, n.RenameObject(ctx, "box", "x", "box", "k", replication.RenameFlags{NoReplace: true}), object.KindExists)
		assert.Kind(t, n.LinkObject(ctx, "box", "x", "box", "k"), object.KindExists)
		if now := currentVersion(t, n, "x"); now != id {
			t.Errorf("the version %s has become %s", id, now)
		}
	})
}

// The files of a renamed directory keep their birth times, so the version gets another ID.
func TestRenamedDirectoryHidesNoVersion(t *testing.T) {
	for name, null := range map[string]bool{"equal birth times": false, "null versions": true} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := NewNode(t)
				if null {
					MustPut(t, n, "d/k", []byte("old"))
					MustPut(t, n, "e/k", []byte("moved"))
				}
				if Must(t, n.SetVersioning(ctx, "box", true)); !null {
					putBorn(t, n, "d/k", "old", 0)
					putBorn(t, n, "e/k", "moved", 0)
				}
				MustPut(t, n, "d/k", []byte("left"))
				Must(t, n.RenameObject(ctx, "box", "d/", "box", "e/", replication.RenameFlags{Exchange: true}))
				WantVersions(t, n, "d/k moved", "d/k old", "e/k left")
				page, err := n.Versions(ctx, "box", replication.VersionOptions{})
				Must(t, err)
				old := page.Versions[1].ID
				if page, err = n.Versions(ctx, "box", replication.VersionOptions{After: "d/k", AfterID: old}); err != nil || len(page.Versions) != 1 {
					t.Errorf("the version is followed by %+v, %v", page.Versions, err)
				}
				_, err = n.DeleteVersion(ctx, "box", "d/k", old)
				Must(t, err)
				WantVersions(t, n, "d/k moved", "e/k left")
			})
		})
	}
}

func TestVersionOutlivesAFileWithItsID(t *testing.T) {
	for name, c := range map[string]struct {
		remove func(t *testing.T, n *Node, dir object.InodeID) error
		want   []string
	}{
		"delete version": {func(t *testing.T, n *Node, _ object.InodeID) error {
			_, err := n.DeleteVersion(t.Context(), "box", "d/k", currentVersion(t, n, "d/k"))
			return err
		}, []string{"d/k!", "d/k old"}},
		"put": {func(t *testing.T, n *Node, _ object.InodeID) error {
			MustPut(t, n, "d/k", []byte("new"))
			return nil
		}, []string{"d/k new", "d/k moved", "d/k!", "d/k old"}},
		"rename on a mount": {func(t *testing.T, n *Node, dir object.InodeID) error {
			NewFile(t, n, dir, "temporary", "new")
			return n.Rename(t.Context(), dir, "temporary", dir, "k", replication.RenameFlags{})
		}, []string{"d/k new", "d/k moved", "d/k!", "d/k old"}},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := VersionedNode(t), t.Context()
				dir := Mkdirs(t, n, "e")
				putBorn(t, n, "d/k", "old", 0)
				putBorn(t, n, "e/k", "moved", 0)
				Must(t, errors.Join(n.Delete(ctx, "box", "d/k", replication.Conditions{}), n.RenameObject(ctx, "box", "e/", "box", "d/", replication.RenameFlags{})))
				Must(t, c.remove(t, n, dir))
				WantVersions(t, n, c.want...)
			})
		})
	}
}

func TestVersionThatWasSavedUnderAnotherIDReturnsWithThat(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		putBorn(t, n, "d/k", "old", 0)
		putBorn(t, n, "e/k", "moved", 0)
		Must(t, errors.Join(n.Delete(ctx, "box", "d/k", replication.Conditions{}), n.RenameObject(ctx, "box", "e/", "box", "d/", replication.RenameFlags{})))
		MustPut(t, n, "d/k", []byte("new"))
		ids := func() (all []string) {
			page, err := n.Versions(ctx, "box", replication.VersionOptions{})
			Must(t, err)
			for _, v := range page.Versions {
				if v.Key == "d/k" {
					all = append(all, v.ID)
				}
			}
			return all
		}
		before := ids()
		_, err := n.DeleteVersion(ctx, "box", "d/k", before[0])
		Must(t, err)
		if after := ids(); !slices.Equal(after, before[1:]) {
			t.Errorf("the versions %q have become %q", before, after)
		}
		WantVersions(t, n, "d/k moved", "d/k!", "d/k old")
	})
}

func TestChangeOfAnArrivedNullVersionHidesNoOther(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MustPut(t, n, "d/k", []byte("old"))
		moved := MustPut(t, n, "e/k", []byte("moved")).Inode.ID
		Must(t, n.SetVersioning(ctx, "box", true))
		Must(t, errors.Join(n.Delete(ctx, "box", "d/k", replication.Conditions{}), n.RenameObject(ctx, "box", "e/", "box", "d/", replication.RenameFlags{})))
		_, _, err := n.Write(replication.UnderKey(ctx, "box", "d/k"), moved, 0, strings.NewReader("+"), replication.WriteOptions{Size: 1, Append: true})
		Must(t, err)
		WantVersions(t, n, "d/k moved+", "d/k moved", "d/k!", "d/k old")
	})
}
