package protect_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (s *site) setQuota(q replication.Quota) {
	s.t.Helper()
	_, err := s.node().SetQuota(s.t.Context(), bucket, q)
	Must(s.t, err)
}

// reachReserve leaves a site's disks less free space than their reserve.
func (s *site) reachReserve() {
	s.t.Helper()
	for _, n := range s.Nodes {
		n.Disk.SetFree(100 << 20)
	}
	time.Sleep(3 * time.Second) // the nodes measure, and tell each other
	if _, err := s.node().CreateBucket(s.t.Context(), "probe", ""); !object.IsKind(err, object.KindNoSpace) {
		s.t.Fatalf("the disks are not full: %v", err)
	}
}

func TestPointsThatFitArriveUnderEqualQuotas(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		for _, s := range []*site{source, target} {
			s.setQuota(replication.Quota{Bytes: 5 << 20, Inodes: 4})
		}
		source.put("z", testrand.Bytes(1, 4<<20))
		source.put("dir/file", nil)
		source.addMirror()
		source.awaitSent()
		for _, change := range []func(){
			func() { source.put("z", nil); source.put("a", testrand.Bytes(2, 4<<20)) }, // the growth comes first
			func() { // the stash is one directory too many
				source.rename("dir/", "moved/")
				source.remove("z")
				source.put("b", nil)
			},
		} {
			target.link.whileClosed(change)
			if m := source.awaitSent(); strings.Contains(m.LastError, "quota") {
				t.Errorf("the mirror is %+v", m)
			}
			target.shows(source.tree())
		}
	})
}

// wantPromptly fails unless a change arrives before a source's patience with a refused point has ended.
func (s *site) wantPromptly(change func()) {
	s.t.Helper()
	start := time.Now()
	change()
	if s.awaitSent(); time.Since(start) > 5*every {
		s.t.Errorf("the refused point has given way only after %v", time.Since(start))
	}
}

func TestPointBeyondTheQuotaIsNotCommittedAndGivesWay(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		Must(t, source.node().SetVersioning(t.Context(), bucket, true)) // so that its usage never shrinks
		target.setQuota(replication.Quota{Bytes: 300_000})
		slow := settings()
		slow.NoHistory = true
		slow.Rate = 16 << 10 // which makes the source patient
		_, err := source.admin.SetMirror(t.Context(), bucket, slow)
		Must(t, err)
		source.put("a", testrand.Bytes(1, 200_000))
		Must(t, source.node().LinkObject(t.Context(), bucket, "a", bucket, "link"))
		source.awaitSent()
		point := source.tree()
		source.put("a", testrand.Bytes(2, 200_000)) // the source expects that to free what "link" still has
		source.awaitFailure("the target is full")
		if m := target.awaitFailure("its quota is 300000"); !m.Transferring {
			t.Errorf("the point was refused before it was sent: %+v", m)
		}
		target.shows(point)
		sent := target.link.bytes.Load()
		time.Sleep(time.Minute)
		if more := target.link.bytes.Load() - sent; more > 50_000 {
			t.Errorf("%d more bytes were sent although nothing has changed", more)
		}
		source.remove("link")
		source.awaitSent()
		target.shows(source.tree())
		target.await("no failure", func(m api.Mirror) bool { return !m.Failing })

		Must(t, source.node().LinkObject(t.Context(), bucket, "a", bucket, "link"))
		source.awaitSent()
		source.put("a", testrand.Bytes(3, 250_000))
		source.awaitFailure("the target is full")
		source.wantPromptly(func() { source.remove("a") })
		target.shows(source.tree())
	})
}

func TestTargetBeyondItsQuotaTakesPointsThatDoNotGrow(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first, second := newPair(t, single)
		first.put("a", testrand.Bytes(1, 200_000))
		first.put("z", testrand.Bytes(2, 200_000))
		first.setQuota(replication.Quota{Bytes: 100_000})
		first.addMirror()
		first.awaitSent()
		first.switchTo(second)
		second.put("a", testrand.Bytes(3, 150_000))
		second.awaitSent()
		first.shows(second.tree())
		second.put("b", []byte("x"))
		second.awaitFailure("the target is full")
	})
}

func TestPointWithARefusedFileGivesWay(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.put("large", testrand.Bytes(1, 500_000))
		_, err := source.node().Put(t.Context(), bucket, "odd", bytes.NewReader(nil), replication.PutOptions{ETag: strings.Repeat("e", 70_000)})
		Must(t, err)
		slow := settings()
		slow.Rate = 16 << 10
		_, err = source.admin.SetMirror(t.Context(), bucket, slow)
		Must(t, err)
		source.awaitFailure(`"odd"`)
		source.wantPromptly(func() {
			source.remove("large")
			source.put("odd", []byte("ordinary"))
		})
		target.shows(source.tree())
	})
}

func TestFullTargetIsPromotedAndAFullSourceIsDemoted(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				source, target := newPair(t, simcluster.Options{Nodes: nodes, Configure: func(c *replication.Config) { c.MetadataReserve = 512 << 20 }})
				source.changeEveryWay(0)
				source.addMirror()
				source.awaitSent()
				Must(t, target.node().SetEncryption(t.Context(), bucket, true)) // which a rollback must not apply to old files
				point := source.tree()
				var stop *trap
				target.link.whileClosed(func() { source.changeEveryWay(1); stop = target.link.stopAt(8) })
				stop.await(t, time.Minute)
				target.link.closed.Store(true)
				close(stop.release)
				target.reachReserve()
				if m := target.promote(); m.LastError != "" {
					t.Errorf("the promotion has failed at first: %s", m.LastError)
				}
				target.shows(point)

				target.link.closed.Store(false)
				source.reachReserve()
				source.demote()
				source.shows(point)
			})
		})
	}
}

func TestFullTargetTakesAPointThatOnlyDeletes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, simcluster.Options{Nodes: 1, Configure: func(c *replication.Config) { c.MetadataReserve = 512 << 20 }})
		source.put("dir/file", testrand.Bytes(1, 100_000))
		source.addMirror()
		source.awaitSent()
		target.reachReserve()
		source.remove("dir/file")
		source.awaitSent()
		target.shows(tree{})
		source.put("new", nil)
		source.awaitFailure("nearly full")
	})
}

func TestUsersLeaveTheMirrorItsSnapshots(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		source.addMirror()
		source.awaitSent()
		var err error
		for i := 0; err == nil; i++ {
			_, err = target.node().CreateSnapshot(t.Context(), bucket, fmt.Sprint("own", i))
		}
		if !errors.Is(err, replication.ErrSnapshotLimit) {
			t.Fatal(err)
		}
		source.put("file", nil)
		source.awaitSent()
		target.shows(source.tree())
	})
}

func TestTargetRefusesSettingsThatWouldStopIt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		ctx, n := t.Context(), target.node()
		Must(t, errors.Join(source.node().SetEncryption(ctx, bucket, true), n.SetEncryption(ctx, bucket, true), n.SetVersioning(ctx, bucket, true)))
		source.put("a", testrand.Bytes(1, 1000))
		source.put("b", nil)
		source.addMirror()
		source.awaitSent()
		Must(t, n.SetLocks(ctx, bucket, replication.Retention{})) // which stops no mirror
		_, err := target.admin.SetEncryption(ctx, bucket, false)
		wantError(t, err, "--allow-unencrypted")
		_, err = target.admin.SetQuota(ctx, bucket, api.Quota{Bytes: 999})
		wantError(t, err, "999 bytes")
		_, err = target.admin.SetQuota(ctx, bucket, api.Quota{Files: 1})
		wantError(t, err, "1 files")
		target.setQuota(replication.Quota{Bytes: 2000})

		plain := settings()
		plain.AllowUnencrypted = true
		_, err = source.admin.SetMirror(ctx, bucket, plain)
		Must(t, err)
		source.awaitSent()
		Must(t, n.SetEncryption(ctx, bucket, false))
		source.put("c", nil)
		source.awaitSent()
		target.shows(source.tree())

		target.promote()
		target.demote()
		source.put("a", []byte("in a bucket with object lock"))
		source.awaitSent()
		target.shows(source.tree())
	})
}

// At the full size the stash cannot have a link of its own.
func TestFileWithManyLinksArrives(t *testing.T) {
	names := need.Size[uint32](300, object.MaxNlink)
	sim.Run(t, func(t *testing.T) {
		source, target := newPair(t, single)
		file, root := source.put("0", []byte("x")).ID, source.inode("")
		var links errgroup.Group
		links.SetLimit(256)
		for i := uint32(1); i < names; i++ {
			links.Go(func() error {
				_, err := source.node().Link(t.Context(), file, root, fmt.Sprint(i))
				return err
			})
		}
		Must(t, links.Wait())
		source.addMirror()
		source.awaitSent()
		source.rename("1", "renamed")
		source.awaitSent()
		if o, err := target.node().Stat(t.Context(), bucket, "renamed"); err != nil || o.Inode.Nlink != names {
			t.Errorf("the target has %+v: %v", o.Inode, err)
		}

		each := func(change func(i uint32) error) {
			var all errgroup.Group
			all.SetLimit(256)
			for i := range names {
				all.Go(func() error { return change(i) })
			}
			Must(t, all.Wait())
		}
		source.rename("renamed", "1")
		source.awaitSent()
		target.link.whileClosed(func() {
			each(func(i uint32) error {
				return source.node().Rename(t.Context(), root, fmt.Sprint(i), root, fmt.Sprint("new", i), replication.RenameFlags{})
			})
		})
		source.awaitSent()
		target.link.whileClosed(func() { // a new name sorts before the one that another file takes
			source.rename("new1", "early")
			source.put("new1", nil)
		})
		source.awaitSent()
		if o, err := target.node().Stat(t.Context(), bucket, "early"); err != nil || o.Inode.Nlink != names {
			t.Errorf("the target has %+v: %v", o.Inode, err)
		}
	})
}
