package protect_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/sites"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file is about the targets of buckets that their source has deleted.

// discard deletes a bucket that has one file.
func (s *site) discard(name string) {
	s.t.Helper()
	ctx := s.t.Context()
	Must(s.t, errors.Join(s.operator().Release(ctx, name), s.admin.Delete(ctx, name, "file", api.Conditions{}), s.admin.DeleteBucket(ctx, name)))
}

func TestDeletedBucketsTakeNoSlotButShareTheBudget(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, _ := newSitePair(t, simcluster.Options{Nodes: 1})
		few, text := terms(), strings.Repeat("x", 300<<10)
		few.Buckets = 1
		Must(t, errors.Join(target.operator().Accept(t.Context(), few), source.sendAll()))
		for range 3 {
			source.store(bucket, text)
			target.awaitStored(bucket, text)
			target.link.whileClosed(func() { source.discard(bucket) })
			Must(t, source.sendAll())
		}
		source.store(bucket, text)
		source.awaitFailure("in deleted ones")
		deleted, status := target.deletedBuckets(), target.status()
		if len(deleted) != 3 || status.Budget.Deleted < 900<<10 || !slices.ContainsFunc(status.Mirrors, func(m api.Mirror) bool { return m.Failing }) {
			t.Fatalf("the target has deleted %q, the budget %+v, and the mirrors %+v", deleted, status.Budget, status.Mirrors)
		}
		for _, name := range deleted {
			if schedule, err := target.admin.SnapshotSchedule(t.Context(), name); err != nil || schedule != (api.SnapshotSchedule{}) {
				t.Errorf("the snapshots of %s expire by %+v: %v", name, schedule, err)
			}
			Must(t, checkStored(t, target.admin, name, text))
		}
		target.discard(deleted[0])
		target.awaitStored(bucket, text)
	})
}

func TestEmptyDeletedBucketsCountToo(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, _ := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx, few := t.Context(), terms()
		few.Buckets = 1
		Must(t, target.operator().Accept(ctx, few))
		for range 16 {
			Must(t, errors.Join(source.sendAll(), source.admin.DeleteBucket(ctx, bucket), second(source.admin.CreateBucket(ctx, bucket, ""))))
		}
		wantError(t, source.sendAll(), "the target is full")
	})
}

// The readers of a cluster cache paths by their buckets' names.
func TestEveryNodeFollowsARenamedTarget(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 3})
		ctx := t.Context()
		source.store(bucket, "old")
		Must(t, source.sendAll())
		target.awaitStored(bucket, "old")
		wantEverywhere := func(want string) {
			t.Helper()
			for _, n := range target.Nodes {
				for range 10 {
					o, err := n.Store().Stat(ctx, bucket, "file")
					if Must(t, err); o.Inode.Size != int64(len(want)) {
						t.Fatalf("%s has %d bytes, want %q", n.Name, o.Inode.Size, want)
					}
				}
			}
		}
		Must(t, target.promoteAll(sites.PromoteOptions{Key: key}))
		wantEverywhere("old")
		Must(t, target.demoteAll())
		target.link.whileClosed(func() { source.discard(bucket) })
		source.store(bucket, "the new one")
		target.awaitStored(bucket, "the new one")
		Must(t, errors.Join(source.sendAll(), target.promoteAll(sites.PromoteOptions{Key: key})))
		wantEverywhere("the new one")
	})
}

func TestNewBucketTakesTheNameOfALiveTargetWithoutRetiringIt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, _ := newSitePair(t, simcluster.Options{Nodes: 1})
		target.store(bucket, "own")
		source.store(bucket, "first")
		Must(t, source.sendAll())
		target.awaitStored("work-2", "first")
		source.store("work-2", "second")
		target.awaitStored("work-2", "second")
		source.store(bucket, "changed")
		target.awaitStored("work-3", "changed")
		target.wantBuckets("work work-2 work-3")
	})
}

func TestOnlyReviveUndoesAnIntrudersRemovals(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx, app := t.Context(), source.addApplication("app")
		source.store(bucket, "data")
		Must(t, source.sendAll())
		target.awaitStored(bucket, "data")
		target.link.whileClosed(func() { source.discard(bucket) })
		source.store(bucket, "ransom note")
		Must(t, errors.Join(source.admin.RemoveUser(ctx, "app"), source.sendAll()))
		target.awaitStored(bucket, "ransom note")

		earlier := sites.PromoteOptions{Key: key, Configuration: 1}
		Must(t, target.promoteAll(earlier))
		wantRefusal(t, "the removed user", checkStored(t, target.clientAs(app), bucket, "ransom note"))
		Must(t, target.demoteAll())
		earlier.Revive = clusterconfig.Revival{"*"}
		target.link.whileClosed(func() {
			Must(t, target.promoteAll(earlier))
			Must(t, checkStored(t, target.clientAs(app), bucket, "data"))
		})
		Must(t, checkStored(t, target.admin, target.deletedBuckets()[0], "ransom note"))
	})
}

func TestRevivalAfterAPromotionChangesNothingElse(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1})
		ctx, app := t.Context(), source.addApplication("app")
		source.store(bucket, "data")
		Must(t, source.sendAll())
		target.awaitStored(bucket, "data")
		target.link.whileClosed(func() { source.discard(bucket) })
		Must(t, errors.Join(source.admin.RemoveUser(ctx, "app"), source.sendAll(), target.promoteAll(sites.PromoteOptions{Key: key, Configuration: 1})))
		later := target.addOwnUser("later")
		Must(t, target.promoteAll(sites.PromoteOptions{Key: key, Options: clusterconfig.Options{Revive: clusterconfig.Revival{"app", "bucket:work"}}}))
		Must(t, errors.Join(checkStored(t, target.clientAs(app), bucket, "data"), second(target.clientAs(later).WhoAmI(ctx))))
		target.store(bucket, "writable")
	})
}

func TestNameMeansTheNewBucketAfterACrashAtAnyPointOfARename(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, _ := newSitePair(t, simcluster.Options{Nodes: 1})
		const crashes = 10
		Must(t, source.sendAll())
		for step := range crashes + 1 {
			source.store(bucket, fmt.Sprint(step))
			target.awaitStored(bucket, fmt.Sprint(step))
			source.awaitSent()
			if step == crashes {
				break
			}
			var trap *trap
			target.link.whileClosed(func() {
				source.discard(bucket)
				trap = target.link.stopAt(1) // the confirmation that lacks the bucket
			})
			trap.await(t, time.Duration(step*step)*time.Millisecond/2)
			target.crash()
			close(trap.release)
		}
		deleted := target.deletedBuckets()
		if len(deleted) != crashes {
			t.Fatalf("the deleted buckets are %q", deleted)
		}
		for step, name := range deleted {
			Must(t, checkStored(t, target.admin, name, fmt.Sprint(step)))
		}
	})
}

// A transfer stores its generation before the partitions learn it, and none follows for a deleted bucket.
func TestTargetIsRetiredAfterACrashInTheBeginningOfItsLastTransfer(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target, key := newSitePair(t, simcluster.Options{Nodes: 1, Configure: func(c *replication.Config) { c.Partitions = 4 }})
		names := []string{bucket, "second", "third"} // so that not all roots are in the control partition
		Must(t, source.admin.AddUser(t.Context(), "app"))
		for _, name := range names[1:] {
			Must(t, second(source.admin.CreateBucket(t.Context(), name, "app")))
		}
		for _, name := range names {
			source.store(name, "sent")
		}
		Must(t, source.sendAll())
		for _, name := range names {
			target.awaitStored(name, "sent")
		}
		target.rehearse(key) // which leaves the buckets an owner who travels

		var mu sync.Mutex
		fenced := map[object.InodeID]bool{}
		target.Nodes[0].WatchProposals(func(entry []byte) {
			if c, err := namespace.DecodeCommand(entry); err == nil && c.Mirror != nil && c.Mirror.Fence != nil {
				mu.Lock()
				fenced[c.Mirror.Fence.Bucket] = true
				mu.Unlock()
				time.Sleep(time.Minute) // until after the crash
			}
		})
		for _, name := range names {
			source.store(name, "unsent")
		}
		simcluster.Eventually(t, "the fences", func() error {
			mu.Lock()
			defer mu.Unlock()
			if len(fenced) < len(names) {
				return fmt.Errorf("only %d transfers have begun", len(fenced))
			}
			return nil
		})
		target.link.whileClosed(func() {
			target.crash()
			for _, name := range names {
				source.discard(name)
			}
		})
		Must(t, source.sendAll())
		if deleted := target.deletedBuckets(); len(deleted) != len(names) {
			t.Errorf("the deleted buckets are %q", deleted)
		}
	})
}
