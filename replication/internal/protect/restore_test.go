package protect_test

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
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func snapshotNames(t *testing.T, n *Node) (names []string) {
	t.Helper()
	list, err := n.Snapshots(t.Context(), "box")
	Must(t, err)
	for _, s := range list {
		names = append(names, s.Name)
	}
	return names
}

func TestDryRunListsWhatARestoreThenDoes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		for _, key := range []string{"changed", "gone/a", "same"} {
			MustPut(t, n, key, []byte("old"))
		}
		Must(t, n.LinkObject(ctx, "box", "gone/a", "box", "link"))
		SnapshotBox(t, n, "s")
		Must(t, errors.Join(n.Delete(ctx, "box", "gone/a", replication.Conditions{}), n.Delete(ctx, "box", "link", replication.Conditions{})))
		CheckWholeAtRest(t, n)
		MustPut(t, n, "changed", []byte("longer"))
		MustPut(t, n, "added/b", []byte("new"))
		before, _ := liveState(t, n, "box")

		var changes []string
		var final replication.BucketUsage
		planned, err := n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{DryRun: true, OnUsage: func(u replication.BucketUsage) { final = u },
			OnChange: func(key string, kind replication.ChangeKind) { changes = append(changes, fmt.Sprint(kind, " ", key)) }})
		Must(t, err)
		want := []string{"modified changed", "added gone/", "added gone/a", "added link", "removed added/b", "removed added/"}
		if !slices.Equal(changes, want) {
			t.Errorf("the dry run lists %q, want %q", changes, want)
		}
		_, err = n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{DryRun: true, As: "clone"})
		Must(t, err)
		_, err = n.Bucket(ctx, "clone")
		assert.Kind(t, err, object.KindBucketNotFound)
		after, _ := liveState(t, n, "box")
		if wantState(t, "after the dry run", after, before); len(snapshotNames(t, n)) != 1 {
			t.Errorf("the dry run left the snapshots %q", snapshotNames(t, n))
		}

		if done, err := n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{}); err != nil || done != planned {
			t.Errorf("the restore counts %+v, %v; the dry run %+v", done, err, planned)
		}
		WantUsage(t, n, "box", final)
	})
}

func TestUndoSnapshotRestoresWhatWasReplacedUntilItExpires(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := NewConfig(t), t.Context()
		host := sim.Net(t).NewHost()
		cfg.Env.WallClock = host.WallClock
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(ctx, "box", "me")
		Must(t, err)
		MustPut(t, n, "a", []byte("old"))
		SnapshotBox(t, n, "s")
		if undo := RestoreBox(t, n, "s", replication.RestoreOptions{}); undo.Name != "" {
			t.Errorf("a restore that changed nothing took %s", undo.Name)
		}
		MustPut(t, n, "a", []byte("new"))
		MustPut(t, n, "thesis", []byte("new"))
		before, _ := liveState(t, n, "box")
		undo := RestoreBox(t, n, "s", replication.RestoreOptions{})
		if WantKeys(t, n, "a"); undo.Expires.Sub(undo.Created) != 7*24*time.Hour {
			t.Errorf("the undo snapshot is %+v", undo)
		}
		RestoreBox(t, n, undo.Name, replication.RestoreOptions{NoUndo: true})
		after, _ := liveState(t, n, "box")
		wantState(t, "after the undo", after, before)

		host.SetWallClockAhead(48 * time.Hour)
		later := RestoreBox(t, n, "s", replication.RestoreOptions{})
		host.SetWallClockAhead((7*24 + 1) * time.Hour)
		n.Parts.Snapshots.Wake(0)
		time.Sleep(time.Second)
		if names := snapshotNames(t, n); len(names) != 3 {
			t.Errorf("a clock that nobody has confirmed has left the snapshots %q", names)
		}
		Must(t, n.ConfirmClock(host.WallClock()))
		n.Parts.Snapshots.Wake(0)
		WaitFor(t, "only the first undo snapshot to expire", func() bool { return slices.Equal(snapshotNames(t, n), []string{"s", later.Name}) })
	})
}

func TestBackupSnapshotExpires(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := NewConfig(t), t.Context()
		host := sim.Net(t).NewHost()
		cfg.Env.WallClock = host.WallClock
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(ctx, "box", "me")
		Must(t, err)
		for days, name := range []string{"first", "second"} {
			host.SetWallClockAhead(time.Duration(days) * 24 * time.Hour)
			Must(t, n.ConfirmClock(host.WallClock()))
			_, err := n.CreateBackupSnapshot(ctx, "box", name, "saver")
			Must(t, err)
		}
		host.SetWallClockAhead((8*24 + 1) * time.Hour)
		Must(t, n.ConfirmClock(host.WallClock()))
		n.Parts.Snapshots.Wake(0)
		WaitFor(t, "only the first to expire", func() bool { return slices.Equal(snapshotNames(t, n), []string{"second"}) })
	})
}

func TestBackupSnapshotExpiresEarlyBeyondTheQuota(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := NewConfig(t), t.Context()
		host := sim.Net(t).NewHost()
		cfg.Env.WallClock = host.WallClock
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(ctx, "box", "me")
		Must(t, err)
		_, err = n.SetQuota(ctx, "box", replication.Quota{SnapshotBytes: 1000})
		Must(t, err)
		advance := func(hours time.Duration) {
			host.SetWallClockAhead(hours * time.Hour)
			Must(t, n.ConfirmClock(host.WallClock()))
		}
		MustPut(t, n, "large", make([]byte, 100_000))
		for i, user := range []string{"first", "second"} {
			advance(time.Duration(i) * 6)
			_, err := n.CreateBackupSnapshot(ctx, "box", user, user)
			Must(t, err)
		}
		Must(t, n.Delete(ctx, "box", "large", replication.Conditions{}))
		advance(13)
		WaitFor(t, "only the older one to expire", func() bool {
			n.Parts.Snapshots.Wake(0)
			return slices.Equal(snapshotNames(t, n), []string{"second"})
		})
	})
}

func TestUndoSnapshotGoesOnlyWithItsBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, api := range []string{"DeleteBucket", "Rmdir"} {
			n, ctx := NewNode(t)
			remove := func() error {
				if api == "Rmdir" {
					return n.Rmdir(ctx, object.RootInode, "box")
				}
				return n.DeleteBucket(ctx, "box")
			}
			SnapshotBox(t, n, "empty")
			MustPut(t, n, "thesis", []byte("new"))
			undo := RestoreBox(t, n, "empty", replication.RestoreOptions{})
			assert.Kind(t, remove(), object.KindNotEmpty)
			Must(t, n.DeleteSnapshot(ctx, "box", "empty"))
			MustPut(t, n, "file", nil)
			assert.Kind(t, remove(), object.KindNotEmpty)
			if string(ReadSnapshot(t, n, undo.Name, "thesis")) != "new" {
				t.Errorf("a refused %s has damaged the undo snapshot", api)
			}
			Must(t, errors.Join(n.Delete(ctx, "box", "file", replication.Conditions{}), remove()))
			awaitNoSnapshotRecords(t, n)
		}
	})
}

func TestRestoreKeepsWhatIsWrittenAfterItsUndoSnapshot(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MustPut(t, n, "a", []byte("old"))
		SnapshotBox(t, n, "s")
		for _, key := range []string{"a", "b", "c"} {
			MustPut(t, n, key, []byte("new"))
		}
		var raced error
		done, err := n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{OnUndo: func(replication.Snapshot) {
			for _, key := range []string{"a", "b", "d"} {
				raced = errors.Join(raced, PutResent(t, n, "box", key, []byte("newest")))
			}
		}})
		Must(t, raced)
		assert.Kind(t, err, object.KindPrecondition)
		if WantKeys(t, n, "a b d"); done.Failed != 2 || string(MustGet(t, n, "a")) != "newest" { // it never visits d
			t.Errorf("the restore counts %+v, and left %q", done, MustGet(t, n, "a"))
		}
	})
}

// A client repeats a restore whose connection has broken, while the first attempt still makes changes.
func TestRestoreAcceptsTheChangesOfAnotherAttempt(t *testing.T) {
	for clone, keys := range map[string][]string{"": {"a/", "a/file", "b", "surplus"}, "copy": {"a/", "a/file", "b"}} {
		for _, overtakenAt := range keys {
			SimulateCase(t, clone+" "+overtakenAt, func(t *testing.T) {
				n, ctx := NewNode(t)
				MustPut(t, n, "a/file", []byte("old"))
				file, err := n.Resolve(ctx, "box", "a/file")
				Must(t, err)
				_, err = n.Link(ctx, file.ID, Mkdirs(t, n), "b")
				Must(t, err)
				SnapshotBox(t, n, "s")
				Must(t, errors.Join(n.Delete(ctx, "box", "a/file", replication.Conditions{}), n.Delete(ctx, "box", "b", replication.Conditions{})))
				MustPut(t, n, "surplus", nil)
				_, err = n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{As: clone, Allow: func(key string, _ bool) (err error) {
					if key == overtakenAt {
						_, err = n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{As: clone})
					}
					return err
				}})
				Must(t, err)
				if link, err := n.Resolve(ctx, cmp.Or(clone, "box"), "b"); err != nil || link.Names() != 2 {
					t.Errorf("the link is %+v: %v", link, err)
				}
			})
		}
	}
}

func TestRestoreKeepsADirectoryThatAUserHasJustMade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MustPut(t, n, "a/file", nil)
		SnapshotBox(t, n, "s")
		Must(t, n.Delete(ctx, "box", "a/file", replication.Conditions{}))
		_, err := n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{OnUndo: func(replication.Snapshot) { Mkdirs(t, n, "a") }})
		assert.Kind(t, err, object.KindExists)
	})
}

func TestCloneContinuesInABucketThatAnotherAttemptHasJustMade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MustPut(t, n, "a", nil)
		SnapshotBox(t, n, "s")
		interrupted := sync.OnceFunc(func() {
			_, err := n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{As: "copy",
				Allow: func(string, bool) error { return object.Errorf(object.KindCanceled, "the client has left") }})
			assert.Kind(t, err, object.KindCanceled)
		})
		_, err := n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{As: "copy", Edit: func(*object.Inode) { interrupted() }})
		Must(t, err)
		_, err = n.Stat(ctx, "copy", "a")
		Must(t, err)
	})
}

func TestRestoreChecksTheQuotaOfItsResultAndDeletesLast(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		limit := func(q replication.Quota) {
			b, err := n.SetQuota(ctx, "box", q)
			Must(t, err)
			WaitFor(t, "the quota", func() bool { return n.Parts.Cluster.Quota(b.Root) == q })
		}
		MustPut(t, n, "m/old1", RandomBytes(1, 40_000))
		MustPut(t, n, "m/old2", RandomBytes(2, 40_000))
		SnapshotBox(t, n, "s")
		Must(t, errors.Join(n.Delete(ctx, "box", "m/old1", replication.Conditions{}), n.Delete(ctx, "box", "m/old2", replication.Conditions{})))
		MustPut(t, n, "a", RandomBytes(3, 60_000))
		Must(t, n.LinkObject(ctx, "box", "a", "box", "z"))
		CheckWholeAtRest(t, n)

		for _, c := range []struct {
			quota replication.Quota
			o     replication.RestoreOptions
		}{{replication.Quota{Bytes: 79_999}, replication.RestoreOptions{}}, {replication.Quota{Inodes: 2}, replication.RestoreOptions{}}, {replication.Quota{Bytes: 79_999}, replication.RestoreOptions{DryRun: true}},
			{replication.Quota{Bytes: 100_000}, replication.RestoreOptions{KeepNew: true}}, {replication.Quota{Bytes: 100_000}, replication.RestoreOptions{Path: "m"}}} {
			limit(c.quota)
			_, err := n.RestoreSnapshot(ctx, "box", "s", c.o)
			assert.Kind(t, err, object.KindQuota)
			if WantKeys(t, n, "a z"); len(snapshotNames(t, n)) != 1 {
				t.Errorf("a refused restore left the snapshots %q", snapshotNames(t, n))
			}
		}

		limit(replication.Quota{Bytes: 80_000, Inodes: 3})
		var order []replication.ChangeKind
		RestoreBox(t, n, "s", replication.RestoreOptions{OnChange: func(_ string, kind replication.ChangeKind) { order = append(order, kind) }})
		if WantKeys(t, n, "m/old1 m/old2"); fmt.Sprint(order) != "[added added added removed removed]" {
			t.Errorf("the changes were %v", order)
		}

		Must(t, n.SetVersioning(ctx, "box", true))
		Must(t, n.Delete(ctx, "box", "m/old1", replication.Conditions{})) // which stays as a noncurrent version
		_, err := n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{})
		assert.Kind(t, err, object.KindQuota)
	})
}

func TestRestorePaysForKeysThatItsPlanLacked(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MustPut(t, n, "old", RandomBytes(1, 40_000))
		SnapshotBox(t, n, "s")
		Must(t, n.Delete(ctx, "box", "old", replication.Conditions{}))
		MustPut(t, n, "new", RandomBytes(2, 40_000))
		_, err := n.SetQuota(ctx, "box", replication.Quota{Bytes: 50_000})
		Must(t, err)
		var planned atomic.Bool
		_, err = n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{KeepNew: true, Allow: func(string, bool) error {
			if planned.Swap(true) {
				return nil
			}
			return object.Errorf(object.KindPermission, "the policy denies it for now")
		}})
		assert.Kind(t, err, object.KindQuota)
		WantKeys(t, n, "new")
	})
}

func TestRestoreOfAPathReplacesANameOfAnotherType(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MustPut(t, n, "up/f", []byte("file"))
		MustPut(t, n, "up/d/x", []byte("inner"))
		MustPut(t, n, "up/other", nil)
		SnapshotBox(t, n, "s")
		for _, paths := range [][]string{{""}, {"up/f", "up/d"}, {"up/f", "up/d/"}, {"up/f", "up/d/x"}} {
			Must(t, errors.Join(n.Delete(ctx, "box", "up/f", replication.Conditions{}), n.Delete(ctx, "box", "up/d/x", replication.Conditions{})))
			CheckWholeAtRest(t, n)
			MustPut(t, n, "up/f/deep/y", []byte("new"))
			MustPut(t, n, "up/d", []byte("new"))
			for _, path := range paths {
				RestoreBox(t, n, "s", replication.RestoreOptions{Path: path})
			}
			WantKeys(t, n, "up/d/x up/f up/other")
		}
	})
}

func TestRestoreEncryptsWithThePresentKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, cfg, one := EncryptedNode(t)
		ctx := t.Context()
		files := map[string][]byte{"empty": nil, "small": []byte("text"), "large": RandomBytes(1, int(9*n.Config.ChunkSize+1)), "sparse": []byte("head")}
		for key, data := range files {
			MustPut(t, n, key, data)
		}
		WriteAt(t, n, StatKey(t, n, "sparse").ID, 1<<20, []byte("tail"))
		files["sparse"] = MustGet(t, n, "sparse")
		allocated := StatKey(t, n, "sparse").Blocks
		check := func(bucket, cipher string) {
			t.Helper()
			for key, data := range files {
				o, err := n.Stat(ctx, bucket, key)
				Must(t, err)
				if got := CiphersOf(t, n, o.Inode.ID); o.Inode.SSE == nil || got != cipher && key != "empty" {
					t.Errorf("%s/%s has %+v and the keys %q, want %q", bucket, key, o.Inode.SSE, got, cipher)
				}
				if !bytes.Equal(ReadInode(t, n, o.Inode.ID), data) || key == "sparse" && o.Inode.Blocks != allocated {
					t.Errorf("%s/%s differs, or has lost its holes", bucket, key)
				}
			}
		}
		replace := func(snapshot string) {
			SnapshotBox(t, n, snapshot)
			for key := range files {
				MustPut(t, n, key, []byte("later"))
			}
		}
		replace("plain")
		Must(t, n.SetEncryption(ctx, "box", true))
		RestoreBox(t, n, "plain", replication.RestoreOptions{})
		check("box", "one")
		RestoreBox(t, n, "plain", replication.RestoreOptions{As: "clone"})
		check("clone", "one")

		replace("first-key")
		chunks := CountChunks(t, n)
		if RestoreBox(t, n, "first-key", replication.RestoreOptions{As: "shared"}); CountChunks(t, n) > chunks {
			t.Error("data under the present key was stored again")
		}
		MasterKeys(t, cfg.EncryptionKeyFile, KeyLine("two"), one)
		WaitFor(t, "the new key", func() bool { return CiphersOf(t, n, MustPut(t, n, "new", []byte("x")).Inode.ID) == "two" })
		RestoreBox(t, n, "first-key", replication.RestoreOptions{})
		check("box", "two")
		CheckWholeAtRest(t, n)
	})
}

func TestUndoSnapshotHasTheEarlierTimeOfADirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		ctx, n := t.Context(), OpenNode(t, NewConfig(t))
		_, err := n.CreateBucket(ctx, "timed", "me")
		Must(t, err)
		dir, err := n.Put(ctx, "timed", "dir/", strings.NewReader(""), replication.PutOptions{})
		Must(t, err)
		_, err = n.CreateSnapshot(ctx, "timed", "first")
		Must(t, err)
		time.Sleep(time.Minute)
		for _, key := range []string{"dir/gone", "later"} {
			_, err = n.Put(ctx, "timed", key, strings.NewReader(""), replication.PutOptions{})
			Must(t, err)
		}
		Must(t, n.Delete(ctx, "timed", "dir/gone", replication.Conditions{}))
		want := AttrOf(t, n, dir.Inode.ID).Mtime

		_, err = n.RestoreSnapshot(ctx, "timed", "first", replication.RestoreOptions{})
		Must(t, err)
		all, err := n.Snapshots(ctx, "timed")
		Must(t, err)
		_, err = n.RestoreSnapshot(ctx, "timed", all[len(all)-1].Name, replication.RestoreOptions{})
		Must(t, err)
		if got := AttrOf(t, n, dir.Inode.ID).Mtime; got != want {
			t.Errorf("after a restore and its undoing, the directory has the mtime %d, want %d", got, want)
		}
	})
}
