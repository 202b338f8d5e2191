package replication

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

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func snapshotBox(t *testing.T, n *Node, name string) Snapshot {
	t.Helper()
	s, err := n.CreateSnapshot(t.Context(), "box", name)
	must(t, err)
	awaitNarrow(t, n, s)
	return s
}

func readSnapshot(t *testing.T, n *Node, name, key string) []byte {
	t.Helper()
	tree, err := n.OpenSnapshot(t.Context(), "box", name)
	must(t, err)
	r, err := tree.Open(t.Context(), key)
	must(t, err)
	defer r.Close()
	return readAll(t, r)
}

func TestSnapshotsKeepAndFreeSpace(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		_, err := n.CreateBucket(ctx, "other", "me")
		must(t, err)
		gone, edited := randomBytes(1, 200_000), randomBytes(2, 100_000)
		mustPut(t, n, "gone", gone)
		file := mustPut(t, n, "edited", edited).Inode.ID
		first, second := snapshotBox(t, n, "first"), snapshotBox(t, n, "second")

		for range 2 {
			must(t, putAgain(t, n, "other", "file", gone))
		}
		must(t, n.Delete(ctx, "other", "file", Conditions{}))
		checkWholeAtRest(t, n)
		if count := snapshotRecords(t, n, "hz"); count != 0 {
			t.Fatalf("%d records were preserved before the bucket changed", count)
		}

		wantUsage := func(want map[uint64]int64) {
			t.Helper()
			eventually(t, "the sizes", func() error {
				if got, err := n.SnapshotUsage(ctx, "box"); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
					return fmt.Errorf("got %v, %v, want %v", got, err, want)
				}
				return nil
			})
		}
		must(t, n.Delete(ctx, "box", "gone", Conditions{}))
		for _, off := range []int{0, 1000, 1000, 5000} { // in one extent, and one range twice
			writeAt(t, n, file, off, make([]byte, 100))
		}
		wantUsage(map[uint64]int64{first.ID: 0, second.ID: 200_300})
		assert.Kind(t, n.DeleteBucket(ctx, "box"), object.KindNotEmpty)

		tree, err := n.OpenSnapshot(ctx, "box", "second")
		must(t, err)
		open, err := tree.Open(ctx, "gone")
		must(t, err)
		defer open.Close()
		must(t, n.DeleteSnapshot(ctx, "box", "second"))
		wantUsage(map[uint64]int64{first.ID: 200_300})
		assert.Kind(t, open.WriteRange(ctx, new(bytes.Buffer), 0, 10), object.KindStale)
		if !bytes.Equal(readSnapshot(t, n, "first", "gone"), gone) || !bytes.Equal(readSnapshot(t, n, "first", "edited"), edited) {
			t.Error("deleting a snapshot changed the one before it")
		}

		must(t, n.Delete(ctx, "box", "edited", Conditions{}))
		if err := n.DeleteBucket(ctx, "box"); !object.IsKind(err, object.KindNotEmpty) || !strings.Contains(err.Error(), "snapshots") {
			t.Errorf("deleting an empty bucket with a snapshot: %v", err)
		}
		must(t, n.DeleteSnapshot(ctx, "box", "first"))
		must(t, n.DeleteBucket(ctx, "box"))
		awaitNoSnapshotRecords(t, n)
		noChunksLeft(t, n)
	})
}

// A file's record names one bucket, but it may have a name in another.
func TestDeletedSmallFileStaysInPlace(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		content := randomBytes(1, 4000)
		mustPut(t, n, "small", content)
		first, second := snapshotBox(t, n, "first"), snapshotBox(t, n, "second")
		must(t, n.Delete(ctx, "box", "small", Conditions{}))
		for _, s := range []Snapshot{second, first} {
			waitFor(t, "the size of "+s.Name, func() bool {
				usage, err := n.SnapshotUsage(ctx, "box")
				return err == nil && usage[s.ID] == int64(len(content))
			})
			if snapshotRecords(t, n, "n") != 1 || !bytes.Equal(readSnapshot(t, n, s.Name, "small"), content) {
				t.Errorf("the content has moved, or %s has lost it", s.Name)
			}
			must(t, n.DeleteSnapshot(ctx, "box", s.Name))
		}
		waitFor(t, "the content to go", func() bool { return snapshotRecords(t, n, "nhz") == 0 })
	})
}

func TestSnapshotPreservesFilesOfOtherBuckets(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		_, err := n.CreateBucket(ctx, "other", "me")
		must(t, err)
		for _, name := range []string{"first", "later"} {
			must(t, putAgain(t, n, "other", name, []byte("old")))
			must(t, n.LinkObject(ctx, "other", name, "box", name))
			snapshotBox(t, n, name)
			writeAt(t, n, statKey(t, n, name).ID, 0, []byte("new"))
			if got := readSnapshot(t, n, name, name); string(got) != "old" {
				t.Errorf("snapshot %s has %q", name, got)
			}
		}
		file := mustPut(t, n, "dir/leaves", []byte("old")).Inode.ID
		snapshotBox(t, n, "last")
		must(t, n.RenameObject(ctx, "box", "dir/leaves", "other", "left", RenameFlags{}))
		writeAt(t, n, file, 0, []byte("new"))
		if got := readSnapshot(t, n, "last", "dir/leaves"); string(got) != "old" {
			t.Errorf("the file that left has %q", got)
		}
	})
}

// A wide snapshot pauses and preserves other buckets, so changes within a bucket must not cause one.
func TestLaterSnapshotsAreNarrow(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		snapshotBox(t, n, "first")
		for i := range 4 {
			dir := fmt.Sprint(i, "/")
			mustPut(t, n, dir+"file", nil)
			must(t, errors.Join(n.LinkObject(ctx, "box", dir+"file", "box", "links/"+dir+"link"),
				n.RenameObject(ctx, "box", dir+"file", "box", "files/"+dir+"file", RenameFlags{}),
				n.RenameObject(ctx, "box", "files/"+dir, "box", "dirs/"+dir, RenameFlags{})))
		}
		var entries, wide atomic.Int64
		count := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
			if cmd, err := namespace.DecodeCommand(entry); err == nil && cmd.Cut != nil && !cmd.Cut.Narrow {
				if entries.Add(1); cmd.Cut.Wide {
					wide.Add(1)
				}
			}
			return n.coord.Access.Propose(ctx, id, entry)
		}
		n.coord.Hooks.Propose.Store(&count)
		snapshotBox(t, n, "second")
		if want := int64(3 * n.cfg.Partitions); entries.Load() != want || wide.Load() != 0 {
			t.Errorf("the snapshot took %d entries, %d of them wide, want %d and none", entries.Load(), wide.Load(), want)
		}
	})
}

func TestSnapshotOutlivesANewSchemeAndKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, cfg, oldKey := encryptedNode(t)
		ctx, data := t.Context(), randomBytes(1, 100_000)
		must(t, n.SetEncryption(ctx, "box", true))
		mustPut(t, n, "file", data)
		snapshotBox(t, n, "s")
		must(t, n.Close())
		masterKeys(t, cfg.EncryptionKeyFile, keyLine("two"), oldKey)
		n = openNode(t, cfg)
		scheme := mustScheme(t, "replicated:1")
		_, err := n.SetScheme(ctx, "box", scheme)
		must(t, err)
		rewritten(t, n, "box")
		copied, err := n.Copy(ctx, "box", "file", "box", "file", CopyOptions{Reencrypt: true})
		must(t, err)
		checkWholeAtRest(t, n)
		if ciphersOf(t, n, copied.Inode.ID) != "two" || !bytes.Equal(readSnapshot(t, n, "s", "file"), data) {
			t.Error("the file kept its key, or the snapshot lost its data")
		}
		_, err = n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{As: "clone"})
		must(t, err)
		_, inodes := liveState(t, n, "clone")
		waitFor(t, "the clone to follow its scheme", func() bool { return only(t, n, inodes["file"], scheme) })
		if !n.Encrypts(inodes[""]) || !bytes.Equal(readInode(t, n, inodes["file"]), data) {
			t.Error("the clone is not encrypted, or has other data")
		}
	})
}

// The file has more extents than a page, half of them replaced after each snapshot.
func TestSnapshotReadsAFragmentedFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		const pieces, size = 400, 20
		model := randomBytes(1, 2*pieces*size+object.MaxInline)
		file := mustPut(t, n, "file", model).Inode.ID
		var want [][]byte
		for round := range 3 {
			for part := range slices.Chunk(slices.Collect(func(yield func(Range) bool) {
				for i := round % 2; i < pieces && yield(Range{Offset: int64(2 * i * size), Length: size}); i += 2 {
				}
			}), 100) {
				data := randomBytes(int64(round), len(part)*size)
				_, _, err := n.WriteRanges(ctx, file, part, bytes.NewReader(data), SetAttr{})
				must(t, err)
				for i, r := range part {
					copy(model[r.Offset:], data[i*size:][:size])
				}
			}
			snapshotBox(t, n, fmt.Sprint(round))
			want = append(want, bytes.Clone(model))
		}
		for _, deleted := range []bool{false, true} {
			if deleted {
				must(t, n.Delete(ctx, "box", "file", Conditions{}))
			}
			checkWholeAtRest(t, n)
			for round := range want {
				if !bytes.Equal(readSnapshot(t, n, fmt.Sprint(round), "file"), want[round]) {
					t.Errorf("snapshot %d differs (deleted: %t)", round, deleted)
				}
			}
		}
	})
}

func TestSnapshotNames(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		for _, name := range []string{".x", "a/b", "a b", "a\n", strings.Repeat("a", 129)} {
			_, err := n.CreateSnapshot(ctx, "box", name)
			assert.Kind(t, err, object.KindInvalid)
		}
		token := newToken()
		first, err := n.CreateSnapshot(WithToken(ctx, token), "box", "")
		must(t, err)
		token.Retry = true
		if again, err := n.CreateSnapshot(WithToken(ctx, token), "box", ""); err != nil || again != first {
			t.Errorf("a retry returned %+v, %v, want %+v", again, err, first)
		}
		second := snapshotBox(t, n, "")
		_, err = n.CreateSnapshot(ctx, "box", first.Name)
		assert.Kind(t, err, object.KindExists)
		if list, err := n.Snapshots(ctx, "box"); err != nil || !slices.Equal(list, []Snapshot{first, second}) {
			t.Errorf("listed %+v, %v", list, err)
		}
		assert.Kind(t, n.DeleteSnapshot(ctx, "box", "missing"), object.KindNotFound)
	})
}

func TestSnapshotsNeedProtocol11(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, err := speaking(t, memberConfig(t, "n1"), transport.MinVersion, formats.Snapshots.Protocol()-1)
		must(t, err)
		_, err = n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		_, err = n.CreateSnapshot(t.Context(), "box", "s")
		assert.Kind(t, err, object.KindVersion)
		assert.Kind(t, n.SetSnapshotSchedule(t.Context(), "box", SnapshotSchedule{Daily: 1}), object.KindVersion)
		assert.Kind(t, n.DeleteSnapshot(t.Context(), "box", "s"), object.KindNotFound)
	})
}

func TestScheduleCreatesAndExpiresSnapshots(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := testConfig(t), t.Context()
		var hour atomic.Int64
		cfg.Env.WallClock = func() time.Time { return time.Date(2030, 1, 1, int(hour.Load()), 30, 0, 0, time.UTC) }
		n := openNode(t, cfg)
		_, err := n.CreateBucket(ctx, "box", "me")
		must(t, err)
		snapshotBox(t, n, "mine")
		assert.Kind(t, n.SetSnapshotSchedule(ctx, "box", SnapshotSchedule{Hourly: 999, Daily: 2}), object.KindInvalid)
		must(t, n.SetSnapshotSchedule(ctx, "box", SnapshotSchedule{Hourly: 1, Daily: 1}))
		for _, want := range []string{"mine auto-20300101T00Z", "mine auto-20300101T00Z auto-20300101T01Z",
			"mine auto-20300101T00Z auto-20300101T02Z", "mine auto-20300101T00Z auto-20300101T02Z auto-20300101T03Z",
			"mine auto-20300101T00Z auto-20300101T02Z auto-20300101T04Z"} {
			eventually(t, want, func() error {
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
				_, err := n.RestoreSnapshot(ctx, "box", "auto-20300101T02Z", RestoreOptions{})
				must(t, err)
			}
			hour.Add(1)
			n.snapshots.Wake(0)
		}
	})
}

func TestRestoreOfAPathKeepsLinksAndLockedVersions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		must(t, n.SetVersioning(ctx, "box", true))
		must(t, n.SetLocks(ctx, "box", Retention{}))
		data := randomBytes(1, 100_000)
		for _, key := range []string{"a/b/file", "a/b/same", "a/bb", "a/b-"} {
			mustPut(t, n, key, data)
		}
		must(t, n.LinkObject(ctx, "box", "a/b/file", "box", "a/b/link"))
		snapshotBox(t, n, "s")
		for _, key := range []string{"a/b/file", "a/b/new/file", "a/bb", "a/b-"} {
			mustPut(t, n, key, []byte("later"))
		}
		locked := statKey(t, n, "a/b/file")
		must(t, n.Relock(ctx, locked.ID, nil, new(true)))
		chunks := countChunks(t, n)

		_, err := n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{Path: "a/missing"})
		assert.Kind(t, err, object.KindNotFound)
		done, err := n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{Path: "a/b", KeepNew: true, Allow: func(string, bool) error {
			return object.Errorf(object.KindPermission, "denied")
		}})
		if !object.IsKind(err, object.KindPermission) || done.Failed != 1 || done.Restored+done.Deleted != 0 {
			t.Errorf("a denied restore: %+v, %v", done, err)
		}
		done, err = n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{Path: "a/b"})
		if want := (RestoreProgress{Restored: 2, Deleted: 2, Unchanged: 1}); err != nil || done != want {
			t.Errorf("restored %+v, %v, want %+v", done, err, want)
		}
		if got := keys(t, n, ListOptions{}); !slices.Equal(got, []string{"a/b-", "a/b/file", "a/b/link", "a/b/same", "a/bb"}) {
			t.Errorf("the keys are %q", got)
		}
		if !bytes.Equal(mustGet(t, n, "a/b/file"), data) || string(mustGet(t, n, "a/bb")) != "later" || string(mustGet(t, n, "a/b-")) != "later" {
			t.Error("the restore did not change exactly its path")
		}
		if statKey(t, n, "a/b/file").ID != statKey(t, n, "a/b/link").ID || countChunks(t, n) != chunks {
			t.Error("the restore lost a hard link, or copied data")
		}
		if v, err := n.StatVersion(ctx, "box", "a/b/file", n.VersionOf(ctx, "box", locked)); err != nil || v.Inode.ID != locked.ID {
			t.Errorf("the locked version: %v", err)
		}
	})
}

// crashAfter lets a node propose a number of entries, and then none. It returns whether it refused any.
func crashAfter(n *Node, entries int, op func()) bool {
	var count atomic.Int64
	hook := func(object.PartitionID) error {
		if count.Add(1) > int64(entries) {
			return errCrash
		}
		return nil
	}
	n.coord.Hooks.BeforePropose.Store(&hook)
	defer n.coord.Hooks.BeforePropose.Store(nil)
	op()
	return count.Load() > int64(entries)
}

func TestSnapshotCreationCrashesAtEveryStep(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := testConfig(t), t.Context()
		cfg.Partitions = 2
		n := openNode(t, cfg)
		var buckets []string
		for entries, err := 0, errCrash; err != nil; entries++ {
			bucket := fmt.Sprint("box", entries)
			_, err = n.CreateBucket(ctx, bucket, "me")
			must(t, errors.Join(err, putAgain(t, n, bucket, "dir/file", []byte("old")), n.coord.Require(ctx, formats.Snapshots)))
			crashAfter(n, entries, func() { _, err = n.CreateSnapshot(ctx, bucket, "crashed") })
			buckets = append(buckets, bucket)
		}
		if len(buckets) < 9 {
			t.Fatalf("a snapshot took only %d entries", len(buckets)-1)
		}
		must(t, n.Close())
		n = openNode(t, cfg)
		var g errgroup.Group
		for _, bucket := range buckets {
			g.Go(func() error {
				_, err := n.Put(ctx, bucket, "dir/file", strings.NewReader("new"), PutOptions{Size: 3}) // ends a leftover freeze
				if err == nil {
					_, err = n.CreateSnapshot(ctx, bucket, "next")
				}
				return err
			})
		}
		must(t, g.Wait())
		for i, bucket := range buckets {
			now, _ := liveState(t, n, bucket)
			wantState(t, bucket, snapshotState(t, n, bucket, "next"), now)
			must(t, n.DeleteSnapshot(ctx, bucket, "next"))
			if i == len(buckets)-1 && !strings.HasSuffix(snapshotState(t, n, bucket, "crashed")["dir/file"], md5Hex([]byte("old"))) {
				t.Error("the completed snapshot lacks its file")
			}
			if err := n.DeleteSnapshot(ctx, bucket, "crashed"); (err == nil) != (i == len(buckets)-1) {
				t.Errorf("deleting the snapshot that stopped after %d entries: %v", i, err)
			}
		}
		awaitNoSnapshotRecords(t, n)
		checkWholeAtRest(t, n)
	})
}

func TestRestoreAndDeletionResumeAfterACrashAtEveryStep(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg, ctx := testConfig(t), t.Context()
		cfg.Partitions = 2
		n := openNode(t, cfg)
		_, err := n.CreateBucket(ctx, "box", "me")
		must(t, err)
		mustPut(t, n, "dir/", nil)
		mustPut(t, n, "dir/large", randomBytes(1, 100_000))
		must(t, n.LinkObject(ctx, "box", "dir/large", "box", "link"))
		_, source := liveState(t, n, "box")
		must(t, n.SetXattr(ctx, source[""], "user.of", []byte("box"), false, false))
		_, err = n.SetAttr(ctx, source["dir/"], SetAttr{Mode: new(uint32(0o750))})
		must(t, err)
		snapshotBox(t, n, "s")
		want, _ := liveState(t, n, "box")
		for entries, crashed := 0, true; crashed; entries++ {
			o := RestoreOptions{As: fmt.Sprint("clone", entries)}
			crashAfter(n, entries, func() { _, err = n.RestoreSnapshot(ctx, "box", "s", o) })
			if crashed = err != nil; crashed {
				settleAll(t, n)
				_, err = n.RestoreSnapshot(ctx, "box", "s", o)
				must(t, err)
			}
			got, inodes := liveState(t, n, o.As)
			if wantState(t, o.As, got, want); inodes["link"] != inodes["dir/large"] {
				t.Errorf("%s has lost the hard link", o.As)
			}
			_, err = n.RestoreSnapshot(ctx, "box", "s", o)
			assert.Kind(t, err, object.KindBucketExists)
		}

		// Resuming a clone keeps what was written to it meanwhile.
		_, err = n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{As: "used", Allow: func(string, bool) error {
			return object.Errorf(object.KindPermission, "denied")
		}})
		assert.Kind(t, err, object.KindPermission)
		must(t, errors.Join(putAgain(t, n, "used", "dir/large", []byte("edited")), putAgain(t, n, "used", "new", nil)))
		edited, used := liveState(t, n, "used")
		_, err = n.SetAttr(ctx, used[""], SetAttr{Mode: new(uint32(0o700))})
		must(t, err)
		_, err = n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{As: "used"})
		must(t, err)
		delete(edited, "dir/") // which is implicit, and gets the snapshot's attributes
		maps.Copy(want, edited)
		got, _ := liveState(t, n, "used")
		wantState(t, "the clone in use", got, want)
		if root, err := n.GetAttr(ctx, used[""]); err != nil || root.Mode != 0o700 || string(root.Xattrs["user.of"]) != "box" {
			t.Errorf("the root of the clone in use is %+v, %v", root, err)
		}

		must(t, errors.Join(n.Delete(ctx, "box", "link", Conditions{}), n.Delete(ctx, "box", "dir/large", Conditions{})))
		must(t, n.Close())
		n = openNode(t, cfg) // which drops what the crashes had staged
		checkWholeAtRest(t, n)
		var calls atomic.Int64
		failing := func(id object.PartitionID) error {
			if id != object.Control && calls.Add(1)%2 == 1 {
				return errCrash
			}
			return nil
		}
		n.coord.Hooks.BeforePropose.Store(&failing)
		must(t, n.DeleteSnapshot(ctx, "box", "s"))
		waitFor(t, "the deletion", func() bool {
			n.snapshots.Wake(0)
			return snapshotRecords(t, n, "BTKGDhz") == 0
		})
		n.coord.Hooks.BeforePropose.Store(nil)
		must(t, n.Close())
		checkWholeAtRest(t, openNode(t, cfg))
	})
}

// One client writes numbered files and another moves a file and a directory, across partitions.
func TestSnapshotsUnderLoadAreConsistent(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		const dirs = 8
		for i := range dirs {
			mustPut(t, n, fmt.Sprint(i, "/"), nil)
		}
		mustPut(t, n, "0/moving-file", nil)
		mustPut(t, n, "0/moving-dir/", nil)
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
			_, err := n.Put(ctx, "box", fmt.Sprint(i%dirs, "/n", i), strings.NewReader(""), PutOptions{})
			written.Store(int64(i + 1))
			return err
		})
		for _, name := range []string{"/moving-file", "/moving-dir/"} {
			repeat(func(i int) error {
				return n.RenameObject(ctx, "box", fmt.Sprint(i%dirs, name), "box", fmt.Sprint((i+1)%dirs, name), RenameFlags{})
			})
		}
		atLeast := map[string]int64{}
		for range 15 {
			before := written.Load()
			s, err := n.CreateSnapshot(ctx, "box", "")
			must(t, err)
			atLeast[s.Name] = before
			waitFor(t, "the writer", func() bool { return written.Load() > before+2 || load.Err() != nil })
		}
		stop()
		for name, least := range atLeast {
			tree, err := n.OpenSnapshot(ctx, "box", name)
			must(t, err)
			page, err := tree.List(ctx, ListOptions{Limit: MaxListLimit})
			must(t, err)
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
		n, ctx := newNode(t)
		root, name := boxRoot(t, n), ""
		var dir object.InodeID
		for i := 0; dir == 0 || dir.Partition() == root.Partition(); i++ {
			name = fmt.Sprint(i)
			dir = createIn(t, n, root, name, NewNode{Type: object.TypeDirectory, Mode: 0o755})
		}
		checkWholeAtRest(t, n)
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
			return n.coord.Access.Propose(ctx, id, entry)
		}
		n.coord.Hooks.Propose.Store(&order)
		var g errgroup.Group
		g.Go(func() error { return n.Rmdir(ctx, root, name) })
		<-prepared
		snapshotBox(t, n, "s")
		must(t, g.Wait())
		wantState(t, "the snapshot", snapshotState(t, n, "box", "s"), want)
	})
}

func TestRestoreChangesOnlyWhatItShould(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		data, at := randomBytes(1, 100_000), time.Unix(1000, 0)
		mustPut(t, n, "a", data)
		for _, key := range []string{"twin1", "twin2"} {
			putWith(t, n, key, "same", PutOptions{Mtime: at, ETag: md5Hex([]byte("same"))})
		}
		snapshotBox(t, n, "s")
		mustPut(t, n, "a/unrelated", nil)
		if done, err := n.RestoreSnapshot(ctx, "box", "s", RestoreOptions{Path: "a"}); err != nil || done != (RestoreProgress{Unchanged: 1}) {
			t.Errorf("restoring an object beside a prefix: %+v, %v", done, err)
		}

		must(t, errors.Join(n.Delete(ctx, "box", "twin2", Conditions{}), n.LinkObject(ctx, "box", "twin1", "box", "twin2"),
			n.RenameObject(ctx, "box", "a", "box", "z", RenameFlags{})))
		_, err := n.SetQuota(ctx, "box", Quota{Bytes: 150_000})
		must(t, err)
		restoreBox(t, n, "s", RestoreOptions{})
		if got := keys(t, n, ListOptions{}); !slices.Equal(got, []string{"a", "twin1", "twin2"}) || statKey(t, n, "twin1").ID == statKey(t, n, "twin2").ID {
			t.Errorf("the keys are %q, or the twins are still linked", got)
		}
	})
}

// useSnapshots proposes every kind of entry that snapshots have, for the recorded logs.
func useSnapshots(t *testing.T, n *Node) {
	ctx := t.Context()
	_, err := n.CreateBucket(ctx, "other", "me")
	must(t, err)
	must(t, errors.Join(putAgain(t, n, "other", "linked", []byte("text")), n.LinkObject(ctx, "other", "linked", "box", "linked")))
	must(t, n.SetSnapshotSchedule(ctx, "other", SnapshotSchedule{}))
	small, large := mustPut(t, n, "snap/small", []byte("text")).Inode.ID, mustPut(t, n, "snap/large", randomBytes(3, 20_000)).Inode.ID
	for i, name := range []string{"kept", "deleted"} {
		snapshotBox(t, n, name)
		writeAt(t, n, small, i, []byte("x"))
		writeAt(t, n, large, 100*i, []byte("x"))
	}
	must(t, errors.Join(n.Delete(ctx, "box", "snap/small", Conditions{}), n.RenameObject(ctx, "box", "snap/large", "other", "large", RenameFlags{})))
	checkWholeAtRest(t, n)
	must(t, n.DeleteSnapshot(ctx, "box", "deleted"))
	waitFor(t, "the cuts to be dropped", func() bool { return len(cutsOf(t, n, boxRoot(t, n))) == n.cfg.Partitions })
}
