package mounts_test

import (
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
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestLogKeepsVersionsInItsOwnEntry(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		UseVersionedLogs(t, n)
		WantVersions(t, n, "a/b/f!", "a/b/f 1", "a/g 4", "a/g!", "a/g 3", "a/g!", "a/g 2",
			"far/g!", "far/g 9", "far/g!", "far/g 8", "far/g!", "far/g 6", "far/sub/f!", "far/sub/f 7", "far/sub/f!", "far/sub/f 5")
		WantSound(t, n)
	})
}

func TestSingleCallKeepsItsVersionInOneEntry(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		root := BoxRoot(t, n)
		q := NewLogIn(t, n, root)
		q.Send(q.Mkdir("a"), q.File("a/new", "2"), q.File("a/f", "1"))
		dir := q.IDs["a"]
		StatKey(t, n, "a/f") // which ends the claims
		if got := EntriesOf(n, func() {
			Must(t, errors.Join(n.Rename(ctx, dir, "new", dir, "f", replication.RenameFlags{}), n.Unlink(ctx, dir, "f")))
		}); got != 2 {
			t.Errorf("a rename and an unlink took %d entries", got)
		}
		assert.Kind(t, n.Unlink(ctx, dir, "f"), object.KindNotFound)
		WantVersions(t, n, "a/f!", "a/f 2", "a/f 1")

		for range 8 { // a directory that is made again goes where its versions are
			Must(t, n.Rmdir(ctx, root, "a"))
			if again := CreateIn(t, n, root, "a", replication.NewNode{Type: object.TypeDirectory}); again.Partition() != dir.Partition() {
				t.Fatalf("the directory has moved from partition %d to %d", dir.Partition(), again.Partition())
			}
		}
		WantSound(t, n)
	})
}

func TestQueuedUnlinkInAVersionedBucketIsConditional(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		q := NewLogIn(t, n, BoxRoot(t, n))
		q.Send(q.File("replaced", "1"), q.File("written", "2"), q.File("raced", "3"))
		calls := steps{q.Unlink("replaced"), q.Unlink("written"), q.Unlink("raced")}
		MustPut(t, n, "replaced", []byte("4"))
		WriteAt(t, n, calls[1].Inode, 0, []byte("5"))
		for i, c := range calls {
			if i == 2 { // between the plan and its entry
				race := func(object.PartitionID) error {
					n.Parts.Coord.Hooks.BeforePropose.Store(nil)
					WriteAt(t, n, c.Inode, 0, []byte("6"))
					return nil
				}
				n.Parts.Coord.Hooks.BeforePropose.Store(&race)
			}
			_, err := q.Try(false, c)
			assert.Kind(t, err, object.KindConflict)
		}
		WantVersions(t, n, "raced 6", "replaced 4", "replaced 1", "written 5")
	})
}

func TestMountCreatesTheLatestVersionWhateverTheClocks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		root := BoxRoot(t, n)
		q := NewLogIn(t, n, root)
		for _, key := range []string{"plain", "queued", "renamed"} {
			id := MustPut(t, n, key, []byte("early")).Inode.ID
			_, err := n.Parts.Coord.Apply(ctx, id.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: id, Born: time.Now().Add(time.Hour).UnixNano()}})
			Must(t, errors.Join(err, n.Unlink(ctx, root, key)))
		}
		_, err := n.CreateWith(ctx, root, "plain", replication.NewNode{Mode: 0o644}, strings.NewReader("late"), replication.WriteOptions{Size: 4})
		Must(t, errors.Join(err, n.Unlink(ctx, root, "plain")))
		q.Send(q.File("queued", "late"), q.File("temporary", "late"), q.Rename("temporary", "renamed"))
		q.Send(q.Unlink("queued"), q.Unlink("renamed"))
		WantVersions(t, n, "plain!", "plain late", "plain!", "plain early", "queued!", "queued late", "queued!", "queued early",
			"renamed!", "renamed late", "renamed!", "renamed early")
	})
}

func TestLogFollowsSuspendedVersioning(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		q := NewLogIn(t, n, BoxRoot(t, n))
		q.Send(q.File("null", "before"))
		Must(t, n.SetVersioning(ctx, "box", true))
		q.Send(q.Unlink("null"), q.File("numbered", "enabled"))
		Must(t, n.SetVersioning(ctx, "box", false))
		q.Send(q.Unlink("numbered"), q.File("numbered", "suspended"), q.File("null", "suspended"))
		WantVersions(t, n, "null suspended", "null!", "numbered suspended", "numbered enabled")
		q.Send(q.Unlink("numbered"), q.Unlink("null"))
		WantVersions(t, n, "null!", "null!", "null before", "numbered!", "numbered enabled") // a create destroys nothing
		WantSound(t, n)
	})
}

func TestQueuedUnlinkKeepsALockedObject(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		root := BoxRoot(t, n)
		Must(t, n.Parts.Buckets.SetLocks(ctx, txn.Mutation{}, "box", types.Retention{Mode: object.Compliance, Days: 1}))
		locked := MustPut(t, n, "locked", []byte("kept")).Inode
		q := NewLogIn(t, n, root, "locked")
		q.WantEntries(1, q.Unlink("locked"), q.File("new", "1"))
		WriteAt(t, n, q.IDs["new"], 1, []byte("2")) // the file may still be open
		_, err := n.DeleteVersion(ctx, "box", "locked", n.Parts.Versions.VersionID(root, locked))
		assert.Kind(t, err, object.KindPermission)
		WantVersions(t, n, "locked!", "locked kept", "new 12")
	})
}

func TestLogReportsEachFileOnce(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		r := NewReceiver(t)
		r.Tell(t, n, "box", nil)
		q := NewLogIn(t, n, BoxRoot(t, n))
		q.WantEntries(1, q.Mkdir("a"), q.File("a/f", "1"), q.File("a/.g", "22"), q.Rename("a/.g", "a/g"), q.File("a/.h", ""))
		q.WantEntries(1, q.Write("a/.h", 0, "333"), q.Rename("a/.h", "a/h"))
		r.Wait(t, "ObjectCreated:Put a/ 0", "ObjectCreated:Put a/f 1", "ObjectCreated:Copy a/g 2", "ObjectCreated:Copy a/h 3")

		// The refused call and those after it have no events.
		applied, err := q.Try(false, q.Rename("a/f", "a/e"), q.Unlink("a/g"), q.File("a/h", ""), q.Unlink("a/h"))
		if Must(t, err); applied.Steps != 2 {
			t.Fatalf("%d calls were applied", applied.Steps)
		}
		WriteAt(t, n, q.IDs["a/e"], 1, []byte("234"))
		r.Wait(t, "ObjectCreated:Copy a/e 1", "ObjectRemoved:Delete a/f", "ObjectRemoved:Delete a/g", "ObjectCreated:Put a/e 4")
	})
}

func TestRenameThatWasNotQueuedIsReported(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		r, root := NewReceiver(t), BoxRoot(t, n)
		r.Tell(t, n, "box", nil)
		q := NewLogIn(t, n, root)
		q.Send(q.File("new", "1"))
		Must(t, n.Rename(t.Context(), root, "new", root, "renamed", replication.RenameFlags{}))
		r.Wait(t, "ObjectCreated:Copy renamed 1")
		time.Sleep(time.Minute) // no Put follows
		Must(t, n.Rename(t.Context(), root, "renamed", root, "again", replication.RenameFlags{}))
		r.Wait(t, "ObjectCreated:Copy again 1", "ObjectRemoved:DeleteMarkerCreated renamed")
	})
}

func TestRefusedLogLeavesNoVersionLinks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		root := BoxRoot(t, n)
		first := DirApartFrom(t, n, "far", root)
		q := NewLogIn(t, n, first)
		q.Send(q.File("old", "1"))
		q.Send(q.Unlink("old"))
		Must(t, n.Rmdir(q.Own(), root, "far"))
		q = NewLogIn(t, n, DirApartFrom(t, n, "far", first)) // its mirror is in the other partition
		q.Send(q.File("kept", "2"), q.File("taken", "3"))
		id := q.IDs["kept"]
		_, err := q.Try(false, q.File("taken", "4"), q.Unlink("kept"))
		if kept, statErr := n.GetAttr(t.Context(), id); err == nil || statErr != nil || kept.Nlink != 1 {
			t.Errorf("after the refusal %v, the file is %+v: %v", err, kept, statErr)
		}
	})
}

// The coordinator crashes before each of its entries in turn, while another client replaces one of
// the files. The mount sends the log again through another node.
func TestVersionedLogSurvivesItsCoordinator(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := ThreeNodes(t), t.Context()
		_, err := nodes[0].CreateBucket(ctx, "box", "me")
		Must(t, err)
		AwaitThreeReplicas(t, nodes[0])
		Must(t, nodes[0].SetVersioning(ctx, "box", true))
		root, want := BoxRoot(t, nodes[0]), []string{}
		for round, crashed := 0, true; crashed; round++ {
			name := fmt.Sprint("dir", round)
			mirrored := DirApartFrom(t, nodes[0], name)
			q := NewLogIn(t, nodes[0], mirrored)
			q.Send(q.File("calm", "1"), q.Unlink("calm"))
			Must(t, nodes[0].Rmdir(q.Own(), root, name))
			q = NewLogIn(t, nodes[0], DirApartFrom(t, nodes[0], name, mirrored))
			q.Send(q.Mkdir("sub"), q.File("sub/f", "2"), q.File("calm", "3"), q.File("wanted", "4"))
			calls := steps{q.Unlink("sub/f"), q.Unlink("calm"), q.Unlink("wanted")}

			var entries atomic.Int64
			crash := func(object.PartitionID) error {
				if int(entries.Add(1)) > round {
					return errors.New("crashed")
				}
				return nil
			}
			nodes[0].Parts.Coord.Hooks.BeforePropose.Store(&crash)
			var other sync.WaitGroup
			other.Go(func() {
				time.Sleep(time.Duration(round) * sim.Latency)
				if err := PutResent(t, nodes[2], "box", name+"/wanted", []byte("5")); err != nil {
					t.Error(err)
				}
			})
			applied, err := q.Try(false, calls...)
			if crashed = err != nil || int(entries.Load()) > round; crashed {
				applied, err = nodes[1].ApplyLog(q.Context(calls[0], true), replication.QueuedLog{Steps: calls})
			}
			other.Wait()
			nodes[0].Parts.Coord.Hooks.BeforePropose.Store(nil)
			Must(t, err)
			if applied.Steps < 2 { // the other client refuses only the last step
				t.Fatalf("%d steps were applied", applied.Steps)
			} else if applied.Steps == 3 {
				want = append(want, name+"/wanted!")
			}
			for _, v := range []string{"calm!", "calm 3", "calm!", "calm 1", "sub/f!", "sub/f 2", "wanted 5", "wanted 4"} {
				want = append(want, name+"/"+v)
			}
		}
		got := VersionsOf(t, nodes[1], 1000)
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Errorf("the versions are %q\nwant %q", got, want)
		}
		WantSound(t, nodes[1])
	})
}

// A node caches the keys of directories.
func TestVersionsFollowARenamedDirectory(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := TwoNodes(t, nil), t.Context()
		Must(t, nodes[0].SetVersioning(ctx, "box", true))
		root := BoxRoot(t, nodes[0])
		q := NewLogIn(t, nodes[0], root)
		q.Send(q.Mkdir("a"), q.Mkdir("a/b"), q.File("a/b/f", "1"), q.File("a/b/g", "2"))
		q.Send(q.Unlink("a/b/f"))
		Must(t, nodes[1].Rename(ctx, root, "a", root, "c", replication.RenameFlags{}))
		q.Send(q.Unlink("a/b/g"))
		WantVersions(t, nodes[0], "a/b/f!", "a/b/f 1", "c/b/g!", "c/b/g 2")
	})
}

// Clients that see an object while the setting waits for a silent mount learn that its version is null.
func TestVersioningBeginsAfterItsRecall(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		q := NewLogIn(t, n, DirApartFrom(t, n, "dir"))
		q.Acquire(q.IDs["."])

		enabled := make(chan error, 1)
		go func() { enabled <- n.SetVersioning(ctx, "box", true) }()
		time.Sleep(time.Second) // of simulated time, so that the object's date is later than the request's
		MustPut(t, n, "meanwhile", []byte("text"))
		if n.Parts.Cluster.Versioning(BoxRoot(t, n)) != nil {
			t.Fatal("the setting has not waited for the mount")
		}
		Must(t, <-enabled)
		if _, err := n.StatVersion(ctx, "box", "meanwhile", "null"); err != nil {
			t.Errorf("the object has lost its version: %v", err)
		}
	})
}
