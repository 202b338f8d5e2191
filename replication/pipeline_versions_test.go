package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// arrangement is a directory of the versioned bucket "box" with the files f and g, which each have an
// earlier version.
type arrangement struct {
	*testing.T
	n      *Node
	prefix string
	dir, f object.InodeID
}

// arrangements says which of a name, its file and its versions are in different partitions.
var arrangements = []string{"together", "versions apart", "file apart", "split"}

func arrange(t *testing.T, n *Node, how, name string) arrangement {
	ctx, root := t.Context(), boxRoot(t, n)
	p := arrangement{T: t, n: n, prefix: name + "/", dir: dirIn(t, n, root, name, 1)}
	if how == "versions apart" {
		must(t, n.versions.MakeDirs(ctx, &paths.Location{Bucket: root, Key: p.prefix + "f", Dir: object.NewInodeID(2, 1, 0)}, 0, false))
	}
	from := p.dir
	if how == "file apart" {
		from = dirIn(t, n, p.dir, "tmp", 2)
	}
	for _, file := range []string{"g", "f"} {
		newFile(t, n, p.dir, file, "0")
		p.f = newFile(t, n, from, "new", file).ID
		must(t, n.Rename(ctx, from, "new", p.dir, file, RenameFlags{}))
	}
	if how == "split" {
		must(t, n.splitter.Split(ctx, p.dir, []object.PartitionID{1, 2}))
	}
	return p
}

func (p arrangement) history() string {
	return strings.ReplaceAll(strings.Join(versionsIn(p.T, p.n, VersionOptions{Prefix: p.prefix}), ", "), p.prefix, "")
}

func (p arrangement) want(history string) {
	p.Helper()
	if got := p.history(); got != history {
		p.Errorf("%s has %.200s\nwant %.200s", p.prefix, got, history)
	}
}

const arranged = "f f, f 0, g g, g 0"

var versionedChanges = []struct {
	name, after string
	do          func(context.Context, arrangement) error
}{
	{"put", "f new, " + arranged, func(ctx context.Context, p arrangement) error {
		_, err := p.n.Put(ctx, "box", p.prefix+"f", strings.NewReader("new"), PutOptions{Size: 3})
		return err
	}},
	{"delete", "f!, " + arranged, func(ctx context.Context, p arrangement) error {
		_, err := p.n.DeleteMarked(ctx, "box", p.prefix+"f", Conditions{})
		return err
	}},
	{"rename", "f!, f f, f 0, g f, g g, g 0", func(ctx context.Context, p arrangement) error {
		return p.n.Rename(ctx, p.dir, "f", p.dir, "g", RenameFlags{})
	}},
	{"exchange", "f g, f f, f 0, g f, g g, g 0", func(ctx context.Context, p arrangement) error {
		return p.n.Rename(ctx, p.dir, "f", p.dir, "g", RenameFlags{Exchange: true})
	}},
	{"patch", "f f+, " + arranged, func(ctx context.Context, p arrangement) error {
		_, _, err := p.n.Write(UnderKey(ctx, "box", p.prefix+"f"), p.f, 1, strings.NewReader("+"), WriteOptions{Size: 1})
		return err
	}},
}

func eachArrangement(t *testing.T, test func(t *testing.T, n *Node, how string)) {
	for _, how := range arrangements {
		t.Run(how, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n := versionedNode(t)
				test(t, n, how)
				settleAll(t, n)
				wantSound(t, n)
			})
		})
	}
}

func TestVersionsAreCommittedWithTheirChange(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		for _, c := range versionedChanges {
			for entries, crashed := 0, true; crashed; entries++ {
				p, token := arrange(t, n, how, fmt.Sprint(c.name, entries)), newToken()
				id, want := currentVersion(t, n, p.prefix+"f"), arranged
				crashed = crashAfter(n, entries, func() {
					if c.do(WithToken(t.Context(), token), p) == nil {
						want = c.after
					}
				})
				p.want(want)
				token.Retry = true
				must(t, c.do(WithToken(t.Context(), token), p))
				p.want(c.after)
				_, err := n.StatVersion(t.Context(), "box", p.prefix+"f", id)
				must(t, err)
			}
		}
	})
}

// useVersionEdits aborts and commits each change in each arrangement, and writes to a file that was removed.
func useVersionEdits(t *testing.T, n *Node) {
	for _, how := range arrangements[:3] {
		for _, c := range versionedChanges[1:] {
			p := arrange(t, n, how, how+c.name)
			if err := error(nil); crashAfter(n, 2, func() { err = c.do(t.Context(), p) }) && err != nil {
				settleAll(t, n)
				must(t, c.do(t.Context(), p))
			}
			if c.name == "delete" {
				writeAt(t, n, p.f, 0, []byte("late"))
			}
			p.want(c.after)
		}
	}
}

func TestSavedVersionDoesNotChangeWithItsFile(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		ctx, large := t.Context(), strings.Repeat("f", 100_000)
		for i, reach := range []string{"descriptor", "descriptor", "link", "new name", "descriptor"} {
			p, content := arrange(t, n, how, fmt.Sprint("d", i)), []string{"f", large}[i%2]
			writeAt(t, n, p.f, 0, []byte(content))
			open, err := n.OpenInode(ctx, p.f)
			must(t, err)
			id := currentVersion(t, n, p.prefix+"f")
			switch reach {
			case "link":
				must(t, n.LinkObject(ctx, "box", p.prefix+"f", "box", reach))
				fallthrough
			case "descriptor":
				must(t, n.Unlink(ctx, p.dir, "f"))
			default:
				must(t, n.RenameObject(ctx, "box", p.prefix+"f", "box", reach, RenameFlags{}))
			}
			if i == 4 {
				must(t, n.SetXattr(ctx, p.f, "user.late", nil, false, false))
			}
			changes := []SetAttr{{Mode: new(uint32(0o600))}, {Size: new(int64(0))}}
			_, err = n.SetAttr(ctx, p.f, changes[i%2])
			must(t, err)
			writeAt(t, n, p.f, 0, []byte("changed"))
			p.want("f!, f " + content + ", f 0, g g, g 0")
			saved, err := n.StatVersion(ctx, "box", p.prefix+"f", id)
			if must(t, err); saved.Inode.Mode != 0o644 || len(saved.Inode.Xattrs) > 0 || saved.Inode.Ctime <= open.Inode().Ctime ||
				saved.Inode.ETag() != open.Inode().ETag() || attrOf(t, n, p.f).Size != 7 {
				t.Errorf("after a change through a %s, the version is %+v", reach, saved.Inode)
			}
			open.Close()
		}
	})
}

func TestDeletedVersionDoesNotReturn(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		ctx := t.Context()
		for _, c := range versionedChanges {
			for _, deletionFirst := range []bool{true, false} {
				for entry, met := int64(1), true; met; entry++ {
					p := arrange(t, n, how, fmt.Sprint(c.name, deletionFirst, entry))
					id := currentVersion(t, n, p.prefix+"f")
					first, second := func() { _ = c.do(ctx, p) }, func() { // the change may find its file gone
						_, err := n.DeleteVersion(ctx, "box", p.prefix+"f", id)
						must(t, err)
					}
					if deletionFirst {
						first, second = second, first
					}
					met = interleave(n, entry, first, second)
					if _, err := n.StatVersion(ctx, "box", p.prefix+"f", id); met && !object.IsKind(err, object.KindNotFound) {
						t.Errorf("%s has %s: %v", p.prefix, p.history(), err)
					}
				}
			}
		}
	})
}

func TestRetryOfAVersionsDeletionSucceeds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, token := versionedNode(t), newToken()
		id := n.VersionOf(t.Context(), "box", mustPut(t, n, "k", []byte("1")).Inode)
		mustPut(t, n, "k", []byte("2"))
		for _, token.Retry = range []bool{false, true} {
			_, err := n.DeleteVersion(WithToken(t.Context(), token), "box", "k", id)
			must(t, err)
		}
		wantVersions(t, n, "k 2")
	})
}

func TestRenameSharesItsBytesAndPassesAFullQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := versionedNode(t), t.Context()
		files := map[string][]byte{"inline": randomBytes(1, 100), "chunks": randomBytes(2, 100_000),
			"staged": randomBytes(3, (namespace.MaxExtents+1)*int(n.cfg.ChunkSize))}
		for key, data := range files {
			mustPut(t, n, key, data)
		}
		before := used(t, n, "box")
		_, err := n.SetQuota(ctx, "box", Quota{Bytes: 1, Inodes: 1})
		must(t, err)
		time.Sleep(11 * time.Second)
		for key, data := range files {
			must(t, n.RenameObject(ctx, "box", key, "box", "renamed", RenameFlags{}))
			if after := used(t, n, "box"); after.Bytes != before.Bytes {
				t.Errorf("renaming %s has changed the usage from %+v to %+v", key, before, after)
			}
			_, err := n.DeleteVersion(ctx, "box", "renamed", currentVersion(t, n, "renamed"))
			must(t, err)
			checkWholeAtRest(t, n)
			_, err = n.DeleteVersion(ctx, "box", key, n.LatestMarker(ctx, "box", key))
			if must(t, err); !bytes.Equal(mustGet(t, n, key), data) {
				t.Errorf("the version of %s has other content", key)
			}
		}
		wantUsage(t, n, "box", before)
	})
}

func TestWritersOfOneVersionedKeyDoNotStartAgain(t *testing.T) {
	const writers = 48
	for how, entriesEach := range map[string]int{"together": 1, "versions apart": 8} {
		t.Run(how, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				p := arrange(t, versionedNode(t), how, "d")
				entries := entriesOf(p.n, func() {
					var wg sync.WaitGroup
					for range writers {
						wg.Go(func() { mustPut(t, p.n, "d/f", []byte("new")) })
					}
					wg.Wait()
				})
				if p.want(strings.Repeat("f new, ", writers) + arranged); entries > writers*entriesEach {
					t.Errorf("%d writers took %d entries", writers, entries)
				}
			})
		})
	}
}

func TestRenameOfAnUnchangedFileLeavesOneVersion(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		p, ctx := arrange(t, n, how, "d"), t.Context()
		must(t, errors.Join(n.Snap(ctx, p.f, p.dir, "f"), n.Rename(ctx, p.dir, "f", p.dir, "h", RenameFlags{})))
		p.want("f!, " + arranged + ", h f")
	})
}

func TestVersionDoesNotChangeAfterAFailedRestore(t *testing.T) {
	eachArrangement(t, func(t *testing.T, n *Node, how string) {
		p, ctx := arrange(t, n, how, "d"), t.Context()
		marker, err := n.DeleteMarked(ctx, "box", "d/f", Conditions{})
		must(t, err)
		crashAfter(n, 1, func() { _, _ = n.DeleteVersion(ctx, "box", "d/f", marker) })
		writeAt(t, n, p.f, 0, []byte("late"))
		p.want("f!, " + arranged)
	})
}

// A large file is written between the staging of its copy and the commit that takes one of its names.
func TestStagedVersionHasAWriteThatOvertakesIt(t *testing.T) {
	for name, writes := range map[string]int64{"once": 1, "all the time": math.MaxInt64} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := versionedNode(t), t.Context()
				data := randomBytes(3, (namespace.MaxExtents+1)*int(n.cfg.ChunkSize))
				file := mustPut(t, n, "k", data).Inode.ID
				_, err := n.Link(ctx, file, boxRoot(t, n), "other")
				must(t, err)
				var stagings atomic.Int64
				n.coord.Hooks.Watch.Store(new(func(entry []byte) {
					if cmd, err := namespace.DecodeCommand(entry); err == nil && cmd.ReserveIDs != nil && stagings.Add(1) <= writes {
						_, _, err := n.Write(ctx, file, 0, strings.NewReader("late"), WriteOptions{Size: 4, Append: true})
						must(t, err)
					}
				}))
				must(t, n.Unlink(ctx, boxRoot(t, n), "k"))
				n.coord.Hooks.Watch.Store(nil)
				_, err = n.DeleteVersion(ctx, "box", "k", n.LatestMarker(ctx, "box", "k"))
				if must(t, err); !bytes.HasPrefix(mustGet(t, n, "k"), append(data, "late"...)) {
					t.Error("the version lacks the write")
				}
				checkWholeAtRest(t, n)
			})
		})
	}
}
