package replication

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func snapshotNames(t *testing.T, n *Node) (names []string) {
	t.Helper()
	list, err := n.Snapshots(t.Context(), "box")
	must(t, err)
	for _, s := range list {
		names = append(names, s.Name)
	}
	return names
}

func restoreBox(t *testing.T, n *Node, name string, o RestoreOptions) (undo Snapshot) {
	t.Helper()
	o.OnUndo = func(s Snapshot) { undo = s }
	_, err := n.RestoreSnapshot(t.Context(), "box", name, o)
	must(t, err)
	return undo
}

func wantKeys(t *testing.T, n *Node, want string) {
	t.Helper()
	if got := strings.Join(keys(t, n, ListOptions{}), " "); got != want {
		t.Errorf("the keys are %q, want %q", got, want)
	}
}

func TestDryRunListsWhatARestoreThenDoes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		for _, key := range []string{"changed", "gone/a", "same"} {
			mustPut(t, n, key, []byte("old"))
		}
		must(t, n.LinkObject(ctx, "box", "gone/a", "box", "link"))
		snapshotBox(t, n, "s")
		must(t, errors.Join(n.Delete(ctx, "box", "gone/a", Conditions{}), n.Delete(ctx, "box", "link", Conditions{})))
		checkWholeAtRest(t, n)
		mustPut(t, n, "changed", []byte("longer"))
		mustPut(t, n, "added/b", []byte("new"))
		before, _ := liveState(t, n, "box")

		var changes []string
		var final BucketUsage
		planned, err := n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{DryRun: true, OnUsage: func(u BucketUsage) { final = u },
			OnChange: func(key string, kind ChangeKind) { changes = append(changes, fmt.Sprint(kind, " ", key)) }})
		must(t, err)
		want := []string{"modified changed", "added gone/", "added gone/a", "added link", "removed added/b", "removed added/"}
		if !slices.Equal(changes, want) {
			t.Errorf("the dry run lists %q, want %q", changes, want)
		}
		_, err = n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{DryRun: true, As: "clone"})
		must(t, err)
		_, err = n.Bucket(ctx, "clone")
		assert.Kind(t, err, object.KindBucketNotFound)
		after, _ := liveState(t, n, "box")
		if wantState(t, "after the dry run", after, before); len(snapshotNames(t, n)) != 1 {
			t.Errorf("the dry run left the snapshots %q", snapshotNames(t, n))
		}

		if done, err := n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{}); err != nil || done != planned {
			t.Errorf("the restore counts %+v, %v; the dry run %+v", done, err, planned)
		}
		wantUsage(t, n, "box", final)
	})
}

func TestUndoSnapshotRestoresWhatWasReplacedUntilItExpires(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := testConfig(t), t.Context()
		var hour atomic.Int64
		cfg.Env.WallClock = func() time.Time { return time.Date(2130, 1, 1, int(hour.Load()), 0, 0, 0, time.UTC) }
		n := openNode(t, cfg)
		_, err := n.CreateBucket(ctx, "box", "me")
		must(t, err)
		mustPut(t, n, "a", []byte("old"))
		snapshotBox(t, n, "s")
		if undo := restoreBox(t, n, "s", RestoreOptions{}); undo.Name != "" {
			t.Errorf("a restore that changed nothing took %s", undo.Name)
		}
		mustPut(t, n, "a", []byte("new"))
		mustPut(t, n, "thesis", []byte("new"))
		before, _ := liveState(t, n, "box")
		undo := restoreBox(t, n, "s", RestoreOptions{})
		if wantKeys(t, n, "a"); undo.Expires.Sub(undo.Created) != 7*24*time.Hour {
			t.Errorf("the undo snapshot is %+v", undo)
		}
		restoreBox(t, n, undo.Name, RestoreOptions{NoUndo: true})
		after, _ := liveState(t, n, "box")
		wantState(t, "after the undo", after, before)

		hour.Store(48)
		later := restoreBox(t, n, "s", RestoreOptions{})
		hour.Store(7*24 + 1)
		n.snapshots.Wake(0)
		waitFor(t, "only the first undo snapshot to expire", func() bool { return slices.Equal(snapshotNames(t, n), []string{"s", later.Name}) })
	})
}

func TestUndoSnapshotGoesOnlyWithItsBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, api := range []string{"DeleteBucket", "Rmdir"} {
			n, ctx := newNode(t)
			remove := func() error {
				if api == "Rmdir" {
					return n.Rmdir(ctx, object.RootInode, "box")
				}
				return n.DeleteBucket(ctx, "box")
			}
			snapshotBox(t, n, "empty")
			mustPut(t, n, "thesis", []byte("new"))
			undo := restoreBox(t, n, "empty", RestoreOptions{})
			assert.Kind(t, remove(), object.KindNotEmpty)
			must(t, n.DeleteSnapshot(ctx, "box", "empty"))
			mustPut(t, n, "file", nil)
			assert.Kind(t, remove(), object.KindNotEmpty)
			if string(readSnapshot(t, n, undo.Name, "thesis")) != "new" {
				t.Errorf("a refused %s has damaged the undo snapshot", api)
			}
			must(t, errors.Join(n.Delete(ctx, "box", "file", Conditions{}), remove()))
			awaitNoSnapshotRecords(t, n)
		}
	})
}

func TestRestoreKeepsWhatIsWrittenAfterItsUndoSnapshot(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		mustPut(t, n, "a", []byte("old"))
		snapshotBox(t, n, "s")
		for _, key := range []string{"a", "b", "c"} {
			mustPut(t, n, key, []byte("new"))
		}
		var raced error
		done, err := n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{OnUndo: func(Snapshot) {
			for _, key := range []string{"a", "b", "d"} {
				raced = errors.Join(raced, putAgain(t, n, "box", key, []byte("newest")))
			}
		}})
		must(t, raced)
		assert.Kind(t, err, object.KindPrecondition)
		if wantKeys(t, n, "a b d"); done.Failed != 2 || string(mustGet(t, n, "a")) != "newest" { // it never visits d
			t.Errorf("the restore counts %+v, and left %q", done, mustGet(t, n, "a"))
		}
	})
}

// A client repeats a restore whose connection has broken, while the first attempt still makes changes.
func TestRestoreAcceptsTheChangesOfAnotherAttempt(t *testing.T) {
	for clone, keys := range map[string][]string{"": {"a/", "a/file", "b", "surplus"}, "copy": {"a/", "a/file", "b"}} {
		for _, overtakenAt := range keys {
			simulateCase(t, clone+" "+overtakenAt, func(t *testing.T) {
				n, ctx := newNode(t)
				mustPut(t, n, "a/file", []byte("old"))
				file, err := n.Resolve(ctx, "box", "a/file")
				must(t, err)
				_, err = n.Link(ctx, file.ID, mkdirs(t, n), "b")
				must(t, err)
				snapshotBox(t, n, "s")
				must(t, errors.Join(n.Delete(ctx, "box", "a/file", Conditions{}), n.Delete(ctx, "box", "b", Conditions{})))
				mustPut(t, n, "surplus", nil)
				_, err = n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{As: clone, Allow: func(key string, _ bool) (err error) {
					if key == overtakenAt {
						_, err = n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{As: clone})
					}
					return err
				}})
				must(t, err)
				if link, err := n.Resolve(ctx, cmp.Or(clone, "box"), "b"); err != nil || link.Names() != 2 {
					t.Errorf("the link is %+v: %v", link, err)
				}
			})
		}
	}
}

func TestRestoreKeepsADirectoryThatAUserHasJustMade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		mustPut(t, n, "a/file", nil)
		snapshotBox(t, n, "s")
		must(t, n.Delete(ctx, "box", "a/file", Conditions{}))
		_, err := n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{OnUndo: func(Snapshot) { mkdirs(t, n, "a") }})
		assert.Kind(t, err, object.KindExists)
	})
}

func TestCloneContinuesInABucketThatAnotherAttemptHasJustMade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		mustPut(t, n, "a", nil)
		snapshotBox(t, n, "s")
		interrupted := sync.OnceFunc(func() {
			_, err := n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{As: "copy",
				Allow: func(string, bool) error { return object.Errorf(object.KindCanceled, "the client has left") }})
			assert.Kind(t, err, object.KindCanceled)
		})
		_, err := n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{As: "copy", Edit: func(*object.Inode) { interrupted() }})
		must(t, err)
		_, err = n.Stat(ctx, "copy", "a")
		must(t, err)
	})
}

func TestRestoreChecksTheQuotaOfItsResultAndDeletesLast(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		limit := func(q Quota) {
			b, err := n.SetQuota(ctx, "box", q)
			must(t, err)
			waitFor(t, "the quota", func() bool { return n.cluster.Quota(b.Root) == q })
		}
		mustPut(t, n, "m/old1", randomBytes(1, 40_000))
		mustPut(t, n, "m/old2", randomBytes(2, 40_000))
		snapshotBox(t, n, "s")
		must(t, errors.Join(n.Delete(ctx, "box", "m/old1", Conditions{}), n.Delete(ctx, "box", "m/old2", Conditions{})))
		mustPut(t, n, "a", randomBytes(3, 60_000))
		must(t, n.LinkObject(ctx, "box", "a", "box", "z"))
		checkWholeAtRest(t, n)

		for _, c := range []struct {
			quota Quota
			o     RestoreOptions
		}{{Quota{Bytes: 79_999}, RestoreOptions{}}, {Quota{Inodes: 2}, RestoreOptions{}}, {Quota{Bytes: 79_999}, RestoreOptions{DryRun: true}},
			{Quota{Bytes: 100_000}, RestoreOptions{KeepNew: true}}, {Quota{Bytes: 100_000}, RestoreOptions{Path: "m"}}} {
			limit(c.quota)
			_, err := n.RestoreSnapshot(ctx, "box", "s", c.o)
			assert.Kind(t, err, object.KindQuota)
			if wantKeys(t, n, "a z"); len(snapshotNames(t, n)) != 1 {
				t.Errorf("a refused restore left the snapshots %q", snapshotNames(t, n))
			}
		}

		limit(Quota{Bytes: 80_000, Inodes: 3})
		var order []ChangeKind
		restoreBox(t, n, "s", RestoreOptions{OnChange: func(_ string, kind ChangeKind) { order = append(order, kind) }})
		if wantKeys(t, n, "m/old1 m/old2"); fmt.Sprint(order) != "[added added added removed removed]" {
			t.Errorf("the changes were %v", order)
		}

		must(t, n.SetVersioning(ctx, "box", true))
		must(t, n.Delete(ctx, "box", "m/old1", Conditions{})) // which stays as a noncurrent version
		_, err := n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{})
		assert.Kind(t, err, object.KindQuota)
	})
}

func TestRestorePaysForKeysThatItsPlanLacked(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		mustPut(t, n, "old", randomBytes(1, 40_000))
		snapshotBox(t, n, "s")
		must(t, n.Delete(ctx, "box", "old", Conditions{}))
		mustPut(t, n, "new", randomBytes(2, 40_000))
		_, err := n.SetQuota(ctx, "box", Quota{Bytes: 50_000})
		must(t, err)
		var planned atomic.Bool
		_, err = n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{KeepNew: true, Allow: func(string, bool) error {
			if planned.Swap(true) {
				return nil
			}
			return object.Errorf(object.KindPermission, "the policy denies it for now")
		}})
		assert.Kind(t, err, object.KindQuota)
		wantKeys(t, n, "new")
	})
}

func TestRestoreOfAPathReplacesANameOfAnotherType(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		mustPut(t, n, "up/f", []byte("file"))
		mustPut(t, n, "up/d/x", []byte("inner"))
		mustPut(t, n, "up/other", nil)
		snapshotBox(t, n, "s")
		for _, paths := range [][]string{{""}, {"up/f", "up/d"}, {"up/f", "up/d/"}, {"up/f", "up/d/x"}} {
			must(t, errors.Join(n.Delete(ctx, "box", "up/f", Conditions{}), n.Delete(ctx, "box", "up/d/x", Conditions{})))
			checkWholeAtRest(t, n)
			mustPut(t, n, "up/f/deep/y", []byte("new"))
			mustPut(t, n, "up/d", []byte("new"))
			for _, path := range paths {
				restoreBox(t, n, "s", RestoreOptions{Path: path})
			}
			wantKeys(t, n, "up/d/x up/f up/other")
		}
	})
}

func TestRestoreEncryptsWithThePresentKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, cfg, one := encryptedNode(t)
		ctx := t.Context()
		files := map[string][]byte{"empty": nil, "small": []byte("text"), "large": randomBytes(1, int(9*n.cfg.ChunkSize+1)), "sparse": []byte("head")}
		for key, data := range files {
			mustPut(t, n, key, data)
		}
		writeAt(t, n, statKey(t, n, "sparse").ID, 1<<20, []byte("tail"))
		files["sparse"] = mustGet(t, n, "sparse")
		allocated := statKey(t, n, "sparse").Blocks
		check := func(bucket, cipher string) {
			t.Helper()
			for key, data := range files {
				o, err := n.Stat(ctx, bucket, key)
				must(t, err)
				if got := ciphersOf(t, n, o.Inode.ID); o.Inode.SSE == nil || got != cipher && key != "empty" {
					t.Errorf("%s/%s has %+v and the keys %q, want %q", bucket, key, o.Inode.SSE, got, cipher)
				}
				if !bytes.Equal(readInode(t, n, o.Inode.ID), data) || key == "sparse" && o.Inode.Blocks != allocated {
					t.Errorf("%s/%s differs, or has lost its holes", bucket, key)
				}
			}
		}
		replace := func(snapshot string) {
			snapshotBox(t, n, snapshot)
			for key := range files {
				mustPut(t, n, key, []byte("later"))
			}
		}
		replace("plain")
		must(t, n.SetEncryption(ctx, "box", true))
		restoreBox(t, n, "plain", RestoreOptions{})
		check("box", "one")
		restoreBox(t, n, "plain", RestoreOptions{As: "clone"})
		check("clone", "one")

		replace("first-key")
		chunks := countChunks(t, n)
		if restoreBox(t, n, "first-key", RestoreOptions{As: "shared"}); countChunks(t, n) > chunks {
			t.Error("data under the present key was stored again")
		}
		masterKeys(t, cfg.EncryptionKeyFile, keyLine("two"), one)
		waitFor(t, "the new key", func() bool { return ciphersOf(t, n, mustPut(t, n, "new", []byte("x")).Inode.ID) == "two" })
		restoreBox(t, n, "first-key", RestoreOptions{})
		check("box", "two")
		checkWholeAtRest(t, n)
	})
}
