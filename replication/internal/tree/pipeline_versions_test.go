package tree_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func eachArrangement(t *testing.T, test func(t *testing.T, n *Node, how string)) {
	for _, how := range Arrangements {
		t.Run(how, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n := VersionedNode(t)
				test(t, n, how)
				ResolveAll(t, n)
				WantSound(t, n)
			})
		})
	}
}

func TestVersionsAreCommittedWithTheirChange(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		for _, c := range VersionedChanges {
			for entries, crashed := 0, true; crashed; entries++ {
				p, token := Arrange(t, n, how, fmt.Sprint(c.Name, entries)), NewToken()
				id, want := currentVersion(t, n, p.Prefix+"f"), Arranged
				crashed = CrashAfter(n, entries, func() {
					if c.Do(replication.WithToken(t.Context(), token), p) == nil {
						want = c.After
					}
				})
				p.Want(want)
				token.Retry = true
				Must(t, c.Do(replication.WithToken(t.Context(), token), p))
				p.Want(c.After)
				_, err := n.StatVersion(t.Context(), "box", p.Prefix+"f", id)
				Must(t, err)
			}
		}
	})
}

func TestSavedVersionDoesNotChangeWithItsFile(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		ctx, large := t.Context(), strings.Repeat("f", 100_000)
		for i, reach := range []string{"descriptor", "descriptor", "link", "new name", "descriptor"} {
			p, content := Arrange(t, n, how, fmt.Sprint("d", i)), []string{"f", large}[i%2]
			WriteAt(t, n, p.F, 0, []byte(content))
			open, err := n.OpenInode(ctx, p.F)
			Must(t, err)
			id := currentVersion(t, n, p.Prefix+"f")
			switch reach {
			case "link":
				Must(t, n.LinkObject(ctx, "box", p.Prefix+"f", "box", reach))
				fallthrough
			case "descriptor":
				Must(t, n.Unlink(ctx, p.Dir, "f"))
			default:
				Must(t, n.RenameObject(ctx, "box", p.Prefix+"f", "box", reach, replication.RenameFlags{}))
			}
			if i == 4 {
				Must(t, n.SetXattr(ctx, p.F, "user.late", nil, false, false))
			}
			changes := []replication.SetAttr{{Mode: new(uint32(0o600))}, {Size: new(int64(0))}}
			_, err = n.SetAttr(ctx, p.F, changes[i%2])
			Must(t, err)
			WriteAt(t, n, p.F, 0, []byte("changed"))
			p.Want("f!, f " + content + ", f 0, g g, g 0")
			saved, err := n.StatVersion(ctx, "box", p.Prefix+"f", id)
			if Must(t, err); saved.Inode.Mode != 0o644 || len(saved.Inode.Xattrs) > 0 || saved.Inode.Ctime <= open.Inode().Ctime ||
				saved.Inode.ETag() != open.Inode().ETag() || AttrOf(t, n, p.F).Size != 7 {
				t.Errorf("after a change through a %s, the version is %+v", reach, saved.Inode)
			}
			open.Close()
		}
	})
}

func TestDeletedVersionDoesNotReturn(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		ctx := t.Context()
		for _, c := range VersionedChanges {
			for _, deletionFirst := range []bool{true, false} {
				for entry, met := int64(1), true; met; entry++ {
					p := Arrange(t, n, how, fmt.Sprint(c.Name, deletionFirst, entry))
					id := currentVersion(t, n, p.Prefix+"f")
					first, second := func() { _ = c.Do(ctx, p) }, func() { // the change may find its file gone
						_, err := n.DeleteVersion(ctx, "box", p.Prefix+"f", id)
						Must(t, err)
					}
					if deletionFirst {
						first, second = second, first
					}
					met = interleave(n, entry, first, second)
					if _, err := n.StatVersion(ctx, "box", p.Prefix+"f", id); met && !object.IsKind(err, object.KindNotFound) {
						t.Errorf("%s has %s: %v", p.Prefix, p.History(), err)
					}
				}
			}
		}
	})
}

func TestRetryOfAVersionsDeletionSucceeds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, token := VersionedNode(t), NewToken()
		id := n.VersionOf(t.Context(), "box", MustPut(t, n, "k", []byte("1")).Inode)
		MustPut(t, n, "k", []byte("2"))
		for _, token.Retry = range []bool{false, true} {
			_, err := n.DeleteVersion(replication.WithToken(t.Context(), token), "box", "k", id)
			Must(t, err)
		}
		WantVersions(t, n, "k 2")
	})
}

func TestRenameSharesItsBytesAndPassesAFullQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		files := map[string][]byte{"inline": RandomBytes(1, 100), "chunks": RandomBytes(2, 100_000),
			"staged": RandomBytes(3, (namespace.MaxExtents+1)*int(n.Config.ChunkSize))}
		for key, data := range files {
			MustPut(t, n, key, data)
		}
		before := UsageOf(t, n, "box")
		_, err := n.SetQuota(ctx, "box", replication.Quota{Bytes: 1, Inodes: 1})
		Must(t, err)
		time.Sleep(11 * time.Second)
		for key, data := range files {
			Must(t, n.RenameObject(ctx, "box", key, "box", "renamed", replication.RenameFlags{}))
			if after := UsageOf(t, n, "box"); after.Bytes != before.Bytes {
				t.Errorf("renaming %s has changed the usage from %+v to %+v", key, before, after)
			}
			_, err := n.DeleteVersion(ctx, "box", "renamed", currentVersion(t, n, "renamed"))
			Must(t, err)
			CheckWholeAtRest(t, n)
			_, err = n.DeleteVersion(ctx, "box", key, n.LatestMarker(ctx, "box", key))
			if Must(t, err); !bytes.Equal(MustGet(t, n, key), data) {
				t.Errorf("the version of %s has other content", key)
			}
		}
		WantUsage(t, n, "box", before)
	})
}

func TestWritersOfOneVersionedKeyDoNotStartAgain(t *testing.T) {
	const writers = 48
	for how, entriesEach := range map[string]int{"together": 1, "versions apart": 8} {
		t.Run(how, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				p := Arrange(t, VersionedNode(t), how, "d")
				entries := EntriesOf(p.Node, func() {
					var wg sync.WaitGroup
					for range writers {
						wg.Go(func() { MustPut(t, p.Node, "d/f", []byte("new")) })
					}
					wg.Wait()
				})
				if p.Want(strings.Repeat("f new, ", writers) + Arranged); entries > writers*entriesEach {
					t.Errorf("%d writers took %d entries", writers, entries)
				}
			})
		})
	}
}

func TestRenameOfAnUnchangedFileLeavesOneVersion(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		p, ctx := Arrange(t, n, how, "d"), t.Context()
		Must(t, errors.Join(n.Snap(ctx, p.F, p.Dir, "f"), n.Rename(ctx, p.Dir, "f", p.Dir, "h", replication.RenameFlags{})))
		p.Want("f!, " + Arranged + ", h f")
	})
}

func TestVersionDoesNotChangeAfterAFailedRestore(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		p, ctx := Arrange(t, n, how, "d"), t.Context()
		marker, err := n.DeleteMarked(ctx, "box", "d/f", replication.Conditions{})
		Must(t, err)
		CrashAfter(n, 1, func() { _, _ = n.DeleteVersion(ctx, "box", "d/f", marker) })
		WriteAt(t, n, p.F, 0, []byte("late"))
		p.Want("f!, " + Arranged)
	})
}

// A large file is written between the staging of its copy and the commit that takes one of its names.
func TestStagedVersionHasAWriteThatOvertakesIt(t *testing.T) {
	for name, writes := range map[string]int64{"once": 1, "all the time": math.MaxInt64} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := VersionedNode(t), t.Context()
				data := RandomBytes(3, (namespace.MaxExtents+1)*int(n.Config.ChunkSize))
				file := MustPut(t, n, "k", data).Inode.ID
				_, err := n.Link(ctx, file, BoxRoot(t, n), "other")
				Must(t, err)
				var stagings atomic.Int64
				n.Parts.Coord.Hooks.Watch.Store(new(func(entry []byte) {
					if cmd, err := namespace.DecodeCommand(entry); err == nil && cmd.ReserveIDs != nil && stagings.Add(1) <= writes {
						_, _, err := n.Write(ctx, file, 0, strings.NewReader("late"), replication.WriteOptions{Size: 4, Append: true})
						Must(t, err)
					}
				}))
				Must(t, n.Unlink(ctx, BoxRoot(t, n), "k"))
				n.Parts.Coord.Hooks.Watch.Store(nil)
				_, err = n.DeleteVersion(ctx, "box", "k", n.LatestMarker(ctx, "box", "k"))
				if Must(t, err); !bytes.HasPrefix(MustGet(t, n, "k"), append(data, "late"...)) {
					t.Error("the version lacks the write")
				}
				CheckWholeAtRest(t, n)
			})
		})
	}
}
