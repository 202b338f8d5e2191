package protect_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestSnapshotsKeepAndFreeSpace(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		_, err := n.CreateBucket(ctx, "other", "me")
		Must(t, err)
		gone, edited := RandomBytes(1, 200_000), RandomBytes(2, 100_000)
		MustPut(t, n, "gone", gone)
		file := MustPut(t, n, "edited", edited).Inode.ID
		first, second := SnapshotBox(t, n, "first"), SnapshotBox(t, n, "second")

		for range 2 {
			Must(t, PutResent(t, n, "other", "file", gone))
		}
		Must(t, n.Delete(ctx, "other", "file", replication.Conditions{}))
		CheckWholeAtRest(t, n)
		if count := snapshotRecords(t, n, "hz"); count != 0 {
			t.Fatalf("%d records were preserved before the bucket changed", count)
		}

		wantUsage := func(want map[uint64]int64) {
			t.Helper()
			Eventually(t, "the sizes", func() error {
				if got, err := n.SnapshotUsage(ctx, "box"); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
					return fmt.Errorf("got %v, %v, want %v", got, err, want)
				}
				return nil
			})
		}
		Must(t, n.Delete(ctx, "box", "gone", replication.Conditions{}))
		for _, off := range []int{0, 1000, 1000, 5000} { // in one extent, and one range twice
			WriteAt(t, n, file, off, make([]byte, 100))
		}
		wantUsage(map[uint64]int64{first.ID: 0, second.ID: 200_300})
		assert.Kind(t, n.DeleteBucket(ctx, "box"), object.KindNotEmpty)

		tree, err := n.OpenSnapshot(ctx, "box", "second")
		Must(t, err)
		open, err := tree.Open(ctx, "gone")
		Must(t, err)
		defer open.Close()
		Must(t, n.DeleteSnapshot(ctx, "box", "second"))
		wantUsage(map[uint64]int64{first.ID: 200_300})
		assert.Kind(t, open.WriteRange(ctx, new(bytes.Buffer), 0, 10), object.KindStale)
		if !bytes.Equal(ReadSnapshot(t, n, "first", "gone"), gone) || !bytes.Equal(ReadSnapshot(t, n, "first", "edited"), edited) {
			t.Error("deleting a snapshot changed the one before it")
		}

		Must(t, n.Delete(ctx, "box", "edited", replication.Conditions{}))
		if err := n.DeleteBucket(ctx, "box"); !object.IsKind(err, object.KindNotEmpty) || !strings.Contains(err.Error(), "snapshots") {
			t.Errorf("deleting an empty bucket with a snapshot: %v", err)
		}
		Must(t, n.DeleteSnapshot(ctx, "box", "first"))
		Must(t, n.DeleteBucket(ctx, "box"))
		awaitNoSnapshotRecords(t, n)
		NoChunksLeft(t, n)
	})
}

// A file's record names one bucket, but it may have a name in another.
func TestDeletedSmallFileStaysInPlace(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		content := RandomBytes(1, 4000)
		MustPut(t, n, "small", content)
		first, second := SnapshotBox(t, n, "first"), SnapshotBox(t, n, "second")
		Must(t, n.Delete(ctx, "box", "small", replication.Conditions{}))
		for _, s := range []replication.Snapshot{second, first} {
			WaitFor(t, "the size of "+s.Name, func() bool {
				usage, err := n.SnapshotUsage(ctx, "box")
				return err == nil && usage[s.ID] == int64(len(content))
			})
			if snapshotRecords(t, n, "n") != 1 || !bytes.Equal(ReadSnapshot(t, n, s.Name, "small"), content) {
				t.Errorf("the content has moved, or %s has lost it", s.Name)
			}
			Must(t, n.DeleteSnapshot(ctx, "box", s.Name))
		}
		WaitFor(t, "the content to go", func() bool { return snapshotRecords(t, n, "nhz") == 0 })
	})
}

func TestSnapshotPreservesFilesOfOtherBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		_, err := n.CreateBucket(ctx, "other", "me")
		Must(t, err)
		for _, name := range []string{"first", "later"} {
			Must(t, PutResent(t, n, "other", name, []byte("old")))
			Must(t, n.LinkObject(ctx, "other", name, "box", name))
			SnapshotBox(t, n, name)
			WriteAt(t, n, StatKey(t, n, name).ID, 0, []byte("new"))
			if got := ReadSnapshot(t, n, name, name); string(got) != "old" {
				t.Errorf("snapshot %s has %q", name, got)
			}
		}
		file := MustPut(t, n, "dir/leaves", []byte("old")).Inode.ID
		SnapshotBox(t, n, "last")
		Must(t, n.RenameObject(ctx, "box", "dir/leaves", "other", "left", replication.RenameFlags{}))
		WriteAt(t, n, file, 0, []byte("new"))
		if got := ReadSnapshot(t, n, "last", "dir/leaves"); string(got) != "old" {
			t.Errorf("the file that left has %q", got)
		}
	})
}

// A wide snapshot pauses and preserves other buckets, so changes within a bucket must not cause one.
func TestLaterSnapshotsAreNarrow(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		SnapshotBox(t, n, "first")
		for i := range 4 {
			dir := fmt.Sprint(i, "/")
			MustPut(t, n, dir+"file", nil)
			Must(t, errors.Join(n.LinkObject(ctx, "box", dir+"file", "box", "links/"+dir+"link"),
				n.RenameObject(ctx, "box", dir+"file", "box", "files/"+dir+"file", replication.RenameFlags{}),
				n.RenameObject(ctx, "box", "files/"+dir, "box", "dirs/"+dir, replication.RenameFlags{})))
		}
		var entries, wide atomic.Int64
		count := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
			if cmd, err := namespace.DecodeCommand(entry); err == nil && cmd.Cut != nil && !cmd.Cut.Narrow {
				if entries.Add(1); cmd.Cut.Wide {
					wide.Add(1)
				}
			}
			return n.Parts.Coord.Access.Propose(ctx, id, entry)
		}
		n.Parts.Coord.Hooks.Propose.Store(&count)
		SnapshotBox(t, n, "second")
		if want := int64(3 * n.Config.Partitions); entries.Load() != want || wide.Load() != 0 {
			t.Errorf("the snapshot took %d entries, %d of them wide, want %d and none", entries.Load(), wide.Load(), want)
		}
	})
}

func TestSnapshotOutlivesANewSchemeAndKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, cfg, oldKey := EncryptedNode(t)
		ctx, data := t.Context(), RandomBytes(1, 100_000)
		Must(t, n.SetEncryption(ctx, "box", true))
		MustPut(t, n, "file", data)
		SnapshotBox(t, n, "s")
		Must(t, n.Close())
		MasterKeys(t, cfg.EncryptionKeyFile, KeyLine("two"), oldKey)
		n = OpenNode(t, cfg)
		scheme := MustScheme(t, "replicated:1")
		_, err := n.SetScheme(ctx, "box", scheme)
		Must(t, err)
		AwaitRewrite(t, n, "box")
		copied, err := n.Copy(ctx, "box", "file", "box", "file", replication.CopyOptions{Reencrypt: true})
		Must(t, err)
		CheckWholeAtRest(t, n)
		if CiphersOf(t, n, copied.Inode.ID) != "two" || !bytes.Equal(ReadSnapshot(t, n, "s", "file"), data) {
			t.Error("the file kept its key, or the snapshot lost its data")
		}
		_, err = n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{As: "clone"})
		Must(t, err)
		_, inodes := liveState(t, n, "clone")
		WaitFor(t, "the clone to follow its scheme", func() bool { return OnlyScheme(t, n, inodes["file"], scheme) })
		if !n.Encrypts(inodes[""]) || !bytes.Equal(ReadInode(t, n, inodes["file"]), data) {
			t.Error("the clone is not encrypted, or has other data")
		}
	})
}

// The file has more extents than a page, half of them replaced after each snapshot.
func TestSnapshotReadsAFragmentedFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		const pieces, size = 400, 20
		model := RandomBytes(1, 2*pieces*size+object.MaxInline)
		file := MustPut(t, n, "file", model).Inode.ID
		var want [][]byte
		for round := range 3 {
			for part := range slices.Chunk(slices.Collect(func(yield func(replication.Range) bool) {
				for i := round % 2; i < pieces && yield(replication.Range{Offset: int64(2 * i * size), Length: size}); i += 2 {
				}
			}), 100) {
				data := RandomBytes(int64(round), len(part)*size)
				_, _, err := n.WriteRanges(ctx, file, part, bytes.NewReader(data), replication.SetAttr{})
				Must(t, err)
				for i, r := range part {
					copy(model[r.Offset:], data[i*size:][:size])
				}
			}
			SnapshotBox(t, n, fmt.Sprint(round))
			want = append(want, bytes.Clone(model))
		}
		for _, deleted := range []bool{false, true} {
			if deleted {
				Must(t, n.Delete(ctx, "box", "file", replication.Conditions{}))
			}
			CheckWholeAtRest(t, n)
			for round := range want {
				if !bytes.Equal(ReadSnapshot(t, n, fmt.Sprint(round), "file"), want[round]) {
					t.Errorf("snapshot %d differs (deleted: %t)", round, deleted)
				}
			}
		}
	})
}

func TestSnapshotNames(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		for _, name := range []string{".x", "a/b", "a b", "a\n", strings.Repeat("a", 129)} {
			_, err := n.CreateSnapshot(ctx, "box", name)
			assert.Kind(t, err, object.KindInvalid)
		}
		token := NewToken()
		first, err := n.CreateSnapshot(replication.WithToken(ctx, token), "box", "")
		Must(t, err)
		token.Retry = true
		if again, err := n.CreateSnapshot(replication.WithToken(ctx, token), "box", ""); err != nil || again != first {
			t.Errorf("a retry returned %+v, %v, want %+v", again, err, first)
		}
		second := SnapshotBox(t, n, "")
		_, err = n.CreateSnapshot(ctx, "box", first.Name)
		assert.Kind(t, err, object.KindExists)
		if list, err := n.Snapshots(ctx, "box"); err != nil || !slices.Equal(list, []replication.Snapshot{first, second}) {
			t.Errorf("listed %+v, %v", list, err)
		}
		assert.Kind(t, n.DeleteSnapshot(ctx, "box", "missing"), object.KindNotFound)
	})
}

func TestScheduleCreatesAndExpiresSnapshots(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := NewConfig(t), t.Context()
		var hour atomic.Int64
		cfg.Env.WallClock = func() time.Time { return time.Now().Add(time.Duration(hour.Load()) * time.Hour) }
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(ctx, "box", "me")
		Must(t, err)
		SnapshotBox(t, n, "mine")
		assert.Kind(t, n.SetSnapshotSchedule(ctx, "box", replication.SnapshotSchedule{Hourly: 999, Daily: 2}), object.KindInvalid)
		Must(t, n.SetSnapshotSchedule(ctx, "box", replication.SnapshotSchedule{Hourly: 1, Daily: 1}))
		for _, want := range []string{"mine auto-20300101T00Z", "mine auto-20300101T00Z auto-20300101T01Z",
			"mine auto-20300101T00Z auto-20300101T02Z", "mine auto-20300101T00Z auto-20300101T02Z auto-20300101T03Z",
			"mine auto-20300101T00Z auto-20300101T02Z auto-20300101T04Z"} {
			Eventually(t, want, func() error {
				list, err := n.Snapshots(ctx, "box")
				var names []string
				for _, s := range list {
					names = append(names, s.Name)
				}
				if strings.Join(names, " ") != want {
					return fmt.Errorf("got %q, %v", names, err)
				}
				return nil
			})
			if hour.Load() == 2 { // which spares that snapshot
				_, err := n.RestoreSnapshot(ctx, "box", "auto-20300101T02Z", replication.RestoreOptions{})
				Must(t, err)
			}
			hour.Add(1)
			Must(t, n.ConfirmClock(cfg.Env.WallClock()))
			n.Parts.Snapshots.Wake(0)
		}
	})
}

func TestRestoreOfAPathKeepsLinksAndLockedVersions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		Must(t, n.SetVersioning(ctx, "box", true))
		Must(t, n.SetLocks(ctx, "box", replication.Retention{}))
		data := RandomBytes(1, 100_000)
		for _, key := range []string{"a/b/file", "a/b/same", "a/bb", "a/b-"} {
			MustPut(t, n, key, data)
		}
		Must(t, n.LinkObject(ctx, "box", "a/b/file", "box", "a/b/link"))
		SnapshotBox(t, n, "s")
		for _, key := range []string{"a/b/file", "a/b/new/file", "a/bb", "a/b-"} {
			MustPut(t, n, key, []byte("later"))
		}
		locked := StatKey(t, n, "a/b/file")
		Must(t, n.Relock(ctx, locked.ID, nil, new(true)))
		chunks := CountChunks(t, n)

		_, err := n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{Path: "a/missing"})
		assert.Kind(t, err, object.KindNotFound)
		done, err := n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{Path: "a/b", KeepNew: true, Allow: func(string, bool) error {
			return object.Errorf(object.KindPermission, "denied")
		}})
		if !object.IsKind(err, object.KindPermission) || done.Failed != 1 || done.Restored+done.Deleted != 0 {
			t.Errorf("a denied restore: %+v, %v", done, err)
		}
		done, err = n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{Path: "a/b"})
		if want := (replication.RestoreProgress{Restored: 2, Deleted: 2, Unchanged: 1}); err != nil || done != want {
			t.Errorf("restored %+v, %v, want %+v", done, err, want)
		}
		if got := ListKeys(t, n, replication.ListOptions{}); !slices.Equal(got, []string{"a/b-", "a/b/file", "a/b/link", "a/b/same", "a/bb"}) {
			t.Errorf("the keys are %q", got)
		}
		if !bytes.Equal(MustGet(t, n, "a/b/file"), data) || string(MustGet(t, n, "a/bb")) != "later" || string(MustGet(t, n, "a/b-")) != "later" {
			t.Error("the restore did not change exactly its path")
		}
		if StatKey(t, n, "a/b/file").ID != StatKey(t, n, "a/b/link").ID || CountChunks(t, n) != chunks {
			t.Error("the restore lost a hard link, or copied data")
		}
		if v, err := n.StatVersion(ctx, "box", "a/b/file", n.VersionOf(ctx, "box", locked)); err != nil || v.Inode.ID != locked.ID {
			t.Errorf("the locked version: %v", err)
		}
	})
}

func TestSnapshotCreationCrashesAtEveryStep(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := NewConfig(t), t.Context()
		cfg.Partitions = 2
		n := OpenNode(t, cfg)
		var buckets []string
		for entries, err := 0, ErrCrash; err != nil; entries++ {
			bucket := fmt.Sprint("box", entries)
			_, err = n.CreateBucket(ctx, bucket, "me")
			Must(t, errors.Join(err, PutResent(t, n, bucket, "dir/file", []byte("old"))))
			CrashAfter(n, entries, func() { _, err = n.CreateSnapshot(ctx, bucket, "crashed") })
			buckets = append(buckets, bucket)
		}
		if len(buckets) < 9 {
			t.Fatalf("a snapshot took only %d entries", len(buckets)-1)
		}
		Must(t, n.Close())
		n = OpenNode(t, cfg)
		var g errgroup.Group
		for _, bucket := range buckets {
			g.Go(func() error {
				_, err := n.Put(ctx, bucket, "dir/file", strings.NewReader("new"), replication.PutOptions{Size: 3}) // ends a leftover freeze
				if err == nil {
					_, err = n.CreateSnapshot(ctx, bucket, "next")
				}
				return err
			})
		}
		Must(t, g.Wait())
		for i, bucket := range buckets {
			now, _ := liveState(t, n, bucket)
			wantState(t, bucket, snapshotState(t, n, bucket, "next"), now)
			Must(t, n.DeleteSnapshot(ctx, bucket, "next"))
			if i == len(buckets)-1 && !strings.HasSuffix(snapshotState(t, n, bucket, "crashed")["dir/file"], MD5Hex([]byte("old"))) {
				t.Error("the completed snapshot lacks its file")
			}
			if err := n.DeleteSnapshot(ctx, bucket, "crashed"); (err == nil) != (i == len(buckets)-1) {
				t.Errorf("deleting the snapshot that stopped after %d entries: %v", i, err)
			}
		}
		awaitNoSnapshotRecords(t, n)
		CheckWholeAtRest(t, n)
	})
}

func TestRestoreAndDeletionResumeAfterACrashAtEveryStep(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := NewConfig(t), t.Context()
		cfg.Partitions = 2
		n := OpenNode(t, cfg)
		_, err := n.CreateBucket(ctx, "box", "me")
		Must(t, err)
		MustPut(t, n, "dir/", nil)
		MustPut(t, n, "dir/large", RandomBytes(1, 100_000))
		Must(t, n.LinkObject(ctx, "box", "dir/large", "box", "link"))
		_, source := liveState(t, n, "box")
		Must(t, n.SetXattr(ctx, source[""], "user.of", []byte("box"), false, false))
		_, err = n.SetAttr(ctx, source["dir/"], replication.SetAttr{Mode: new(uint32(0o750))})
		Must(t, err)
		SnapshotBox(t, n, "s")
		want, _ := liveState(t, n, "box")
		for entries, crashed := 0, true; crashed; entries++ {
			o := replication.RestoreOptions{As: fmt.Sprint("clone", entries)}
			CrashAfter(n, entries, func() { _, err = n.RestoreSnapshot(ctx, "box", "s", o) })
			if crashed = err != nil; crashed {
				ResolveAll(t, n)
				_, err = n.RestoreSnapshot(ctx, "box", "s", o)
				Must(t, err)
			}
			got, inodes := liveState(t, n, o.As)
			if wantState(t, o.As, got, want); inodes["link"] != inodes["dir/large"] {
				t.Errorf("%s has lost the hard link", o.As)
			}
			_, err = n.RestoreSnapshot(ctx, "box", "s", o)
			assert.Kind(t, err, object.KindBucketExists)
		}

		// Resuming a clone keeps what was written to it meanwhile.
		_, err = n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{As: "used", Allow: func(string, bool) error {
			return object.Errorf(object.KindPermission, "denied")
		}})
		assert.Kind(t, err, object.KindPermission)
		Must(t, errors.Join(PutResent(t, n, "used", "dir/large", []byte("edited")), PutResent(t, n, "used", "new", nil)))
		edited, used := liveState(t, n, "used")
		_, err = n.SetAttr(ctx, used[""], replication.SetAttr{Mode: new(uint32(0o700))})
		Must(t, err)
		_, err = n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{As: "used"})
		Must(t, err)
		delete(edited, "dir/") // which is implicit, and gets the snapshot's attributes
		maps.Copy(want, edited)
		got, _ := liveState(t, n, "used")
		wantState(t, "the clone in use", got, want)
		if root, err := n.GetAttr(ctx, used[""]); err != nil || root.Mode != 0o700 || string(root.Xattrs["user.of"]) != "box" {
			t.Errorf("the root of the clone in use is %+v, %v", root, err)
		}

		Must(t, errors.Join(n.Delete(ctx, "box", "link", replication.Conditions{}), n.Delete(ctx, "box", "dir/large", replication.Conditions{})))
		Must(t, n.Close())
		n = OpenNode(t, cfg) // which drops what the crashes had staged
		CheckWholeAtRest(t, n)
		var calls atomic.Int64
		failing := func(id object.PartitionID) error {
			if id != object.Control && calls.Add(1)%2 == 1 {
				return ErrCrash
			}
			return nil
		}
		n.Parts.Coord.Hooks.BeforePropose.Store(&failing)
		Must(t, n.DeleteSnapshot(ctx, "box", "s"))
		WaitFor(t, "the deletion", func() bool {
			n.Parts.Snapshots.Wake(0)
			return snapshotRecords(t, n, "BTKGDhz") == 0
		})
		n.Parts.Coord.Hooks.BeforePropose.Store(nil)
		Must(t, n.Close())
		CheckWholeAtRest(t, OpenNode(t, cfg))
	})
}

// One client writes numbered files and another moves a file and a directory, across partitions.
func TestSnapshotsUnderLoadAreConsistent(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		const dirs = 8
		for i := range dirs {
			MustPut(t, n, fmt.Sprint(i, "/"), nil)
		}
		MustPut(t, n, "0/moving-file", nil)
		MustPut(t, n, "0/moving-dir/", nil)
		load, stop := context.WithCancel(ctx)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer stop()
		var written atomic.Int64
		repeat := func(op func(i int) error) {
			wg.Go(func() {
				for i := 0; load.Err() == nil; i++ {
					if err := op(i); err != nil {
						t.Error(err)
						stop()
					}
				}
			})
		}
		repeat(func(i int) error {
			_, err := n.Put(ctx, "box", fmt.Sprint(i%dirs, "/n", i), strings.NewReader(""), replication.PutOptions{})
			written.Store(int64(i + 1))
			return err
		})
		for _, name := range []string{"/moving-file", "/moving-dir/"} {
			repeat(func(i int) error {
				return n.RenameObject(ctx, "box", fmt.Sprint(i%dirs, name), "box", fmt.Sprint((i+1)%dirs, name), replication.RenameFlags{})
			})
		}
		atLeast := map[string]int64{}
		for range 15 {
			before := written.Load()
			s, err := n.CreateSnapshot(ctx, "box", "")
			Must(t, err)
			atLeast[s.Name] = before
			WaitFor(t, "the writer", func() bool { return written.Load() > before+2 || load.Err() != nil })
		}
		stop()
		for name, least := range atLeast {
			tree, err := n.OpenSnapshot(ctx, "box", name)
			Must(t, err)
			page, err := tree.List(ctx, replication.ListOptions{Limit: replication.MaxListLimit})
			Must(t, err)
			names := map[string]int{}
			for _, o := range page.Objects {
				names[o.Key[2:]]++
			}
			numbered := len(page.Objects) - dirs - 2
			for i := range numbered {
				if names[fmt.Sprint("n", i)] != 1 {
					t.Fatalf("snapshot %s has %d numbered files, but not number %d", name, numbered, i)
				}
			}
			if int64(numbered) < least || names["moving-file"] != 1 || names["moving-dir/"] != 1 {
				t.Errorf("snapshot %s has %d of at least %d files, the moving file %d times and the directory %d times",
					name, numbered, least, names["moving-file"], names["moving-dir/"])
			}
		}
	})
}

// The name's partition has made its cut when the directory is removed, and the directory's has not.
func TestSnapshotKeepsADirectoryRemovedBetweenTwoCuts(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		root, name := BoxRoot(t, n), ""
		var dir object.InodeID
		for i := 0; dir == 0 || dir.Partition() == root.Partition(); i++ {
			name = fmt.Sprint(i)
			dir = CreateIn(t, n, root, name, replication.NewNode{Type: object.TypeDirectory, Mode: 0o755})
		}
		CheckWholeAtRest(t, n)
		want, _ := liveState(t, n, "box")
		prepared, rootCut, finishSent := make(chan struct{}), make(chan struct{}), make(chan struct{})
		onPrepared, onRootCut := sync.OnceFunc(func() { close(prepared) }), sync.OnceFunc(func() { close(rootCut) })
		onFinish := sync.OnceFunc(func() { close(finishSent) })
		order := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
			switch cmd, _ := namespace.DecodeCommand(entry); {
			case cmd.Decide != nil:
				onPrepared()
				<-rootCut
			case cmd.Finish != nil:
				defer onFinish()
			case cmd.Cut != nil && cmd.Cut.Freeze != nil: // no writer is to end it, however slow the machine
				cmd.Cut.Freeze.Timeout = time.Hour
				entry, _ = cmd.Encode()
			case cmd.Cut == nil || cmd.Cut.Thaw == nil:
			case id == root.Partition():
				defer onRootCut()
			case id == dir.Partition():
				<-finishSent
			}
			return n.Parts.Coord.Access.Propose(ctx, id, entry)
		}
		n.Parts.Coord.Hooks.Propose.Store(&order)
		var g errgroup.Group
		g.Go(func() error { return n.Rmdir(ctx, root, name) })
		<-prepared
		SnapshotBox(t, n, "s")
		Must(t, g.Wait())
		wantState(t, "the snapshot", snapshotState(t, n, "box", "s"), want)
	})
}

func TestRestoreChangesOnlyWhatItShould(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		data, at := RandomBytes(1, 100_000), time.Unix(1000, 0)
		MustPut(t, n, "a", data)
		for _, key := range []string{"twin1", "twin2"} {
			PutWith(t, n, key, "same", replication.PutOptions{Mtime: at, ETag: MD5Hex([]byte("same"))})
		}
		SnapshotBox(t, n, "s")
		MustPut(t, n, "a/unrelated", nil)
		if done, err := n.RestoreSnapshot(ctx, "box", "s", replication.RestoreOptions{Path: "a"}); err != nil || done != (replication.RestoreProgress{Unchanged: 1}) {
			t.Errorf("restoring an object beside a prefix: %+v, %v", done, err)
		}

		Must(t, errors.Join(n.Delete(ctx, "box", "twin2", replication.Conditions{}), n.LinkObject(ctx, "box", "twin1", "box", "twin2"),
			n.RenameObject(ctx, "box", "a", "box", "z", replication.RenameFlags{})))
		_, err := n.SetQuota(ctx, "box", replication.Quota{Bytes: 150_000})
		Must(t, err)
		RestoreBox(t, n, "s", replication.RestoreOptions{})
		if got := ListKeys(t, n, replication.ListOptions{}); !slices.Equal(got, []string{"a", "twin1", "twin2"}) || StatKey(t, n, "twin1").ID == StatKey(t, n, "twin2").ID {
			t.Errorf("the keys are %q, or the twins are still linked", got)
		}
	})
}
