package tree_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// listedFiles returns the current files of "box".
func listedFiles(t *testing.T, n *Node) (list []replication.Listed) {
	t.Helper()
	page, err := n.List(t.Context(), "box", replication.ListOptions{Limit: 10000})
	Must(t, err)
	for _, o := range page.Objects {
		if !o.Inode.IsDir() {
			list = append(list, replication.Listed{Key: o.Key, Inode: o.Inode.ID})
		}
	}
	return list
}

// listedVersions returns the versions of the files of "box", oldest first.
func listedVersions(t *testing.T, n *Node) (list []replication.Listed) {
	t.Helper()
	page, err := n.Versions(t.Context(), "box", replication.VersionOptions{Limit: 10000})
	Must(t, err)
	for _, v := range slices.Backward(page.Versions) {
		if !v.Inode.IsDir() {
			list = append(list, replication.Listed{Key: v.Key, Inode: v.Inode.ID, Version: v.ID})
		}
	}
	return list
}

// deleteListed returns the keys of the items that are left.
func deleteListed(t *testing.T, n *Node, list []replication.Listed) (left []string) {
	t.Helper()
	deleted, err := n.DeleteListed(t.Context(), "box", list)
	Must(t, err)
	for i, item := range list {
		if !deleted[i] {
			left = append(left, item.Key)
		}
	}
	return left
}

func wantLeft(t *testing.T, n *Node, list []replication.Listed, want ...string) {
	t.Helper()
	if left := deleteListed(t, n, list); !slices.Equal(left, want) {
		t.Fatalf("it has left %q, want %q", left, want)
	}
}

func wantEmptyBox(t *testing.T, n *Node) {
	t.Helper()
	ResolveAll(t, n)
	WantSound(t, n)
	Eventually(t, "the deletion of the bucket", func() error { return n.DeleteBucket(t.Context(), "box") })
}

func TestBulkDeletionSharesItsCommits(t *testing.T) {
	for _, c := range []struct {
		files     int
		versioned bool
		most      int64
	}{{120, false, 3}, {1200, false, 12}, {120, true, 20}, {1200, true, 85}} {
		SimulateCase(t, fmt.Sprintf("%d files, versioned %v", c.files, c.versioned), func(t *testing.T) {
			n, ctx := NewNode(t)
			if c.versioned {
				Must(t, n.SetVersioning(ctx, "box", true))
			}
			LimitBox(t, []*Node{n}, replication.Quota{Inodes: 10000})
			for i := range c.files {
				MustPut(t, n, fmt.Sprint("dir/", i), nil)
			}
			commits := CountChanges(t, n)
			wantLeft(t, n, listedFiles(t, n))
			wantLeft(t, n, listedVersions(t, n))
			if commits.Load() > c.most {
				t.Errorf("it took %d commits, want at most %d", commits.Load(), c.most)
			}
			wantEmptyBox(t, n)
		})
	}
}

// emptyBox fills a new node's bucket, and deletes first its files and then their versions. It describes
// the versions, the usage and the events after each of the two.
func emptyBox(t *testing.T, versioning string, remove func(*Node, []replication.Listed)) (states []string) {
	n, ctx := NewNode(t)
	keys := []string{"a", "b", "d/a", "d/b", "d/e/a", "f/a"}
	for round := range 3 {
		if round == 1 && versioning != "never" || round == 2 && versioning == "suspended" {
			Must(t, n.SetVersioning(ctx, "box", round == 1))
		}
		for _, key := range keys[round%2:] {
			MustPut(t, n, key, fmt.Append(nil, key, round))
		}
	}
	r := NewReceiver(t)
	r.Tell(t, n, "box", nil)
	for _, list := range []func(*testing.T, *Node) []replication.Listed{listedFiles, listedVersions} {
		items := list(t, n)
		remove(n, items)
		ResolveAll(t, n)
		var events []string
		WaitFor(t, "the events", func() bool {
			r.Mu.Lock()
			defer r.Mu.Unlock()
			events = slices.Sorted(slices.Values(r.Events))
			return len(events) >= len(items)
		})
		r.Wait(t, events...)
		states = append(states, fmt.Sprintf("%q %+v %q", VersionsOf(t, n, 0), UsageOf(t, n, "box"), events))
	}
	wantEmptyBox(t, n)
	return states
}

func TestBulkDeletionHasTheEffectsOfSingleOnes(t *testing.T) {
	for _, versioning := range []string{"never", "enabled", "suspended"} {
		SimulateCase(t, versioning, func(t *testing.T) {
			want := emptyBox(t, versioning, func(n *Node, items []replication.Listed) {
				for _, item := range items {
					if item.Version == "" {
						Must(t, n.Delete(t.Context(), "box", item.Key, replication.Conditions{}))
						continue
					}
					_, err := n.DeleteVersion(t.Context(), "box", item.Key, item.Version)
					Must(t, err)
				}
			})
			got := emptyBox(t, versioning, func(n *Node, items []replication.Listed) { wantLeft(t, n, items) })
			if !slices.Equal(got, want) {
				t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
		})
	}
}

func TestBulkDeletionSparesWhatHasReplacedAListedFile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		for _, key := range []string{"a", "before", "during", "z"} {
			MustPut(t, n, key, nil)
		}
		list := listedFiles(t, n)
		MustPut(t, n, "before", nil)
		BeforeEntry(n, func(c *namespace.Command) bool { return c.Batch != nil }, func() { MustPut(t, n, "during", nil) })
		wantLeft(t, n, list, "before", "during", "z")
		wantLeft(t, n, list, "a", "before", "during")
		WantKeys(t, n, "before during")
	})
}

func TestBulkDeletionSparesLockedVersions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		MustPut(t, n, "free", []byte("1"))
		Must(t, n.SetLocks(ctx, "box", replication.Retention{Mode: object.Compliance, Days: 1}))
		MustPut(t, n, "locked", []byte("2"))
		wantLeft(t, n, listedFiles(t, n))
		wantLeft(t, n, listedVersions(t, n), "locked", "locked")
		WantVersions(t, n, "locked!", "locked 2")
	})
}

func TestBulkDeletionMeetsALockThatComesAfterItsReads(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		Must(t, n.SetLocks(ctx, "box", replication.Retention{}))
		MustPut(t, n, "a", []byte("1"))
		held := MustPut(t, n, "b", []byte("2")).Inode.ID
		wantLeft(t, n, listedFiles(t, n))
		list := listedVersions(t, n)
		BeforeEntry(n, func(c *namespace.Command) bool { return c.Prepare != nil }, func() {
			Must(t, n.Relock(ctx, held, nil, new(true)))
		})
		wantLeft(t, n, list, "b", "b", "a", "a")
		WantVersions(t, n, "a!", "a 1", "b!", "b 2")
	})
}

func TestBulkDeletionMakesNoVersionCurrent(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		MustPut(t, n, "a", []byte("1"))
		wantLeft(t, n, listedFiles(t, n))
		wantLeft(t, n, listedVersions(t, n)[1:])
		WantKeys(t, n, "")
	})
}

func TestBulkDeletionEmptiesSplitDirectories(t *testing.T) {
	for _, versioning := range []string{"off", "on"} {
		SimulateCase(t, versioning, func(t *testing.T) {
			n, ctx := NodeOf(t, 4)
			if versioning == "on" {
				Must(t, n.SetVersioning(ctx, "box", true))
			}
			for i := range 8 {
				MustPut(t, n, fmt.Sprint("wide/early", i), nil)
			}
			SplitApart(t, n, Mkdirs(t, n, "wide"))
			for i := range 40 {
				MustPut(t, n, fmt.Sprint("wide/late", i), nil)
			}
			for _, key := range deleteListed(t, n, listedFiles(t, n)) {
				if versioning == "off" || !strings.Contains(key, "early") {
					t.Errorf("it has left %s", key)
				}
				Must(t, n.Delete(ctx, "box", key, replication.Conditions{}))
			}
			wantLeft(t, n, listedVersions(t, n))
			wantEmptyBox(t, n)
		})
	}
}

// The records of one entry must fit in a transaction of the store, and its ordinals in a byte.
func TestBulkDeletionBearsLargeRecordsLinksAndManyDirectories(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 1)
		Must(t, n.SetVersioning(ctx, "box", true))
		for i := range 300 {
			file := MustPut(t, n, fmt.Sprint(i, "/file"), nil).Inode.ID
			if i < 100 {
				Must(t, n.SetXattr(ctx, file, "user.large", make([]byte, object.MaxXattrValue), false, false))
			}
		}
		Must(t, n.LinkObject(ctx, "box", "0/file", "box", "link"))
		wantLeft(t, n, listedFiles(t, n), "link")
		wantLeft(t, n, listedFiles(t, n))
		wantLeft(t, n, listedVersions(t, n))
		wantEmptyBox(t, n)
	})
}

func TestBulkDeletionRecallsDelegations(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		MustPut(t, n, "dir/a", nil)
		MustPut(t, n, "dir/b", nil)
		list, dir, h := listedFiles(t, n), Mkdirs(t, n, "dir"), NewHolder(t, n)
		page, done := h.Acquire(dir), make(chan error)
		go func() {
			_, err := n.DeleteListed(t.Context(), "box", list)
			done <- err
		}()
		WaitFor(t, "the recall", func() bool { return slices.Contains(h.Recalls(page), dir) })
		Must(t, <-done)
		if left := listedFiles(t, n); left != nil {
			t.Errorf("it has left %v", left)
		}
	})
}

func TestBulkDeletionAppliesMountRetention(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		Must(t, n.SetLocks(ctx, "box", replication.Retention{Mode: object.Compliance, Days: 1}))
		Must(t, n.SetMountRetention(ctx, "box", true))
		NewFile(t, n, BoxRoot(t, n), "a", "1")
		NewFile(t, n, BoxRoot(t, n), "b", "2")
		wantLeft(t, n, listedFiles(t, n))
		wantLeft(t, n, listedVersions(t, n), "b", "b", "a", "a")
		WantVersions(t, n, "a!", "a 1", "b!", "b 2")
	})
}

func TestSnapshotKeepsWhatIsDeletedInBulk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		MustPut(t, n, "dir/a", []byte("1"))
		MustPut(t, n, "dir/b", []byte("2"))
		SnapshotBox(t, n, "before")
		wantLeft(t, n, listedFiles(t, n))
		if got := string(ReadSnapshot(t, n, "before", "dir/a")) + string(ReadSnapshot(t, n, "before", "dir/b")); got != "12" {
			t.Errorf("the snapshot has %q", got)
		}
	})
}

func TestDeletionByKeysReportsEntriesThatMayHaveBeenApplied(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		MustPut(t, n, "a", []byte("1"))
		MustPut(t, n, "b", []byte("2"))
		WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			r, err := propose()
			if err == nil && (c.Batch != nil || c.Decide != nil && c.Decide.Batch != nil) {
				return nil, object.Errorf(object.KindTimeout, "injected")
			}
			return r, err
		})
		for i, o := range n.DeleteKeys(t.Context(), "box", []replication.KeyVersion{{Key: "b"}, {Key: "a"}}) {
			if o == (replication.BulkOutcome{}) {
				t.Errorf("item %d counts as left, so its caller would store a second marker", i)
			}
		}
		WantVersions(t, n, "a!", "a 1", "b!", "b 2")
	})
}

// A node repeats an entry that waits for seconds at another's gate, and cannot know whether the first copy is
// still in flight. Meanwhile the directory has changed, so the repetition is refused.
func TestDeletionByKeysLeavesTheItemsOfARepeatedEntryThatWasRefused(t *testing.T) {
	for name, appliedMeanwhile := range map[string]bool{"the first copy is late": false, "it is applied meanwhile": true} {
		SimulateCase(t, name, func(t *testing.T) {
			n := TwoNodes(t, func(int, *Config) {})[0] // a single node gives its entries no tokens
			MustPut(t, n, "a", []byte("1"))
			var first func() (*namespace.Result, error)
			co, refused := n.Parts.Coord, 0
			send := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
				propose := func() (*namespace.Result, error) { return co.Access.Propose(t.Context(), id, slices.Clone(entry)) }
				if cmd, err := namespace.DecodeCommand(entry); err != nil || cmd.Batch == nil {
					return propose()
				}
				if refused++; refused == 1 {
					first = propose
				} else if refused == 2 && appliedMeanwhile {
					_, _ = first() // the listing below shows its effect
				}
				return &namespace.Result{Failed: true, Kind: object.KindStale, Again: true, Doubtful: refused == 1}, nil
			}
			co.Hooks.Propose.Store(&send)
			got := n.DeleteKeys(t.Context(), "box", []replication.KeyVersion{{Key: "a"}})[0]
			co.Hooks.Propose.Store(nil)
			if got != (replication.BulkOutcome{Deleted: appliedMeanwhile}) {
				t.Errorf("the outcome is %+v", got)
			}
			_, err := first()
			Must(t, err)
			if left := listedFiles(t, n); (len(left) == 0) != appliedMeanwhile {
				t.Errorf("the bucket has %v", left)
			}
		})
	}
}
